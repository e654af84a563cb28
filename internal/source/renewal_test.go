package source

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"kingbus/internal/hook"
	"kingbus/test/kit/mysqltest"
)

// keeper is an observer that passes its link to the test.
type keeper struct {
	hook.NoRelayIO
	links  chan *hook.Link
	askers chan string // connection ids
}

func (k keeper) BeforeRequest(_ context.Context, l *hook.Link) error {
	k.links <- l
	return nil
}

func (k keeper) AfterLook(_ *hook.Link, l *hook.Look) error {
	rows, err := l.Query("SELECT CONNECTION_ID()")
	if err != nil {
		return err
	}
	select {
	case k.askers <- string(rows[0][0]):
	default:
	}
	return nil
}

// TestRenew replaces the connection many times while transactions arrive. If the asker is
// connected, the binlog then arrives over its connection. No event may be missing, and no failure may
// be reported.
func TestRenew(t *testing.T) {
	t.Parallel()
	k := keeper{links: make(chan *hook.Link, 1), askers: make(chan string)}
	r := newRig(t, mysqltest.Options{}, func(c *Config) {
		c.Hooks.RelayIO = append(c.Hooks.RelayIO, k)
		c.Refresh = 10 * time.Millisecond
		c.Heartbeat = patience // a busy source may be silent for seconds
	}).start()
	r.exec("CREATE DATABASE d; CREATE TABLE d.t (id INT AUTO_INCREMENT PRIMARY KEY, b LONGBLOB)")
	written := make(chan error, 1)
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		s, err := r.inst.Session(t.Context())
		if err != nil {
			written <- err
			return
		}
		defer s.Close()
		for n := 0; err == nil && ctx.Err() == nil; n++ {
			err = s.Exec(t.Context(), fmt.Sprintf("INSERT INTO d.t (b) VALUES (REPEAT('x', %d))", n%7*100_000))
		}
		written <- err
	}()
	for n := range 6 {
		l := <-k.links
		if n%2 == 0 {
			l.Renew("a test")
			l.Renew("once more")
			continue
		}
		id := <-k.askers
		l.Renew("a test")
		await(t, "the dump over the connection "+id, r.p, func() bool {
			rows, err := r.inst.Query(t.Context(), "SELECT command FROM information_schema.processlist WHERE id = "+id)
			return err == nil && len(rows) == 1 && strings.HasPrefix(rows[0][0], "Binlog")
		})
	}
	cancel()
	if err := <-written; err != nil {
		t.Fatal(err)
	}
	r.compare("")
	if st := r.p.Status(); st.Error != "" || r.links.Load() != 7 {
		t.Errorf("%d connections, last error %q", r.links.Load(), st.Error)
	}
}
