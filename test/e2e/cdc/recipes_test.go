package cdc

import (
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"

	"kingbus/test/kit/haproxy"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// appSession is a connection of an application. It never reconnects.
type appSession struct {
	t    *testing.T
	db   *sql.DB
	conn *sql.Conn
}

func openSession(t *testing.T, user, address string) (*appSession, error) {
	t.Helper()
	db, err := sql.Open("mysql", user+":PASSWORD@tcp("+address+")/shop?tls=skip-verify&readTimeout=20s")
	if err != nil {
		return nil, err
	}
	conn, err := db.Conn(t.Context())
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	s := &appSession{t, db, conn}
	t.Cleanup(s.close)
	return s, nil
}

func (s *appSession) close() { _, _ = s.conn.Close(), s.db.Close() }

// value returns the result of a query, or the text of its error.
func (s *appSession) value(query string) (value string) {
	if err := s.conn.QueryRowContext(s.t.Context(), query).Scan(&value); err != nil {
		return err.Error()
	}
	return value
}

func (s *appSession) awaitEnd(why string) {
	s.t.Helper()
	wait.For(s.t, "a session to end "+why, func() error { return wait.That(s.value("SELECT 1") != "1", "it works") })
}

// awaitSession waits until four new sessions in a row pass a check, and returns the last one.
func awaitSession(t *testing.T, user, address string, check func(*appSession) error) (s *appSession) {
	t.Helper()
	wait.For(t, "new sessions of "+user, rig.Paced(rig.CommandPause, func() (err error) {
		for i := 0; i < 4 && err == nil; i++ {
			if s != nil {
				s.close()
			}
			if s, err = openSession(t, user, address); err == nil {
				err = check(s)
			}
		}
		return err
	}))
	return s
}

// awaitNode waits until HAProxy sends new sessions to a node, and returns one.
func (p *pools) awaitNode(name string) *appSession {
	p.t.Helper()
	return awaitSession(p.t, "shop", p.address, func(s *appSession) error {
		host := s.value("SELECT host FROM information_schema.processlist WHERE id = CONNECTION_ID()")
		// The command fails if another node is cut off, but prints the rest.
		out, _ := p.cluster.Nodes[name].Run("source", "connections", "--address", host)
		return wait.That(strings.Contains(out, "\n"+name+" "), "%s is not at %s:\n%s", host, name, out)
	})
}

// cutLocal cuts n1 off from the other nodes. It still reaches the servers, and HAProxy reaches it.
func (p *pools) cutLocal() (heal func()) {
	var ways []rig.Way
	for _, other := range p.cluster.Names[1:] {
		ways = append(ways, rig.Way{From: "n1", To: other}, rig.Way{From: other, To: "n1"})
	}
	return p.cluster.Net.Cut(rig.Refuse, ways...)
}

// localFaults drains the node of the application's zone, and cuts it off. New sessions go to the next node. They return
// afterwards, and the sessions at the next node stay.
func (p *pools) localFaults(source *mysqltest.Instance) {
	p.cluster.Nodes["n3"].Insist("node", "transfer", "n3") // a slow election would end sessions at all nodes
	p.awaitNode("n1").close()
	var remote []*appSession
	p.drain("n1", p.address, source, func() { remote = append(remote, p.awaitNode("n2")) })
	local := p.awaitNode("n1")

	heal := p.cutLocal()
	local.awaitEnd("at a node that is cut off")
	remote = append(remote, p.awaitNode("n2"))
	p.awaitWrites("a cut of the local node")
	heal()
	p.awaitNode("n1").close()
	for _, s := range remote {
		if got := s.value("SELECT 1"); got != "1" {
			p.t.Errorf("a session in another zone, after the return of the local node: %s", got)
		}
		s.close()
	}
}

const readersPage = "docs/primary-listen.md"

// readers is a second HAProxy, with the recipes for writes and for reads.
type readers struct {
	t       *testing.T
	pools   *pools
	address string
	config  string
	proxy   *haproxy.Proxy
}

func (p *pools) startReaders(source, replica *mysqltest.Instance) *readers {
	t := p.t
	t.Helper()
	rig.Execute(t, source, printed(t, readersPage, `CREATE USER [^;]+;[^;]+`))
	r, fallback := &readers{t: t, pools: p, address: freeAddress(t)}, freeAddress(t)
	writes, err := p.recipe.Writes(fallback)
	if err != nil {
		t.Fatal(err)
	}
	reads, err := p.recipe.Reads(r.address, [2]string{source.Addr(), replica.Addr()}, fallback)
	if err != nil {
		t.Fatal(err)
	}
	r.config = writes + reads
	r.reload()
	return r
}

// reload waits for the first check of each line, because HAProxy uses all lines until then.
func (r *readers) reload() {
	r.t.Helper()
	r.proxy = r.pools.startHAProxy(r.config, r.proxy)
	wait.For(r.t, "the checks of the servers", func() error {
		out := r.proxy.Log()
		return wait.That(strings.Count(out, "Health check for server reads/") >= 6, "HAProxy has printed:\n%s", out)
	})
}

// await waits until new readers reach a server, and returns one.
func (r *readers) await(server *mysqltest.Instance) *appSession {
	r.t.Helper()
	return awaitSession(r.t, "reader", r.address, func(s *appSession) error {
		port := s.value("SELECT @@port")
		return wait.That(strings.HasSuffix(server.Addr(), ":"+port), "got %s, want %s. HAProxy has printed:\n%s",
			port, server.Addr(), r.proxy.Log())
	})
}

// faults checks the page's promises and limits. At the end, the servers have their roles again.
func (r *readers) faults(source, replica *mysqltest.Instance) {
	t, c := r.t, r.pools.cluster
	c.Nodes["n3"].Insist(strings.Fields(printed(t, readersPage, `config set replica-max-lag=\w+`))...)
	rig.Execute(t, source, "CREATE TABLE shop.own (id INT PRIMARY KEY)")
	r.ownWrites(replica)

	heal := r.pools.cutLocal() // n1 gets no transactions, so it sees no lag
	r.lag(source, replica)
	heal()
	c.AwaitReady("after the cut")

	old := r.await(replica)
	r.reload()
	current := r.await(replica)
	c.SwitchSource(nil, replica, false)
	if _, err := old.conn.ExecContext(t.Context(), "INSERT INTO own VALUES (-2)"); err == nil {
		t.Error("a reader from before a reload writes at the promoted replica")
	}
	current.awaitEnd("at the promoted replica")
	r.await(source).close()
	old.awaitEnd("after a reload")
	c.SwitchSource(nil, source, false)
	r.await(replica).close()
}

func (r *readers) ownWrites(replica *mysqltest.Instance) {
	writer, reader := r.pools.awaitNode("n1"), r.await(replica)
	defer writer.close()
	defer reader.close()
	executed, await := printed(r.t, readersPage, `SELECT @@[\w.]+`), printed(r.t, readersPage, `SELECT WAIT_[^;]+`)
	for id := range 40 {
		if _, err := writer.conn.ExecContext(r.t.Context(), "INSERT INTO own VALUES (?)", id); err != nil {
			r.t.Fatal(err)
		}
		query := strings.Replace(await, "GTIDS", writer.value(executed), 1)
		wait.For(r.t, query, func() error {
			got := reader.value(query)
			return wait.That(got == "0", "got %s", got)
		})
		if got := reader.value(fmt.Sprint("SELECT COUNT(*) FROM own WHERE id = ", id)); got != "1" {
			r.t.Errorf("the row %d: %s", id, got)
		}
	}
}

// lag blocks the replica. The source takes at most 50 readers until the replica has caught up.
func (r *readers) lag(source, replica *mysqltest.Instance) {
	t, atReplica := r.t, r.await(replica)
	lock, err := replica.Session(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	if err := lock.Exec(t.Context(), "LOCK TABLES shop.own READ"); err != nil {
		t.Fatal(err)
	}
	rig.Execute(t, source, "INSERT INTO shop.own VALUES (-1)")
	atSource := []*appSession{r.await(source)}
	atReplica.awaitEnd("at a replica that lags")
	for range 50 {
		if s, err := openSession(t, "reader", r.address); err == nil {
			atSource = append(atSource, s)
		}
	}
	if len(atSource) != 50 {
		t.Errorf("the source has %d readers, want 50", len(atSource))
	}
	_ = lock.Close()
	for _, s := range atSource {
		s.awaitEnd("at the source")
	}
	r.await(replica).close()
}
