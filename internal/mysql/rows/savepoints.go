package rows

import (
	"bytes"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"
)

// Savepoints follows the savepoints of one transaction. The zero value is ready.
//
// A server usually removes the rows that ROLLBACK TO undoes before it writes the transaction. After a change of
// a non-transactional table, it keeps them and logs the ROLLBACK TO. The rows of the non-transactional table
// are not among them: in row format, they are a transaction of their own.
//
// A server does not log a savepoint that precedes all changes, nor a ROLLBACK TO it. MariaDB ends the
// transaction in the binlog with ROLLBACK instead.
type Savepoints struct {
	marks map[string]uint64
}

// maxSavepoints limits the names that are remembered. A ROLLBACK TO a further name is not recognized.
const maxSavepoints = 1 << 18

// Statement takes the text of each QUERY event. mark is the caller's measure of progress, such as the number of
// rows so far. If the statement is a ROLLBACK TO a known savepoint, undone is true, and from is the mark of
// the savepoint. Everything between the two marks was rolled back.
func (s *Savepoints) Statement(text []byte, mark uint64) (from uint64, undone bool) {
	name, rollback, ok := parseSavepoint(text)
	if !ok {
		return 0, false
	}
	from, known := s.marks[name]
	switch {
	case rollback:
		return from, known
	case s.marks == nil:
		s.marks = map[string]uint64{name: mark}
	case known || len(s.marks) < maxSavepoints:
		s.marks[name] = mark
	}
	return 0, false
}

// Size returns about how many bytes s needs. A name has at most 64 characters.
func (s *Savepoints) Size() int { return 128 * len(s.marks) }

// IsSavepoint reports whether the text of a QUERY event is SAVEPOINT or ROLLBACK TO.
func IsSavepoint(text []byte) bool {
	_, _, ok := parseSavepoint(text)
	return ok
}

// parseSavepoint reads the statements in the words that the servers write. The name is folded, because the
// servers compare names without case and accents.
func parseSavepoint(text []byte) (name string, rollback, ok bool) {
	const maxName = 1 << 10
	rest, ok := bytes.CutPrefix(text, []byte("SAVEPOINT "))
	if !ok {
		rest, rollback = bytes.CutPrefix(text, []byte("ROLLBACK TO "))
	}
	if !ok && !rollback || len(rest) == 0 {
		return "", false, false
	}
	name = string(rest[:min(len(rest), maxName)])
	if quote := name[:1]; len(name) > 1 && (quote == "`" || quote == `"`) {
		name = strings.ReplaceAll(name[1:len(name)-1], quote+quote, quote)
	}
	return strings.Map(foldName, name), rollback, true
}

// foldName returns the letter in upper case. Latin and Greek letters lose their accents.
func foldName(r rune) rune {
	if r > unicode.MaxASCII && unicode.In(r, unicode.Latin, unicode.Greek) {
		r = []rune(norm.NFD.String(string(r)))[0]
	}
	return unicode.ToUpper(r)
}
