package charset

import (
	_ "embed" // for differences.txt
	"fmt"
	"sort"
	"strings"
	"sync"
)

// differencesText has a line for each range of codes that the servers convert differently from
// golang.org/x/text: the character set, the first and last code, and the Unicode character of the first code.
// All numbers are hexadecimal. The character -1 means that the codes have none, or that servers disagree.
//
//go:embed differences.txt
var differencesText string

// difference is a range of codes with consecutive characters, or without any.
type difference struct {
	first, last uint32
	character   rune
}

// differences returns the sorted ranges of each character set.
var differences = sync.OnceValue(func() map[string][]difference {
	out := map[string][]difference{}
	for line := range strings.Lines(differencesText) {
		var name string
		var d difference
		if _, err := fmt.Sscanf(line, "%s %x %x %x", &name, &d.first, &d.last, &d.character); err != nil {
			panic(fmt.Sprintf("differences.txt: %q: %v", line, err))
		}
		out[name] = append(out[name], d)
	}
	return out
})

func lookUp(list []difference, code uint32) (r rune, ok bool) {
	if len(list) == 0 || code < list[0].first {
		return 0, false
	}
	i := sort.Search(len(list), func(i int) bool { return list[i].last >= code })
	switch {
	case i == len(list) || code < list[i].first:
		return 0, false
	case list[i].character == none:
		return none, true
	}
	return list[i].character + rune(code-list[i].first), true
}
