package logging

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"time"
)

// Result says how an action has ended.
type Result string

// The results. docs/security.md#the-audit-log explains them.
const (
	OK          Result = "ok"
	Denied      Result = "denied"
	Failed      Result = "failed"
	Uncertain   Result = "uncertain"
	Interrupted Result = "interrupted"
	running     Result = "running"
)

const (
	// firstReport and laterReports limit how long the details of an action are only in memory, where a crash
	// would lose them.
	firstReport, laterReports = 5 * time.Second, time.Minute
	// maxRefused and maxRefusedOfHost limit the lines about refused logins in each refusedPeriod.
	maxRefused, maxRefusedOfHost = 100, 10
	refusedPeriod                = time.Minute
	// maxName limits a name in a list, in bytes. A database and a table of 64 characters each fit.
	maxName = 400
)

// Audit is the audit log. It is safe for concurrent use. A nil *Audit and its actions write nothing.
//
// Callers pass names, positions and codes. They never pass a statement, a filter or the text of an error,
// because these can have values and passwords.
type Audit struct {
	log   *slog.Logger
	queue *queue // nil for NewAudit

	mu      sync.Mutex
	refused map[string]int // lines of this period, by host
	written int            // their sum
	left    int            // refusals of this period without a line
	period  *time.Timer    // nil without a refusal in this period
}

// NewAudit returns an audit log that writes to a logger, and waits for it. A node uses Log.Audit.
func NewAudit(log *slog.Logger) *Audit {
	return &Audit{log: log.With("part", "audit"), refused: map[string]int{}}
}

// Lost returns the number of lines that were dropped, or could not be written.
func (a *Audit) Lost() uint64 {
	if a == nil || a.queue == nil {
		return 0
	}
	return a.queue.allLost.Load()
}

// Client is the cause of an action.
type Client struct {
	Who  string // such as "token ann" or "account cdc@%"
	From string // HOST:PORT
}

// Refuse records a refused login. Anybody can cause one, so beyond a limit it is only counted.
func (a *Audit) Refuse(action string, c Client, details ...any) {
	if a == nil {
		return
	}
	host, _, _ := net.SplitHostPort(c.From) // addresses without a port share one limit
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.period == nil {
		a.period = time.AfterFunc(refusedPeriod, a.endPeriod)
	}
	if a.written >= maxRefused || a.refused[host] >= maxRefusedOfHost {
		a.left++
		return
	}
	a.refused[host]++
	a.written++
	if c.Who == "" {
		c.Who = "unknown"
	}
	a.Begin(action, c, details...).End(Denied)
}

// endPeriod writes the number of the refusals that have no line.
func (a *Audit) endPeriod() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.period != nil {
		a.period.Stop()
	}
	if a.left > 0 {
		a.log.Info("audit", "action", "moreRefusals", "count", a.left)
	}
	clear(a.refused)
	a.written, a.left, a.period = 0, 0, nil
}

// Action collects the details for one line. An action that lasts also writes lines before its end. It is
// safe for concurrent use.
type Action struct {
	log    *slog.Logger
	name   string
	client Client

	mu      sync.Mutex
	details []slog.Attr
	due     *time.Timer // nil if the last line has all details
	ended   bool
}

// Begin begins an action. details are keys and values in turn. The caller must call End.
func (a *Audit) Begin(action string, c Client, details ...any) *Action {
	if a == nil {
		return nil
	}
	x := &Action{log: a.log, name: action, client: c, details: slog.Group("", details...).Value.Group()}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.due = time.AfterFunc(firstReport, x.Report)
	return x
}

// Set sets a detail.
func (x *Action) Set(key string, value any) {
	x.update(key, slog.Value{}, func(slog.Value) slog.Value { return slog.AnyValue(value) })
}

// Count adds to a number.
func (x *Action) Count(key string, n int) {
	x.update(key, slog.IntValue(0), func(v slog.Value) slog.Value { return slog.Int64Value(v.Int64() + int64(n)) })
}

// Name adds a name to a list with commas, unless the list has it. A full list is written first, so many names
// cannot hide another one.
func (x *Action) Name(key, name string) {
	name = Clip(strings.ReplaceAll(name, ",", "%2C"), maxName)
	x.update(key, slog.StringValue(""), func(v slog.Value) slog.Value {
		list := v.String()
		for listed := range strings.SplitSeq(list, ",") {
			if listed == name {
				return v
			}
		}
		if len(list)+len(name) >= maxValue {
			x.write(running)
			list = ""
		}
		return slog.StringValue(strings.TrimPrefix(list+","+name, ","))
	})
}

func (x *Action) update(key string, initial slog.Value, change func(slog.Value) slog.Value) {
	if x == nil {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	i := slices.IndexFunc(x.details, func(a slog.Attr) bool { return a.Key == key })
	if i < 0 {
		i, x.details = len(x.details), append(x.details, slog.Attr{Key: key, Value: initial})
	}
	x.details[i].Value = change(x.details[i].Value)
	if x.due == nil && !x.ended {
		x.due = time.AfterFunc(laterReports, x.Report)
	}
}

// Report writes a line with the details so far.
func (x *Action) Report() { x.End(running) }

// End writes the last line. Later calls do nothing.
func (x *Action) End(result Result) {
	if x == nil {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.write(result)
}

func (x *Action) write(result Result) {
	if x.ended {
		return
	}
	if x.due != nil {
		x.due.Stop()
	}
	x.due, x.ended = nil, result != running
	x.log.LogAttrs(context.Background(), slog.LevelInfo, "audit", append([]slog.Attr{
		slog.String("action", x.name), slog.String("who", x.client.Who), slog.String("from", x.client.From),
		slog.String("result", string(result)),
	}, x.details...)...)
}
