package undo

import (
	"encoding/hex"
	"strconv"
	"strings"

	"kingbus/internal/mysql/lexer"
)

// textLiteral returns a string as an expression without special characters.
func textLiteral(s string) string { return "_utf8mb4 X'" + hex.EncodeToString([]byte(s)) + "'" }

// literal returns a string as an expression that every client sends unchanged, and that is readable if possible.
func literal(s string) string { return string(appendLiteral(nil, s)) }

func appendLiteral(dst []byte, s string) []byte {
	if hasSpecial(s) {
		return append(dst, textLiteral(s)...)
	}
	return appendQuoted(dst, s)
}

// appendQuoted appends a string in quotes, and doubles its quotes and backslashes.
func appendQuoted(dst []byte, s string) []byte {
	dst = append(dst, '\'')
	for part := range strings.SplitAfterSeq(strings.ReplaceAll(s, `\`, `\\`), "'") {
		dst = append(append(dst, part...), '\'') // the quote after the last part ends the string
	}
	return dst
}

// hasSpecial reports whether the mysql client may treat a character of a text specially, even in quotes. That
// depends on its version, its options and its character set.
func hasSpecial(s string) bool {
	return !printableASCII(s) || strings.Contains(s, `\`) || strings.Contains(s, "/")
}

func printableASCII(s string) bool {
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' {
			return false
		}
	}
	return true
}

// safe returns a statement in a form that every client sends unchanged. A statement with unusual names is
// hexadecimal, and the server prepares it.
func safe(statement string) string {
	if !hasSpecial(statement) {
		return statement
	}
	return "SET @kingbus_sql = " + textLiteral(statement) + runText
}

// runText ends the three statements that safe makes of one.
const runText = "; PREPARE kingbus FROM @kingbus_sql; EXECUTE kingbus"

// harmless returns text for a comment or a message. It has no characters that could end either.
func harmless(text string) string {
	return strings.Map(func(r rune) rune {
		if hasSpecial(string(r)) || strings.ContainsRune("'\"`,;", r) {
			return '?'
		}
		return r
	}, text)
}

// oneOf returns the condition that some columns have one of the lists of literals.
func oneOf(columns []string, values [][]string) string {
	var b strings.Builder
	if len(columns) == 1 {
		b.WriteString(columns[0] + " IN (")
		for i, v := range values {
			if i > 0 {
				b.WriteByte(',')
			}
			b.WriteString(v[0])
		}
		return b.String() + ")"
	}
	// Servers do not always use an index for (a, b) IN ((…)).
	for i, v := range values {
		if i > 0 {
			b.WriteString(" OR ")
		}
		b.WriteString(pairs(columns, v))
	}
	return "(" + b.String() + ")"
}

// between returns a condition for integers that descend without a gap, or "". A server reads a range faster
// than a list.
func between(column string, values [][]string) string {
	var previous int
	for i, v := range values {
		n, err := strconv.Atoi(v[0])
		if err != nil || i > 0 && (n >= previous || n+1 != previous) {
			return ""
		}
		previous = n
	}
	return column + " BETWEEN " + values[len(values)-1][0] + " AND " + values[0][0]
}

// pairs returns a=1 AND b=2 and so on.
func pairs(left, right []string) string {
	var b strings.Builder
	for i := range left {
		if i > 0 {
			b.WriteString(" AND ")
		}
		b.WriteString(left[i] + "=" + right[i])
	}
	return b.String()
}

// quoteAll returns names as identifiers, each after a prefix.
func quoteAll(prefix string, names []string) []string {
	out := make([]string, len(names))
	for i, name := range names {
		out[i] = prefix + lexer.QuoteName(name)
	}
	return out
}

// columnsSQL returns the identifiers of some columns, each after a prefix.
func (t *table) columnsSQL(prefix string, columns []int) []string {
	out := make([]string, len(columns))
	for n, i := range columns {
		out[n] = prefix + lexer.QuoteName(t.def.Columns[i].Name)
	}
	return out
}

// prepareIf returns statements that prepare the value of an expression if a condition holds. Otherwise, they
// prepare a statement without an effect.
func prepareIf(condition, expression string) string {
	return "SET @kingbus_sql = IF(" + condition + ", " + expression + ", 'DO 0');\nPREPARE kingbus FROM @kingbus_sql"
}

// failUnless returns a statement that fails with error 1231 and a message unless a condition holds. MySQL cannot
// give SIGNAL a condition outside of stored programs, and cannot prepare it.
func (j *job) failUnless(condition, message string) string {
	if !j.signals {
		return setModeIf(condition, "@@sql_mode", message)
	}
	return "IF (" + condition + ") IS NOT TRUE THEN SIGNAL SQLSTATE '42000' SET MYSQL_ERRNO = 1231, " +
		"MESSAGE_TEXT = " + messageSQL(message) + "; END IF"
}

// setModeIf returns a statement that sets sql_mode if a condition holds, and otherwise fails. The error for a wrong
// mode repeats the value. A line break sets the message apart from the server's text.
func setModeIf(condition, mode, message string) string {
	return "SET sql_mode = IF(" + condition + ", " + mode + ", CONCAT(_ascii X'0a', " + messageSQL(message) + "))"
}

func messageSQL(message string) string { return "'kingbus undo: " + harmless(message) + "'" }
