package scratch

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"

	"kingbus/internal/mysql/instance"
)

var (
	diskFull = regexp.MustCompile(`Disk is full|No space left on device|Disk quota exceeded|` +
		`(with error|error number) (28|122)\b`)
	// corruptPage matches what a server and mariadb-backup say about a page with a wrong checksum. It does not match
	// the tool's "corruption detected, retrying", which a concurrent write can cause.
	corruptPage = regexp.MustCompile(`page corruption on disk|seems to be corrupted`)
	// lostRedo matches what a server says if its pages are newer than the end of its redo log, or if it has ended the
	// log at a block of a server without innodb_log_checksums. It starts all the same.
	lostRedo = regexp.MustCompile(`is in the future!|MY-012562|MY-011971|checksum field contains 3735928559`)
	// entryStart matches the time before a message of a server or of mariadb-backup. A message can have many lines.
	entryStart = regexp.MustCompile(`^(\[\d+\] )?(\d{4}-\d\d-\d\d|\d{6})[ T]+\d+:\d\d:\d\d`)
)

// logTail keeps the end of a program's output.
type logTail struct {
	// full is called when the program reports a full disk. It may be nil.
	full func()
	// corrupt stays set after a report of a corrupt page, because dumps of the page push that out of text.
	corrupt atomic.Bool
	// unapplied stays set after a match of lostRedo.
	unapplied atomic.Bool

	mu   sync.Mutex
	text []byte
	cut  bool // text lacks the beginning
}

func (l *logTail) Write(p []byte) (int, error) {
	const kept, overlap = 64 << 10, 64
	l.mu.Lock()
	defer l.mu.Unlock()
	from := max(0, len(l.text)-overlap)
	l.text = append(l.text, p...)
	if l.full != nil && diskFull.Match(l.text[from:]) {
		l.full()
	}
	if corruptPage.Match(l.text[from:]) {
		l.corrupt.Store(true)
	}
	if lostRedo.Match(l.text[from:]) {
		l.unapplied.Store(true)
	}
	if len(l.text) > kept {
		l.text, l.cut = l.text[len(l.text)-kept:], true
	}
	return len(p), nil
}

func (l *logTail) matches(pattern *regexp.Regexp) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return pattern.Match(l.text)
}

// Logged returns the submatches of the first match of a pattern in the end of the server's log, or nil.
func (s *Server) Logged(pattern *regexp.Regexp) []string {
	l := &s.process.log
	l.mu.Lock()
	defer l.mu.Unlock()
	return pattern.FindStringSubmatch(string(l.text))
}

// checkRedo returns an error if a server has reported that it has not applied its whole redo log.
func (l *logTail) checkRedo() error {
	if !l.unapplied.Load() {
		return nil
	}
	return fmt.Errorf("the server has not applied the whole redo log, so its tables may be corrupt. Use a copy that "+
		"has all files from one moment. If the original has innodb_log_checksums = OFF, give that with --variable. "+
		"The log says:%s", l.quote())
}

// lines returns the lines without passwords.
func (l *logTail) lines() (lines []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	entries := [][]string{nil}
	for line := range strings.SplitSeq(strings.TrimSpace(string(l.text)), "\n") {
		if entryStart.MatchString(line) {
			entries = append(entries, nil)
		}
		entries[len(entries)-1] = append(entries[len(entries)-1], line)
	}
	if l.cut || entries[0] == nil { // it may begin inside of a statement
		entries = entries[1:]
	}
	for _, entry := range entries {
		lines = append(lines, strings.Split(instance.WithoutSecrets(strings.Join(entry, "\n")), "\n")...)
	}
	return lines
}

// quote returns the last errors and the last lines, each on a new line.
func (l *logTail) quote() string {
	const last, most = 4, 14
	var shown []string
	lines := l.lines()
	for i, line := range lines {
		if i >= len(lines)-last || strings.Contains(strings.ToLower(line), "error") {
			line, _, _ = strings.Cut(line, " IDENTIFIED ")
			shown = append(shown, fmt.Sprintf("\n  %.400s", line))
		}
	}
	return strings.Join(shown[max(0, len(shown)-most):], "")
}
