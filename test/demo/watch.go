package demo

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/mysqltest"
)

// rateSpan is over how long rates are averaged.
const rateSpan = 2 * time.Second

// sample is the state at about one moment. All servers are asked in parallel.
type sample struct {
	when     time.Time
	source   sourceSample
	nodes    []nodeSample
	replicas []replicaSample
}

// sourceSample is the state of the server that is the source.
type sourceSample struct {
	name string
	set  gtid.Set // its executed transactions
	err  error    // the error of the last query; set is then an older answer
}

// nodeSample is the state of a node.
type nodeSample struct {
	set     gtid.Set // its stored transactions
	name    string
	process process
	memory  int64
	status  api.Status
	heard   int   // number of the start that answered last
	err     error // the error of the last request; status and set are then older answers
}

func (n *nodeSample) answers() bool { return n.process.alive && n.err == nil }

// replicaSample is the state of a replica.
type replicaSample struct {
	set       gtid.Set // its executed transactions
	name      string
	node      string // name of the node to which it is connected, or connecting
	connected bool
	stopped   bool   // its receiver does not run
	error     string // the reason why it applies nothing, or no longer tries to connect
}

// leader returns the node that leads, or -1. A node that was frozen may believe that it still
// leads, so the highest term wins.
func (s *sample) leader() int {
	leader, term := -1, uint64(0)
	for i := range s.nodes {
		if n := &s.nodes[i]; n.answers() && n.status.Node.Leader && n.status.Node.Term >= term {
			leader, term = i, n.status.Node.Term
		}
	}
	return leader
}

// committed returns the last entry of the log that any node knows to be committed.
func (s *sample) committed() (last uint64) {
	for i := range s.nodes {
		last = max(last, s.nodes[i].status.Node.Committed)
	}
	return last
}

// nodeLag returns how much a node lacked when it last answered: committed log entries, or
// transactions for a single node.
func (s *sample) nodeLag(i int) uint64 {
	if len(s.nodes) == 1 {
		return s.source.set.Subtract(s.nodes[i].set).Count()
	}
	committed := s.committed()
	return committed - min(committed, s.nodes[i].status.Node.LastIndex)
}

// replicaLag returns the number of transactions that a replica lacks.
func (s *sample) replicaLag(i int) uint64 { return s.source.set.Subtract(s.replicas[i].set).Count() }

// serverSession is a session at a MySQL server, with the server's name.
type serverSession struct {
	*mysqltest.Session
	name string
	inst *mysqltest.Instance
}

// watcher takes samples of source, nodes and replicas. One goroutine uses it; any can use lag.
type watcher struct {
	source   serverSession
	replicas []serverSession
	nodes    []*kingbus

	first   sample
	history []sample // the last rateSpan, oldest first; the newest is the current one
	lag     lag
}

func newWatcher(ctx context.Context, d *demo) (*watcher, error) {
	w := &watcher{nodes: d.nodes}
	source, err := d.source.Session(ctx)
	if err != nil {
		return nil, err
	}
	w.source = serverSession{source, d.source.Name, d.source}
	for _, inst := range d.replicas {
		s, err := inst.Session(ctx)
		if err != nil {
			w.close()
			return nil, err
		}
		w.replicas = append(w.replicas, serverSession{s, inst.Name, inst})
	}
	w.lag.measureAt(w.replicas)
	return w, nil
}

func (w *watcher) close() {
	_ = w.source.Close()
	for _, r := range w.replicas {
		_ = r.Close()
	}
}

// now returns the newest sample.
func (w *watcher) now() sample {
	if len(w.history) == 0 {
		return sample{}
	}
	return w.history[len(w.history)-1]
}

// promote makes a replica the source.
func (w *watcher) promote(i int) {
	_ = w.source.Close()
	w.source = w.replicas[i]
	w.replicas = slices.Delete(w.replicas, i, i+1)
	w.lag.measureAt(w.replicas)
	s := w.now()
	s.source = sourceSample{name: w.source.name, set: s.replicas[i].set}
	s.replicas = slices.Delete(slices.Clone(s.replicas), i, i+1)
	w.history = []sample{s}
}

// add adds a replica.
func (w *watcher) add(ctx context.Context, inst *mysqltest.Instance) error {
	session, err := inst.Session(ctx)
	if err != nil {
		return err
	}
	w.replicas = append(w.replicas, serverSession{session, inst.Name, inst})
	w.lag.measureAt(w.replicas)
	r, err := w.askReplica(ctx, w.replicas[len(w.replicas)-1])
	for i := range w.history {
		w.history[i].replicas = append(slices.Clone(w.history[i].replicas), r)
	}
	return err
}

