package input

import (
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"
)

var plainWord = regexp.MustCompile(`^[A-Za-z0-9_@%+=:,./-]+$`)

// Shell returns a word as a user must type it in a shell. Messages that name a command need it for
// each name that a user has chosen.
func Shell(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	if !utf8.ValidString(word) || Printable(word) != word {
		return escaped(word)
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// escaped returns a word with characters that cannot be printed, such as a line break, in the shell's form $'…'.
func escaped(word string) string {
	text := []byte("$'")
	for _, c := range []byte(word) {
		if c < ' ' || c > '~' || c == '\'' || c == '\\' {
			text = fmt.Appendf(text, `\%03o`, c)
		} else {
			text = append(text, c)
		}
	}
	return string(text) + "'"
}
