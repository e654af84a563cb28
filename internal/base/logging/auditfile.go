package logging

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"os"
	"sync"
)

// The values of Config.Audit that are not paths.
const (
	AuditInLog = "log"
	AuditOff   = "off"
)

// openAudit starts the audit log. It has a queue of its own, so other lines cannot displace its lines.
func (l *Log) openAudit(cfg Config) {
	out := cfg.Out
	if cfg.Audit != AuditInLog {
		out = &auditFile{path: cfg.Audit, spare: cfg.Out, log: l.Logger}
	}
	cfg.Level = slog.LevelInfo
	direct := slog.New(cfg.format(out)).With("node", cfg.Node, "part", "audit") // a full queue would drop this line
	q := newQueue(out, func(lines uint64) { direct.Warn("audit", "action", "linesLost", "count", lines) })
	l.Audit = NewAudit(slog.New(cfg.format(q)).With("node", cfg.Node))
	l.Audit.queue = q
	q.wake.Set() // the empty write creates the file, or reports why it cannot
	go q.run()
}

// auditFile appends to a file. It opens the file for each write, so logrotate may rename or truncate it
// without a signal. Only the goroutine of a queue uses it.
type auditFile struct {
	path    string
	spare   io.Writer // gets the lines that the file does not take
	log     *slog.Logger
	failing bool
	torn    bool // the file ends within a line
}

// Write implements io.Writer for whole lines.
func (f *auditFile) Write(lines []byte) (int, error) {
	n, err := f.append(lines)
	if err == nil {
		if f.failing && n > 0 {
			f.failing = false
			f.log.Info("the audit log goes to its file again", "path", f.path)
		}
		return n, nil
	}
	if !f.failing {
		f.failing = true
		f.log.Error("cannot write the audit log to its file; its lines go to this log", "path", f.path, "error", err,
			"next_step", "check the directory, its permissions and its free space: see docs/security.md#the-audit-log")
	}
	whole := bytes.LastIndexByte(lines[:n], '\n') + 1
	f.torn = f.torn || whole < n
	n, err = f.spare.Write(lines[whole:])
	return whole + n, err
}

func (f *auditFile) append(lines []byte) (n int, err error) {
	file, err := os.OpenFile(f.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o640)
	if err != nil {
		return 0, err
	}
	if f.torn {
		_, err = file.WriteString("\n")
		f.torn = err != nil
	}
	if err == nil {
		n, err = file.Write(lines)
	}
	if failed := file.Close(); failed != nil { // NFS reports a failed write only here
		return 0, errors.Join(err, failed)
	}
	return n, err
}

// sharedWriter keeps the lines of two queues apart.
type sharedWriter struct {
	mu  sync.Mutex
	out io.Writer
}

// Write implements io.Writer.
func (w *sharedWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.out.Write(p)
}