// sample takes a sample. Source and nodes may fail to answer; the replicas must answer.
func (w *watcher) sample(ctx context.Context) error {
	s := w.now()
	nodes, replicas := make([]nodeSample, len(w.nodes)), make([]replicaSample, len(w.replicas))
	copy(nodes, s.nodes)
	s.nodes, s.replicas = nodes, replicas
	var g errgroup.Group
	g.Go(func() error { s.source = w.askSource(ctx, s.source); return nil })
	for i := range replicas {
		g.Go(func() (err error) { replicas[i], err = w.sampleReplica(ctx, &w.replicas[i]); return err })
	}
	for i := range nodes {
		g.Go(func() error {
			n := &nodes[i]
			n.name = w.nodes[i].name
			n.process = w.nodes[i].process() // read before the request, so that a restart during the request is noticed
			n.memory = w.nodes[i].memory()
			var st api.Status
			if st, n.err = w.nodes[i].status(ctx); n.err == nil {
				n.status, n.heard = st, n.process.starts
				n.set = st.Stream.Executed
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	s.when = time.Now()
	if w.first.when.IsZero() {
		w.first = s
	}
	w.history = append(w.history, s)
	for len(w.history) > 2 && s.when.Sub(w.history[1].when) >= rateSpan {
		w.history = w.history[1:]
	}
	return nil
}

func (w *watcher) askSource(ctx context.Context, before sourceSample) sourceSample {
	now := sourceSample{name: w.source.name, set: before.set}
	rows, err := w.source.Query(ctx, "SELECT @@GLOBAL.gtid_executed")
	if err == nil && len(rows) != 1 {
		err = fmt.Errorf("%s: gtid_executed: rows %q", now.name, rows)
	}
	if err == nil {
		now.set, err = gtid.ParseSet(rows[0][0])
	}
	now.err = err
	return now
}

// Columns of SHOW REPLICA STATUS; they have been the same since MySQL 5.6.
const (
	colHost      = 1
	colPort      = 3
	colIORunning = 10 // "Yes", "Connecting" or "No"
	colIOError   = 35
	colSQLError  = 37
	colCount     = 53
)

// sampleReplica is askReplica with a new session if that has ended. A rewind ends all sessions at its server.
func (w *watcher) sampleReplica(ctx context.Context, s *serverSession) (replicaSample, error) {
	r, err := w.askReplica(ctx, *s)
	if err == nil {
		return r, nil
	}
	session, down := s.inst.Session(ctx)
	if down != nil {
		return r, err
	}
	_ = s.Close() // it has failed already
	s.Session = session
	return w.askReplica(ctx, *s)
}

func (w *watcher) askReplica(ctx context.Context, session serverSession) (r replicaSample, err error) {
	r.name = session.name
	rows, err := session.Query(ctx, "SELECT @@GLOBAL.gtid_executed; SHOW REPLICA STATUS")
	if err != nil {
		return r, err
	}
	if r.set, err = gtid.ParseSet(rows[0][0]); err != nil || len(rows) == 1 { // the replica is becoming the source
		return r, err
	}
	row := rows[1]
	if len(row) < colCount {
		return r, fmt.Errorf("%s: SHOW REPLICA STATUS: row %q", r.name, row)
	}
	r.connected, r.stopped = row[colIORunning] == "Yes", row[colIORunning] == "No"
	r.error = row[colSQLError]
	if r.error == "" && r.stopped {
		r.error = row[colIOError]
	}
	for _, k := range w.nodes {
		if k.mysql == net.JoinHostPort(row[colHost], row[colPort]) {
			r.node = k.name
		}
	}
	return r, nil
}

// between returns how many transactions per second came between two samples to one of the servers.
func between(a, b sample, at func(*sample) gtid.Set) float64 {
	span := b.when.Sub(a.when).Seconds()
	if span <= 0 {
		return 0
	}
	// The number may be lower than before if a server was reset.
	return max(0, float64(at(&b).Count())-float64(at(&a).Count())) / span
}

func atSource(s *sample) gtid.Set { return s.source.set }

func atNode(i int) func(*sample) gtid.Set { return func(s *sample) gtid.Set { return s.nodes[i].set } }

func atReplica(i int) func(*sample) gtid.Set {
	return func(s *sample) gtid.Set { return s.replicas[i].set }
}

// shortSet shortens the uuids of a set.
func shortSet(s gtid.Set) string {
	entries := strings.Split(strings.ReplaceAll(s.String(), "\n", ""), ",")
	for i, e := range entries {
		if uuid, rest, ok := strings.Cut(e, ":"); ok && len(uuid) > 8 {
			entries[i] = uuid[:8] + "…:" + rest
		}
	}
	return strings.Join(entries, ", ")
}
