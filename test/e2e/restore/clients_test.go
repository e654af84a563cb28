package restore

import (
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// clients write numbered rows to d.ledger, and note the times of each commit by their own clock. The
// table has no unique key, so a transaction that is applied twice is visible.
type clients struct {
	stop func() // returns after the last commit

	mu      sync.Mutex
	commits map[string]commit // by the number of the row
}

// commit is when a client has sent a COMMIT, and when the source has confirmed it.
type commit struct{ sent, confirmed time.Time }

func startClients(t *testing.T, src *mysqltest.Instance) *clients {
	t.Helper()
	var (
		running sync.WaitGroup
		stopped atomic.Bool
		last    atomic.Int64
	)
	c := &clients{commits: map[string]commit{}, stop: func() {
		stopped.Store(true)
		running.Wait()
	}}
	t.Cleanup(c.stop)
	for range 3 {
		session, err := src.Session(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		running.Go(func() {
			defer func() { _ = session.Close() }() // each commit was checked
			for !stopped.Load() {
				if err := c.write(t, session, strconv.FormatInt(last.Add(1), 10)); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	return c
}

// write commits a row. It pauses before the COMMIT, so most moments are inside of a transaction.
func (c *clients) write(t *testing.T, session *mysqltest.Session, id string) error {
	if err := session.Exec(t.Context(), "BEGIN; INSERT INTO d.ledger VALUES ("+id+")"); err != nil {
		return err
	}
	time.Sleep(rig.Pace)
	sent := time.Now()
	if err := session.Exec(t.Context(), "COMMIT"); err != nil {
		return err
	}
	confirmed := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.commits[id] = commit{sent, confirmed}
	return nil
}

// compare checks that a server has each commit that was confirmed before a time, none that was sent
// after it, and none twice. It describes the result. The clients must have stopped.
func (c *clients) compare(t *testing.T, inst *mysqltest.Instance, at time.Time) (string, error) {
	rows, err := inst.Query(t.Context(), "SELECT id FROM d.ledger")
	if err != nil {
		return "", err
	}
	has := map[string]bool{}
	for _, row := range rows {
		if _, written := c.commits[row[0]]; !written || has[row[0]] {
			return "", fmt.Errorf("row %s is there twice, or no client has written it", row[0])
		}
		has[row[0]] = true
	}
	open := 0
	for id, commit := range c.commits {
		switch {
		case commit.confirmed.Before(at) && !has[id]:
			return "", fmt.Errorf("row %s is missing, and was confirmed %v earlier", id, at.Sub(commit.confirmed))
		case commit.sent.After(at) && has[id]:
			return "", fmt.Errorf("row %s is there, and its COMMIT was sent %v later", id, commit.sent.Sub(at))
		case !commit.sent.After(at) && !commit.confirmed.Before(at):
			open++
		}
	}
	return fmt.Sprintf("%d of %d rows, %d commits under way", len(has), len(c.commits), open), nil
}
