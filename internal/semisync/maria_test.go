package semisync

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"kingbus/internal/hook"
	"kingbus/test/kit/mysqltest"
)

// TestMariaSource: MariaDB has semi-sync built in, with the old names of the variables. Its commits
// wait for kingbus, also after a restart. MariaDB falls back when kingbus's disk hangs, and waits
// again afterwards.
func TestMariaSource(t *testing.T) {
	for _, flavour := range []mysqltest.Flavour{mysqltest.MariaDB1011, mysqltest.MariaDB118} {
		t.Run(string(flavour), func(t *testing.T) {
			t.Parallel()
			var disk sync.RWMutex // while locked, the disk hangs
			r := newRigOf(t, flavour, ModeAuto, func() { disk.RLock(); defer disk.RUnlock() })
			hooks := hook.Set{Storage: []hook.Storage{r.replica}, RelayIO: []hook.RelayIO{r.replica}}
			const forever = "SET GLOBAL ~wait_point = 'AFTER_SYNC'; " + switchOn
			state := func(want State) func() bool { return func() bool { return r.replica.Status().State == want } }
			// kingbus registers as a semi-sync replica although semi-sync is disabled, because it
			// can be enabled at any time.
			r.await("it is seen that semi-sync is off", state(StateDisabled))
			r.exec(makeTable + "; CREATE TABLE d.m (a INT) ENGINE=MyISAM")
			r.exec(forever)
			r.await("it is seen that the source waits", state(StateWaiting))
			for range 2 {
				r.exec("SET GLOBAL ~enabled = 0")
				r.commit("switched off")
				r.exec("SET GLOBAL ~enabled = 1")
				r.commit("switched on")
			}
			for i := range 20 {
				r.exec(fmt.Sprintf("INSERT INTO d.t (b) VALUES ('%d'); INSERT INTO d.m VALUES (%d)", i, i))
			}
			r.exec(variousEvents)
			r.concurrently(8, 25)
			if yes, no := r.count("yes_tx"), r.count("no_tx"); no != "0" || yes == "0" || r.count("status") != "ON" {
				t.Errorf("yes_tx %s, no_tx %s, status %s", yes, no, r.count("status"))
			}
			r.sameEnd("SHOW MASTER STATUS")

			// A commit waits until kingbus has connected again.
			r.stop()
			committed := make(chan error, 1)
			go func() { committed <- r.src.Exec(context.Background(), "INSERT INTO d.t (b) VALUES ('waits')") }()
			r.await("a commit waits", func() bool { return r.count("wait_sessions") == "1" })
			r.follow(hooks)
			if err := <-committed; err != nil {
				t.Error(err)
			}
			if err := r.src.Restart(t.Context()); err != nil {
				t.Fatal(err)
			}
			r.exec(forever)
			r.await("a semi-sync replica again", func() bool { return r.count("clients") == "1" })
			r.concurrently(4, 10)

			r.await("it is seen that the source waits", state(StateWaiting))
			r.exec("SET GLOBAL ~timeout = 300")
			fell := r.replica.Status().FellBack
			disk.Lock()
			for i := range 3 {
				r.exec(fmt.Sprintf("INSERT INTO d.t (b) VALUES ('%d')", i))
			}
			r.await("it is seen that the source has fallen back", state(StateAsync))
			disk.Unlock()
			r.await("the source waits again", func() bool { return r.count("status") == "ON" })
			r.await("it is seen that the source waits", state(StateWaiting))
			if got := r.replica.Status().FellBack; got != fell+1 {
				t.Errorf("it fell back %d times", got-fell)
			}
		})
	}
}
