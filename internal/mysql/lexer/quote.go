package lexer

import "strings"

// QuoteName returns a name as an identifier. It is correct in every SQL mode.
func QuoteName(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }
