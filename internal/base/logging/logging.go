// Package logging writes the log of a node. Unauthenticated clients can cause log lines, so they
// must not be able to fill the log. Code that logs must never wait for the reader of the log. Each
// line passes these steps:
//
//	clip     long values are cut, whatever their origin
//	repeats  if many lines have the same message, the first are written and the rest summed up
//	queue    lines wait in memory for the reader; if there are too many, they are dropped and counted
//
// The audit log has the same format. It has no level, sums up no repeats, and has its own queue.
package logging

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"time"
	"unicode/utf8"
)

// Config says where the log goes and how it is formatted.
type Config struct {
	Out   io.Writer
	Level slog.Leveler // slog.LevelInfo if nil
	JSON  bool         // write one JSON object per line instead of key=value
	Node  string       // name of the node, added to every line
	Audit string       // AuditInLog, AuditOff or the path of a file; "" means AuditOff
}

func (cfg Config) format(out io.Writer) slog.Handler {
	options := &slog.HandlerOptions{Level: cfg.Level, ReplaceAttr: replaceAttr(cfg.JSON)}
	if cfg.JSON {
		return slog.NewJSONHandler(out, options)
	}
	return slog.NewTextHandler(out, options)
}

// Log is the log of a node. Writing to it never blocks, whatever Config.Out does.
type Log struct {
	// Logger writes lines to the log.
	*slog.Logger
	// Audit is nil if the audit log is off.
	Audit   *Audit
	queue   *queue
	repeats *repeats
}

// New opens a log. If Close is not called before the process ends, the last lines may be missing.
func New(cfg Config) *Log {
	l := &Log{repeats: newRepeats()}
	cfg.Out = &sharedWriter{out: cfg.Out}
	l.queue = newQueue(cfg.Out, func(lines uint64) {
		l.Warn("log lines were dropped, because the reader of the log is too slow", "lines", lines)
	})
	l.Logger = slog.New(&handler{cfg.format(l.queue), l.repeats}).With("node", cfg.Node)
	go l.queue.run()
	if cfg.Audit != "" && cfg.Audit != AuditOff {
		l.openAudit(cfg)
	}
	return l
}

// Write queues text that is not a log line, such as the reason why a process ends.
func (l *Log) Write(p []byte) (int, error) { return l.queue.Write(p) }

// Close writes the queued lines, but gives up after the timeout. Later lines are dropped.
func (l *Log) Close(timeout time.Duration) {
	end := time.Now().Add(timeout)
	if l.Audit != nil {
		l.Audit.endPeriod()
		l.Audit.queue.close(timeout / 2)
	}
	l.repeats.flush()
	l.queue.close(time.Until(end))
}

// Complete returns a logger that writes every line. Use it for events that must not be summed up,
// such as changes by an administrator. Unauthenticated clients must not be able to cause these
// events.
func Complete(log *slog.Logger) *slog.Logger {
	if h, ok := log.Handler().(*handler); ok {
		return slog.New(h.Handler)
	}
	return log
}

// handler sums up repeated lines before the next handler formats them.
type handler struct {
	slog.Handler
	repeats *repeats
}

// Handle implements slog.Handler.
func (h *handler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level >= slog.LevelInfo && !h.repeats.pass(h.Handler, r) {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h *handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &handler{h.Handler.WithAttrs(attrs), h.repeats}
}

// WithGroup implements slog.Handler.
func (h *handler) WithGroup(name string) slog.Handler {
	return &handler{h.Handler.WithGroup(name), h.repeats}
}

// maxValue limits each value of a line, in bytes. The stack of a panic fits.
const maxValue = 4 << 10

// replaceAttr cuts long values. In JSON, it also writes durations as text, like the other format,
// and not in nanoseconds.
func replaceAttr(json bool) func([]string, slog.Attr) slog.Attr {
	return func(_ []string, a slog.Attr) slog.Attr {
		switch a.Value.Kind() {
		case slog.KindDuration:
			if json {
				a.Value = slog.StringValue(a.Value.Duration().String())
			}
		case slog.KindString:
			a.Value = slog.StringValue(Clip(a.Value.String(), maxValue))
		case slog.KindAny:
			if err, ok := a.Value.Any().(error); ok && err != nil {
				a.Value = slog.StringValue(Clip(errorText(err), maxValue))
			}
		}
		return a
	}
}

// errorText returns the text of an error. Like slog's handlers, it recovers if the Error method
// panics, as it may for a nil pointer.
func errorText(err error) (text string) {
	defer func() {
		if p := recover(); p != nil {
			text = fmt.Sprintf("!PANIC: %v", p)
		}
	}()
	return err.Error()
}

// Clip shortens text to n bytes, and marks the cut at its end.
func Clip(text string, n int) string {
	if len(text) <= n {
		return text
	}
	end := n
	for end > 0 && n-end < utf8.UTFMax && !utf8.RuneStart(text[end]) {
		end--
	}
	return fmt.Sprintf("%s… (%d bytes)", text[:end], len(text))
}
