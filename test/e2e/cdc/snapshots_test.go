package cdc

import (
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	mysql "kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/seed"
	"kingbus/test/kit/wait"
	"kingbus/test/kit/wiretest"
)

var snapshots = flag.Int("snapshots", 20, "number of snapshots in TestSnapshots")

// Statements of the writers of a diary. Repeating them changes nothing else, and a reader of the
// binlog can apply them without a server.
const (
	diaryInsert  = "INSERT INTO diary.log VALUES (%d)"
	diaryReplace = "REPLACE INTO diary.state VALUES (%d, %d)"
	diaryDelete  = "DELETE FROM diary.state WHERE k = %d"
)

// diary is the content of two tables. The table log has a row for each transaction, and the table
// state changes all the time.
type diary struct {
	log   map[int]bool
	state map[int]int
}

func newDiary() diary { return diary{map[int]bool{}, map[int]int{}} }

// apply applies a statement, and returns the number that it adds to the log, or 0.
func (d diary) apply(statement string) (logged int, err error) {
	var k, v int
	switch {
	case scan(statement, diaryInsert, &k):
		d.log[k] = true
		return k, nil
	case scan(statement, diaryReplace, &k, &v):
		d.state[k] = v
	case scan(statement, diaryDelete, &k):
		delete(d.state, k)
	case strings.Contains(statement, "diary"):
		return 0, fmt.Errorf("unknown statement %q", statement)
	}
	return 0, nil
}

func scan(text, format string, into ...any) bool {
	n, err := fmt.Sscanf(text, format, into...)
	return err == nil && n == len(into)
}

// diarists are the writers of a diary.
type diarists struct {
	sync.WaitGroup
	hurried atomic.Int32 // number of running calls of hurry
}

// hurry calls f while the writers write without a pause. So their commits fall between all statements of f.
func (d *diarists) hurry(f func() error) error {
	d.hurried.Add(1)
	defer d.hurried.Add(-1)
	time.Sleep(rig.Pace) // the last pause of the writers
	return f()
}

// keepDiary writes until ctx ends.
func keepDiary(ctx context.Context, t *testing.T, src *mysqltest.Instance, writers int) *diarists {
	t.Helper()
	rig.Execute(t, src, "DROP DATABASE IF EXISTS diary; CREATE DATABASE diary; "+
		"CREATE TABLE diary.log (id INT PRIMARY KEY); CREATE TABLE diary.state (k INT PRIMARY KEY, v INT)")
	d, first := &diarists{}, seed.Of(t)
	t.Cleanup(d.Wait)
	for w := range writers {
		d.Go(func() {
			r := rand.New(rand.NewPCG(first, 1+uint64(w)))
			s, err := src.Session(context.Background())
			if err != nil {
				t.Error(err)
				return
			}
			defer s.Close()
			if err := s.Exec(context.Background(), "SET SESSION binlog_format = STATEMENT"); err != nil {
				t.Error(err)
			}
			for n := 1; ctx.Err() == nil; n++ {
				id, k := n*writers+w, r.IntN(50)
				change := fmt.Sprintf(diaryReplace, k, id)
				if n%5 == 0 {
					change = fmt.Sprintf(diaryDelete, k)
				}
				if err := s.Exec(
					context.Background(),
					fmt.Sprintf("BEGIN; "+diaryInsert+"; %s; COMMIT", id, change),
				); err != nil {
					t.Error(err)
					return
				}
				if d.hurried.Load() == 0 {
					rig.Pause(ctx, rig.Pace)
				}
			}
		})
	}
	return d
}

// snapshot is what a CDC tool reads first: the tables, and the position from which to read the
// binlog.
type snapshot struct {
	diary
	locked   bool
	at       binlog.Position
	executed gtid.Set
}

// takeSnapshot reads all tables as Debezium does, with or without a read lock.
func takeSnapshot(ctx context.Context, p *rig.Process, locked bool) (*snapshot, error) {
	c, err := p.LoginAs(ctx, cdcUser, rig.Password)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	s := &snapshot{diary: newDiary(), locked: locked}
	var before, after []string
	if locked {
		before, after = []string{"FLUSH TABLES WITH READ LOCK"}, []string{"UNLOCK TABLES"}
	}
	for _, sql := range append(before, "START TRANSACTION WITH CONSISTENT SNAPSHOT") {
		if _, err := c.Exec(ctx, sql); err != nil {
			return nil, fmt.Errorf("%s: %w", sql, err)
		}
	}
	status, err := c.Query(ctx, "SHOW BINARY LOG STATUS")
	if err != nil {
		return nil, err
	}
	row := status.Rows[0]
	s.at.File = string(row[0])
	if s.at.Pos, err = strconv.ParseUint(string(row[1]), 10, 64); err != nil {
		return nil, err
	}
	if s.executed, err = gtid.ParseSet(string(row[4])); err != nil {
		return nil, err
	}
	for _, sql := range after {
		if _, err := c.Exec(ctx, sql); err != nil {
			return nil, err
		}
	}
	return s, s.read(func(sql string) ([][]byte, error) {
		res, err := c.Query(ctx, sql)
		if err != nil {
			return nil, err
		}
		return slices.Concat(res.Rows...), nil
	})
}

