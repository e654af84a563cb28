package scan

import (
	"strings"

	"kingbus/internal/mysql/lexer"
)

// lex returns up to limit+1 tokens of a statement in the binlog. There, a server has turned the version comments
// that it has not executed into ordinary comments.
func lex(text string, d lexer.Dialect, mariaDB bool, limit int) []lexer.Token {
	return d.AllTokens(text, mariaDB, limit)
}

// qualify marks the parts of qualified names as Quoted. Next to a dot, a server takes no word for a
// keyword, and no digits for a number: a.order and shop.2024_orders are names.
func qualify(text string, tokens []lexer.Token) []lexer.Token {
	out := make([]lexer.Token, 0, len(tokens)+1)
	done := 0
	for _, t := range tokens {
		if t.Start < done {
			continue
		}
		n := len(out)
		if n == 0 || !isName(out[n-1]) || out[n-1].End != t.Start || !strings.HasPrefix(text[t.Start:], ".") {
			out = append(out, t)
			continue
		}
		out[n-1].Kind = lexer.Quoted
		from := t.Start + 1
		out = append(out, lexer.Token{Kind: lexer.Op, Start: t.Start, End: from, Text: "."})
		for done = from; done < len(text) && lexer.IsWord(text[done]); {
			done++
		}
		if done > from {
			out = append(out, lexer.Token{Kind: lexer.Quoted, Start: from, End: done, Text: text[from:done]})
		}
	}
	return out
}

func isName(t lexer.Token) bool { return t.Kind == lexer.Word || t.Kind == lexer.Quoted }
