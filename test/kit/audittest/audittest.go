// Package audittest has an audit log in memory.
package audittest

import (
	"log/slog"
	"strings"
	"sync"
	"testing"

	"kingbus/internal/base/logging"
)

// Log collects the lines of Audit, in the text format. It is safe for concurrent use.
type Log struct {
	Audit *logging.Audit
	mu    sync.Mutex
	text  strings.Builder
}

// New returns an empty log.
func New() *Log {
	l := &Log{}
	l.Audit = logging.NewAudit(slog.New(slog.NewTextHandler(l, nil)))
	return l
}

// Write implements io.Writer.
func (l *Log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// Take returns the lines since the last call.
func (l *Log) Take() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.text.Reset()
	return l.text.String()
}

// Want is Take, and fails the test if the lines lack a text.
func (l *Log) Want(t testing.TB, texts ...string) string {
	t.Helper()
	lines := l.Take()
	for _, text := range texts {
		if !strings.Contains(lines, text) {
			t.Errorf("the audit log lacks %q:\n%s", text, lines)
		}
	}
	return lines
}