// read reads both tables. query returns the values of all rows, one after the other.
func (d diary) read(query func(sql string) ([][]byte, error)) error {
	log, err := query("SELECT id FROM diary.log")
	if err != nil {
		return err
	}
	state, err := query("SELECT k, v FROM diary.state")
	if err != nil {
		return err
	}
	for _, id := range log {
		n, _ := strconv.Atoi(string(id))
		d.log[n] = true
	}
	for pair := range slices.Chunk(state, 2) {
		k, _ := strconv.Atoi(string(pair[0]))
		d.state[k], _ = strconv.Atoi(string(pair[1]))
	}
	return nil
}

// follow reads the binlog from the snapshot's position, or by its GTIDs, up to the transaction that
// logs last. It returns what the tables then contain, and how many transactions were already in the
// snapshot.
func (s *snapshot) follow(
	ctx context.Context, p *rig.Process, byGTID bool, last int,
) (now diary, twice int, err error) {
	c, err := p.LoginAs(ctx, cdcUser, rig.Password)
	if err != nil {
		return now, 0, err
	}
	defer c.Close()
	if _, err := c.Exec(ctx, "SET @source_binlog_checksum = 'NONE'"); err != nil {
		return now, 0, err
	}
	if err := c.Command(s.dump(byGTID)); err != nil {
		return now, 0, err
	}
	now = diary{maps.Clone(s.log), maps.Clone(s.state)}
	var tracker binlog.Tracker
	for {
		packet, err := c.Conn().ReadPacket(1 << 24)
		switch {
		case err != nil:
			return now, 0, err
		case wiretest.IsError(packet):
			return now, 0, mysql.ParseError(packet)
		}
		event := packet[1:]
		h, err := binlog.ParseHeader(event)
		if err == nil && h.Type == binlog.TypeFormatDescription {
			_, err = tracker.Next(event)
		}
		if err != nil {
			return now, 0, err
		}
		if h.Type != binlog.TypeQuery {
			continue
		}
		checksum, _ := tracker.Checksum()
		q, err := binlog.ParseQuery(event, checksum)
		if err != nil {
			return now, 0, err
		}
		id, err := now.apply(string(q.Text))
		if err != nil || id == last {
			return now, twice, err
		}
		if s.log[id] {
			twice++
		}
	}
}

// lastServerID makes the server ids of all dumps differ.
var lastServerID atomic.Uint32

// dump returns the command that requests the binlog.
func (s *snapshot) dump(byGTID bool) []byte {
	serverID := 100_000 + lastServerID.Add(1)
	le := binary.LittleEndian
	if !byGTID {
		command := le.AppendUint32([]byte{mysql.ComBinlogDump}, uint32(s.at.Pos))
		return append(le.AppendUint32(append(command, 0, 0), serverID), s.at.File...)
	}
	set := s.executed.AppendBinary(nil)
	command := le.AppendUint32([]byte{mysql.ComBinlogDumpGTID, 0, 0}, serverID)
	command = le.AppendUint64(le.AppendUint32(command, 0), binlog.MagicSize)
	return append(le.AppendUint32(command, uint32(len(set))), set...)
}

// snapshotting counts what happens in TestSnapshots.
type snapshotting struct {
	*rig.Cluster
	faults map[string]int
	rand   *rand.Rand // of the goroutine of the test
	turn   int        // number of faults so far

	mu                                      sync.Mutex
	compared, locked, failed, read, overlap int
}

// TestSnapshots: clients read all tables through kingbus in consistent snapshots, at random moments,
// while others write. Each client then reads the binlog from the position of its snapshot, and ends
// with the source's data exactly. Meanwhile, nodes are restarted, and the leader changes.
func TestSnapshots(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	dir := rig.Dir(t)
	src := rig.StartSource(t, dir, mysqltest.Options{Name: "source"})
	c := rig.NewCluster(t, dir, src, 3, rig.ReadsAccounts(t, dir, src)...)
	x := &snapshotting{Cluster: c, faults: map[string]int{}, rand: seed.Rand(t)}
	x.AwaitLeader()
	pw := filepath.Join(dir, "n1.password")
	x.Nodes["n1"].Insist("user", "add", cdcUser, "--privileges", "all", "--password-file", pw)
	for left := *snapshots; left > 0 && !t.Failed(); left -= 10 {
		x.round(min(left, 10))
	}
	t.Logf(
		"%d snapshots were equal to the source, %d of them with a lock. The clients read %d transactions, and %d of "+
			"them twice. %d attempts failed. Faults: %v",
		x.compared,
		x.locked,
		x.read,
		x.overlap,
		x.failed,
		x.faults,
	)
	if !t.Failed() && x.compared != *snapshots {
		t.Errorf("only %d snapshots were compared", x.compared)
	}
}

