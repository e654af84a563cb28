package scan

import (
	"regexp"
	"strings"

	"kingbus/internal/mysql/lexer"
)

// hidden stands for a password or its hash.
const hidden = "<secret>"

// withSecrets matches the statements that can have a password or its hash. The text of an event can have
// a default database, a comment or a mark before the statement.
var withSecrets = regexp.MustCompile("(?is)^(?:use `(?:[^`]|``)*`; |# |/\\*[^!].*?\\*/|/\\*!\\d*|\\s)*" +
	`(?:SET\s+STATEMENT\s.*?\sFOR\s+)?` +
	`(?:GRANT|SET\s+PASSWORD|(?:CREATE|ALTER)\s+(?:OR\s+REPLACE\s+)?(?:USER|SERVER))\b`)

// HideSecrets replaces the passwords and their hashes in a statement about accounts. MySQL logs hashes,
// and MariaDB also logs passwords.
func HideSecrets(text string) string { return hideSecrets(text, lexer.Dialect{}) }

func hideSecrets(text string, dialect lexer.Dialect) string {
	head := withSecrets.FindString(text)
	if head == "" {
		return text
	}
	var out strings.Builder
	out.WriteString(head)
	rest, done, before := text[len(head):], 0, ""
	for _, t := range dialect.Tokens(rest, lexer.MaxTokens) {
		switch {
		case t.Kind == lexer.EOF:
			return out.String() + rest[done:]
		case t.Kind == lexer.Bad:
			return out.String() + "…"
		case (t.Kind == lexer.String || t.Kind == lexer.Literal) && precedesSecret(before):
			out.WriteString(rest[done:t.Start] + hidden)
		default:
			out.WriteString(rest[done:t.End])
			before = strings.ToUpper(t.Text)
		}
		done = t.End
	}
	return out.String() + "…"
}

func precedesSecret(token string) bool {
	switch token {
	case "AS", "BY", "USING", "PASSWORD", "REPLACE", "(", "=":
		return true
	}
	return false
}
