package failover

import (
	"fmt"
	"slices"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/replication/semisync"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// suspended has statements of a1 that wait at n1, which has lost the majority.
type suspended struct {
	// commit was sent right after the cut, and has reached the source. The others were sent during the suspension.
	commit, write, read <-chan error
}

// suspend cuts hosts off, and sends the statements. They write the rows id and id+1 into d.held.
func (x *partitions) suspend(id int, ways []rig.Way) (s suspended) {
	t, n := x.t, x.c.Nodes["n1"]
	x.c.AwaitOnLeader("the source to be safe", func(s api.Status) bool {
		return s.Source.SemiSync.State == semisync.StateWaiting
	})
	session := func() func(sql string) <-chan error {
		c, err := wire.Dial(t.Context(), wire.ClientConfig{
			Address: n.Host.Address + ":3306", User: "boss", Password: []byte("app"), TLSMode: wire.TLSPreferred,
			Dial: x.hosts.All["a1"].Dial, ConnectTimeout: wait.Limit(), ReadTimeout: wait.Limit(),
		})
		if err != nil {
			t.Fatal(err)
		}
		return func(sql string) <-chan error {
			result := make(chan error, 1)
			go func() {
				defer func() { _ = c.Close() }()
				_, err := c.Query(t.Context(), sql)
				result <- err
			}()
			return result
		}
	}
	commit, write, read := session(), session(), session()
	x.hosts.Cut(ways, false)
	s.commit = commit(fmt.Sprintf("INSERT INTO d.held VALUES (%d)", id))
	n.Await("the suspension", func(s api.Status) bool { return s.Port.Suspended && s.AwaitsMajority() })
	s.write, s.read = write(fmt.Sprintf("INSERT INTO d.held VALUES (%d)", id+1)), read("SELECT * FROM d.held")
	return s
}

// majorityReturns: no node has a majority for a moment. The commit that has reached the source then gets its response.
// The statements that n1 would have to delay fail, and have no effect.
func (x *partitions) majorityReturns() {
	rig.Execute(x.t, x.source, "CREATE TABLE d.held (id INT PRIMARY KEY)")
	s := x.suspend(1, append(waysOf("n1", "n2", "n3"), waysOf("n2", "n3")...))
	for name, result := range map[string]<-chan error{"write": s.write, "read": s.read} {
		if err := <-result; !rig.LostConnection(err) {
			x.t.Errorf("the %s without a majority: %v", name, err)
		}
	}
	if len(s.commit) > 0 {
		x.t.Error("the commit has ended without a majority")
	}
	x.hosts.Heal()
	if err := <-s.commit; err != nil {
		x.t.Errorf("the commit, after the majority has returned: %v", err)
	}
	rig.AwaitValue(x.t, x.source, "SELECT GROUP_CONCAT(id) FROM d.held", "1")
	x.settle()
	x.equal()
}

// wrongKeyMeanwhile: the source loads another key while no node has a majority. n1 must notice that by itself, and
// forward again when the right key is back.
func (x *partitions) wrongKeyMeanwhile() {
	t, n := x.t, x.c.Nodes["n1"]
	files, err := x.source.Query(t.Context(), "SELECT @@ssl_ca, @@ssl_cert, @@ssl_key")
	if err != nil {
		t.Fatal(err)
	}
	_, install := newKey(t, x.source)
	s := x.suspend(7, append(waysOf("n1", "n2", "n3"), waysOf("n2", "n3")...))
	install()
	began := time.Now()
	for name, result := range map[string]<-chan error{"commit": s.commit, "write": s.write, "read": s.read} {
		if err := <-result; !rig.LostConnection(err) {
			t.Errorf("the %s at a source with a wrong key: %v", name, err)
		}
	}
	t.Logf("n1 has closed its connections %v after the new key", time.Since(began))
	rig.Execute(t, x.source, fmt.Sprintf("SET GLOBAL ssl_ca = '%s', ssl_cert = '%s', ssl_key = '%s'; "+
		"SET sql_log_bin = 0; ALTER INSTANCE RELOAD TLS", files[0][0], files[0][1], files[0][2]))
	x.hosts.Heal()
	awaitEvents(t, n, "cut at n1", "the source has not shown its pinned key")
	for _, n := range x.c.Nodes {
		n.Await("the open port", func(s api.Status) bool { return s.Port.Target != "" && !s.Port.Suspended })
	}
	x.settle()
	x.equal()
}

// failoverMeanwhile cuts the source and n1 off, and the other nodes fail over. No held statement may get a response,
// and no held request may reach the former source. With confirm, that server confirms its waiting commits, and the cut
// outlasts the suspension.
func (x *partitions) failoverMeanwhile(id int, confirm bool) {
	t, old := x.t, x.source
	release := func() {}
	if confirm { // the direct writers would get false confirmations
		release = x.book.Hold()
	}
	p := partition{one: []string{old.Name, "n1", "a1"}}
	for name := range x.hosts.All {
		if !slices.Contains(p.one, name) {
			p.others = append(p.others, name)
		}
	}
	s := x.suspend(id, p.ways())
	if confirm {
		rig.Execute(t, old, "SET GLOBAL rpl_semi_sync_source_enabled = OFF")
		rig.AwaitValue(t, old, fmt.Sprint("SELECT COUNT(*) FROM d.held WHERE id = ", id), "1")
		x.c.Nodes["n1"].Await("the end of the suspension", func(s api.Status) bool { return s.Port.Target == "" })
		rig.Execute(t, old, "SET GLOBAL rpl_semi_sync_source_enabled = ON")
	}
	x.c.Nodes["n2"].Await("another source", func(s api.Status) bool {
		return s.Port.Target != "" && s.Port.Target != old.Addr()
	})
	if st, err := x.c.Nodes["n1"].Status(); err == nil {
		t.Logf("after the failover, n1 still holds its connections: %t", st.Port.Suspended)
	}
	const running = "SELECT COUNT(*) FROM information_schema.processlist WHERE info LIKE 'INSERT INTO d.held%%(%d)'"
	if rows, err := old.Query(t.Context(), fmt.Sprintf(running, id+1)); err != nil || rows[0][0] != "0" {
		t.Errorf("the held write runs at the former source: %v, %v", rows, err)
	}
	x.hosts.Heal()
	for name, result := range map[string]<-chan error{"commit": s.commit, "write": s.write, "read": s.read} {
		if err := <-result; !rig.LostConnection(err) {
			t.Errorf("the %s at the former source: %v", name, err)
		}
	}
	release()
	x.settle()
	x.book.AwaitNext()
	x.equal()
}