// round takes snapshots while others write, and compares the results when the writers have ended.
func (x *snapshotting) round(clients int) {
	x.T.Helper()
	ctx, stop := context.WithCancel(x.T.Context())
	defer stop()
	writers := keepDiary(ctx, x.T, x.Source, 4)
	taken := make([]*snapshot, clients)
	x.meanwhile(clients, func(i int, r *rand.Rand) {
		x.insist(r, func(n *rig.Node) error {
			return writers.hurry(func() (err error) {
				taken[i], err = takeSnapshot(x.T.Context(), n.Process, i%2 == 0)
				return err
			})
		})
	})
	stop()
	writers.Wait()
	const last = -1
	rig.Execute(x.T, x.Source, "SET SESSION binlog_format = STATEMENT; "+fmt.Sprintf(diaryInsert, last))
	want := newDiary()
	if err := want.read(func(sql string) (values [][]byte, err error) {
		rows, err := x.Source.Query(x.T.Context(), sql)
		for _, value := range slices.Concat(rows...) {
			values = append(values, []byte(value))
		}
		return values, err
	}); err != nil {
		x.T.Fatal(err)
	}
	x.meanwhile(clients, func(i int, r *rand.Rand) {
		if s := taken[i]; s != nil {
			x.insist(r, func(n *rig.Node) error { return x.compare(s, n, i%4 > 1, last, want) })
		}
	})
}

// meanwhile runs all clients, each from a random moment on. Also at a random moment, nodes fail.
func (x *snapshotting) meanwhile(clients int, run func(i int, r *rand.Rand)) {
	x.T.Helper()
	atRandom := func(r *rand.Rand) { rig.Pause(x.T.Context(), rig.Between(r, 0, 2*time.Second)) }
	var all sync.WaitGroup
	for i := range clients {
		r := rand.New(rand.NewPCG(x.rand.Uint64(), 0))
		all.Go(func() {
			atRandom(r)
			run(i, r)
		})
	}
	leader := x.AwaitLeader()
	atRandom(x.rand)
	fault, nodes := "leader killed", []*rig.Node{leader}
	x.turn++ // four turns have all kinds of faults, with any seed
	switch x.turn % 4 {
	case 0:
		fault = "leader stopped"
		leader.Stop()
	case 1:
		fault, nodes = "node killed", []*rig.Node{x.Nodes[x.Names[x.rand.IntN(len(x.Names))]]}
	case 2:
		fault, nodes = "all killed", slices.Collect(maps.Values(x.Nodes))
	}
	for _, n := range nodes {
		n.Kill()
	}
	for _, n := range nodes {
		n.Start()
	}
	x.faults[fault]++
	all.Wait()
}

// insist tries something with one node after the other until it succeeds.
func (x *snapshotting) insist(r *rand.Rand, try func(*rig.Node) error) {
	ctx, cancel := context.WithTimeout(x.T.Context(), wait.Limit())
	defer cancel()
	err := wait.Until(ctx, rig.Paced(rig.PollPause, func() error {
		n := x.Nodes[x.Names[r.IntN(len(x.Names))]]
		err := try(n)
		if err == nil {
			return nil
		}
		x.mu.Lock()
		defer x.mu.Unlock()
		x.failed++
		return fmt.Errorf("%s: %w", n.Name, err)
	}))
	if err != nil {
		x.T.Error(err)
	}
}

// compare applies the binlog to a snapshot, and compares the result with the source's data.
func (x *snapshotting) compare(s *snapshot, n *rig.Node, byGTID bool, last int, want diary) error {
	now, twice, err := s.follow(x.T.Context(), n.Process, byGTID, last)
	if err != nil {
		return err
	}
	if !maps.Equal(now.log, want.log) || !maps.Equal(now.state, want.state) {
		x.T.Errorf("a snapshot with %d transactions at %s, %s, differs from the source: %d of %d transactions",
			len(s.log), s.at, s.executed, len(now.log), len(want.log))
	}
	if s.locked && twice > 0 {
		x.T.Errorf("%d transactions are in the snapshot and in the binlog, although writes were locked", twice)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.compared++
	if s.locked {
		x.locked++
	}
	x.read += len(now.log) - len(s.log)
	x.overlap += twice
	return nil
}
