package console

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"kingbus/internal/recovery/search"
)

// longerPause is the factor by which a link raises the pause.
const longerPause = 5

// burstView is what a connection did around a match. Command undoes it, and List is the address of a search for
// its transactions. Both may be "".
type burstView struct {
	*search.Burst
	Summary  linkedText
	Warnings []linkedText
	Command  string
	List     string
}

// linkedText is a sentence with at most one link.
type linkedText struct{ Before, Label, Address, After string }

func (p *searchPage) newBurstView(b *search.Burst) burstView {
	v := burstView{Burst: b, Summary: p.form.linked(b, b.Heading(time.DateTime+" UTC"))}
	for _, s := range b.Caveats() {
		v.Warnings = append(v.Warnings, p.form.linked(b, s))
	}
	if b.Count > 1 {
		v.List = p.form.linked(b, search.Sentence{Hint: search.HintSpan}).Address
	}
	if args := b.Undo(); args != nil {
		v.Command = p.command(slices.Concat([]string{"undo"}, args, []string{"--out", search.UndoFile(args[0])})...)
	}
	return v
}

// linked replaces the flags that a sentence suggests with a link to that search.
func (f searchForm) linked(b *search.Burst, s search.Sentence) linkedText {
	text := linkedText{Before: s.Before, After: s.After}
	next := maps.Clone(f.Values)
	connection := []string{fmt.Sprint(b.Connection)}
	switch s.Hint {
	case search.NoHint:
		return linkedText{Before: s.String()}
	case search.HintConnection:
		maps.DeleteFunc(next, func(name string, _ []string) bool {
			return !slices.Contains([]string{"since", "until", "asked"}, name)
		})
		text.Label, next["connection"] = "a search for this connection", connection
	case search.HintSpan:
		since, until := b.Span()
		text.Label = "this connection and these times"
		next = map[string][]string{"connection": connection, "since": {since}, "until": {until}}
	case search.HintPause:
		pause := min(longerPause*time.Duration(b.PauseSeconds*float64(time.Second)), search.MaxPause)
		text.Label = fmt.Sprintf("search again with a pause of %s", pause)
		next.Set("pause", pause.String())
	}
	text.Address = searchPath + "?" + next.Encode()
	return text
}
