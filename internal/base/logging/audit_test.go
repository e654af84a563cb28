package logging

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

var ann = Client{"token ann", "10.0.0.1:5"}

// TestAuditSlowReader: actions do not wait, and each line is written or counted, at any level.
func TestAuditSlowReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const all = 10_000
		out := &reader{gate: make(chan struct{})}
		l := New(Config{Out: out, Audit: AuditInLog, Level: slog.LevelError})
		defer l.Close(time.Second)
		synctest.Wait()
		for range all {
			l.Audit.Begin("read", ann).End(OK)
		}
		close(out.gate)
		synctest.Wait()
		text, lost := out.String(), int(l.Audit.Lost())
		if n := strings.Count(text, "action=read"); lost == 0 || n+lost != all ||
			!strings.Contains(text, fmt.Sprintf("action=linesLost count=%d\n", lost)) {
			t.Errorf("%d lines, %d lost; the end: %s", n, lost, text[len(text)-200:])
		}
	})
}

// failing is a reader whose writes can fail.
type failing struct {
	reader
	broken atomic.Bool
}

func (f *failing) Write(p []byte) (int, error) {
	if f.broken.Load() {
		return 0, io.ErrClosedPipe
	}
	return f.reader.Write(p)
}

// TestAuditFile: the lines follow a rotation, go to the node's log while the file fails, and are counted if
// that fails, too.
func TestAuditFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out, path := &failing{}, filepath.Join(t.TempDir(), "logs", "audit.log")
		l := New(Config{Out: out, Audit: path})
		defer l.Close(time.Second)
		after := func(err error, action string) {
			if err != nil {
				t.Fatal(err)
			}
			l.Audit.Begin(action, ann).End(OK)
			synctest.Wait()
		}
		after(nil, "early")
		out.broken.Store(true)
		after(nil, "lost")
		out.broken.Store(false)
		after(os.Mkdir(filepath.Dir(path), 0o700), "first")
		after(os.Rename(path, path+".1"), "second")
		after(os.Truncate(path, 0), "third")
		old, _ := os.ReadFile(path + ".1")
		now, _ := os.ReadFile(path)
		for text, wants := range map[string][]string{
			out.String(): {"cannot write the audit log", "action=early", "to its file again"},
			string(old):  {"action=first", "action=linesLost count=1"},
			string(now):  {"action=third"},
		} {
			for _, want := range wants {
				if !strings.Contains(text, want) || strings.Count(text, "\n") != len(wants) || text[0] != 't' {
					t.Errorf("want %q, got %q", wants, text)
				}
			}
		}
	})
}

// TestAuditStrangers: refusals have a limit for each host and for all, and do not displace other lines.
func TestAuditStrangers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := &reader{}
		a := NewAudit(slog.New(slog.NewTextHandler(out, nil)))
		for i := range 1000 {
			a.Refuse("login", Client{From: fmt.Sprintf("10.1.0.%d:%d", i/50, i)})
		}
		a.Begin("read", ann).End(OK)
		time.Sleep(2 * refusedPeriod)
		a.Refuse("later", ann)
		for text, want := range map[string]int{
			"action=login": maxRefused, "from=10.1.0.0:": maxRefusedOfHost, "action=moreRefusals count=900": 1,
			"action=read": 1, "action=later": 1,
		} {
			if n := strings.Count(out.String(), text); n != want {
				t.Errorf("%d lines with %s, want %d", n, text, want)
			}
		}
	})
}

// TestLongAction: new details are written within a minute, an idle action writes nothing, and no name is cut off.
func TestLongAction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := &reader{}
		x := NewAudit(slog.New(Config{}.format(out))).Begin("reads", ann)
		for i, pause := range []time.Duration{firstReport, laterReports, time.Hour} {
			x.Count("n", 1)
			x.Name("tables", "d.t")
			time.Sleep(pause)
			synctest.Wait()
			if got := out.String(); strings.Count(got, "\n") != i+1 ||
				!strings.HasSuffix(got, fmt.Sprintf("result=running n=%d tables=d.t\n", i+1)) {
				t.Fatal(got)
			}
		}
		for i := range 1000 {
			x.Name("tables", fmt.Sprintf("shop.table%d", i))
		}
		x.End(OK)
		x.End(OK)
		if got := out.String(); strings.Count(got, "shop.table") != 1000 || strings.Count(got, "result=ok") != 1 {
			t.Error(got)
		}
	})
}
