package replication

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/seed"
	"kingbus/test/kit/wait"
	"kingbus/test/kit/wiretest"
)

var markedHistories = flag.Int("marked-histories", 0, "histories of TestMarks for each server, with faults")

const (
	partialUser = "partial"
	often       = 0.02 // seconds between heartbeats, so that they follow many kinds of events
)

// marks is a cluster with a replica whose account has table grants.
type marks struct {
	*rig.Cluster
	work           markedWork
	replica, spare *mysqltest.Instance // the spare replaces the source
	checked        string              // GTIDs of the histories so far

	hidden, sent, whole int // marks in whole dumps, and bytes
}

// TestMarks: after each history of random work, a replica with table grants has the source's GTIDs and granted
// tables, and a dump has no mark. The long form adds three nodes, reconnects, kills, events above 16 MB, a
// failover, pt-online-schema-change and pt-table-checksum.
func TestMarks(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	flavours := []mysqltest.Flavour{mysqltest.MySQL97, mysqltest.MariaDB118}
	histories := max(*markedHistories, need.More(t, 0, 50))
	long := histories > 0
	if long {
		flavours = append(flavours, mysqltest.MySQL84)
	} else {
		histories = 5 // enough for each kind of work
	}
	for _, flavour := range flavours {
		t.Run(string(flavour), func(t *testing.T) {
			x := startMarks(t, flavour, long)
			for i := range histories {
				for step := range 4 {
					work := x.work.session()
					rig.Execute(t, x.Source, work)
					if long && !x.work.mariaDB && strings.Contains(work, "XA START") {
						x.check() // with any source, MySQL stops with error 1399 after a reconnect inside XA
					}
					if long && step == 2 {
						x.disturb(i, i == histories/2)
					}
				}
				x.check()
			}
			x.checkSlot()
			x.checkFindings(long)
			if x.hidden == 0 {
				t.Error("the test finds no mark in the whole binlog")
			}
			t.Logf("%d histories: none of %d marks, in %d of %d bytes", histories, x.hidden, x.sent, x.whole)
		})
	}
}

func startMarks(t *testing.T, flavour mysqltest.Flavour, long bool) *marks {
	dir, size, workers, threads := rig.Dir(t), 1, "1", "0"
	if long {
		size, workers, threads = 3, "2", "2"
	}
	options := func(name string) mysqltest.Options {
		args := []string{"--max-allowed-packet=64M", "--replica-parallel-workers=" + workers}
		if flavour.MariaDB() {
			args = append(args[:1], "--slave-parallel-threads="+threads, "--log-slave-updates",
				"--log-bin-compress-min-len=10")
		}
		return mysqltest.Options{Name: name, Flavour: flavour, Args: args, Own: true}
	}
	x := &marks{Cluster: rig.NewCluster(t, dir, rig.StartSource(t, dir, options("db1")), size)}
	x.work = markedWork{Rand: seed.Rand(t), mariaDB: flavour.MariaDB(), tags: x.Source.Server.HasTags()}
	leader, secret := x.AwaitLeader(), rig.PasswordFile(t, dir)
	leader.Insist("user", "add", partialUser, "--tables", markedGrants, "--native="+fmt.Sprint(x.work.mariaDB),
		"--require-tls=false", "--password-file", secret)
	leader.Insist("config", "set", markedListed)
	rig.Execute(t, x.Source, markedSchema)
	x.awaitNodes()
	leader.Insist("slot", "create", partialUser, "--user", partialUser)
	x.replica = mysqltest.Start(t, options("partial"))
	x.follow(x.replica, partialUser, often)
	if !long {
		return x
	}
	x.spare = rig.StartSource(t, dir, options("db2"))
	x.follow(x.spare, "replica", 10)
	for _, inst := range []*mysqltest.Instance{x.Source, x.spare} {
		manager := mysqltest.User{Name: "manager", Password: rig.Password, Grants: instance.ManageGrants}
		if x.work.mariaDB {
			manager.Grants = instance.MariaManageGrants
		}
		x.must(inst.CreateUser(t.Context(), manager))
		leader.Insist("server", "add", inst.Name, inst.Addr(), "--user=manager", "--password-file", secret)
	}
	return x
}

func (x *marks) must(err error) {
	x.T.Helper()
	if err != nil {
		x.T.Fatal(err)
	}
}

func (x *marks) anyNode() *rig.Node { return x.Nodes[x.work.oneOf(x.Names...)] }

// follow connects a replica to any node. heartbeat is in seconds.
func (x *marks) follow(rep *mysqltest.Instance, user string, heartbeat float64) {
	change := "STOP REPLICA IO_THREAD; CHANGE REPLICATION SOURCE TO SOURCE_HOST='127.0.0.1', SOURCE_PORT=%d, " +
		"SOURCE_USER='%s', SOURCE_PASSWORD='%s', GET_SOURCE_PUBLIC_KEY=1, SOURCE_CONNECT_RETRY=1, " +
		"SOURCE_RETRY_COUNT=1000, SOURCE_HEARTBEAT_PERIOD=%g"
	if x.work.mariaDB {
		change = "STOP SLAVE; CHANGE MASTER TO MASTER_HOST='127.0.0.1', MASTER_PORT=%d, MASTER_USER='%s', " +
			"MASTER_PASSWORD='%s', MASTER_SSL=0, MASTER_CONNECT_RETRY=1, MASTER_HEARTBEAT_PERIOD=%g, " +
			"MASTER_USE_GTID=slave_pos"
	} else if x.checked == "" {
		change += ", SOURCE_AUTO_POSITION=1"
	}
	rig.Execute(x.T, rep, fmt.Sprintf(change, x.anyNode().MySQLPort, user, rig.Password, heartbeat)+"; START REPLICA")
}

// disturb does something in the middle of a history.
func (x *marks) disturb(history int, failover bool) {
	switch {
	case failover:
		x.awaitNodes() // without semi-sync, a failover keeps only what has arrived
		x.Source.Kill()
		x.anyNode().Insist("source", "failover", x.spare.Name, "--force", "--despite", "loss")
		x.Source = x.AwaitSource([]*mysqltest.Instance{x.spare})
		rig.AwaitValue(x.T, x.Source, "SELECT @@GLOBAL.read_only", "0")
	case history == 0:
		kit, err := mysqltest.FindToolkit(x.T.Context(), nil)
		x.must(err)
		rig.Execute(x.T, x.Source, "REPLACE app.orders VALUES (20, 'copied')")
		out, err := kit.Command(x.T.Context(), "pt-online-schema-change", "--execute", "--alter=ENGINE=InnoDB",
			"--recursion-method=none", "--no-version-check",
			"D=app,t=orders,u=root,S="+x.Source.Socket).CombinedOutput()
		x.must(wait.That(err == nil, "%v: %s", err, out))
		out, err = kit.Command(
			x.T.Context(),
			"pt-table-checksum",
			"--databases=shop,"+mark,
			"--chunk-size=3",
			"--chunk-size-limit=0",
			"--no-check-plan",
			"--recursion-method=none",
			"--no-version-check",
			"--no-check-binlog-format",
			"u=root,S="+x.Source.Socket,
		).CombinedOutput()
		x.must(wait.That(err == nil, "%v: %s", err, out))
	case history%50 == 10:
		rig.Execute(x.T, x.replica, "STOP REPLICA IO_THREAD")
		rig.Execute(x.T, x.Source, x.work.settings()+markedHuge)
		x.awaitNodes()
		x.follow(x.replica, partialUser, 0.001)
		x.check()
		rig.Execute(x.T, x.Source, withoutHuge)
	case history%50 == 20:
		n := x.anyNode()
		n.Kill()
		n.Start()
		x.AwaitReady("after a kill")
	case history%3 == 0:
		x.follow(x.replica, partialUser, often)
	}
}

// awaitNodes waits until all nodes have the source's GTIDs, and returns those.
func (x *marks) awaitNodes() string {
	text, err := x.Source.GTIDExecuted(x.T.Context())
	x.must(err)
	all, err := gtid.ParseAnySet(text)
	x.must(err)
	for _, n := range x.Nodes {
		n.Await("the source's GTIDs", func(s api.Status) bool { return s.Stream.Executed.ContainsSet(all) })
	}
	return text
}

// check compares the replica with the source, and looks for marks in the binlog since the last check.
func (x *marks) check() {
	ctx, want := x.T.Context(), x.awaitNodes()
	wait.For(x.T, "the replica to have the source's GTIDs", func() error {
		got, err := x.replica.GTIDExecuted(ctx)
		if err != nil || got == want {
			return err
		}
		st, _ := x.replica.QueryRow(ctx, "SHOW REPLICA STATUS")
		err = fmt.Errorf("it has %s, want %s: %s %s", got, want, st["Last_IO_Error"], st["Last_SQL_Error"])
		if st["Last_SQL_Error"] != "" || st["Replica_IO_Running"]+st["Slave_IO_Running"] == "No" {
			return wait.Abort(err)
		}
		return err
	})
	tables, err := x.Source.Query(ctx, "CHECKSUM TABLE "+markedTables+"; SELECT 0")
	x.must(err)
	wait.For(x.T, "the granted tables, and no hidden row", func() error {
		got, err := x.replica.Query(ctx, "CHECKSUM TABLE "+markedTables+"; SELECT COUNT(*) FROM app.users")
		return wait.That(reflect.DeepEqual(got, tables), "at %s: got %v, want %v: %v", want, got, tables, err)
	})

	x.dump(partialUser, func(ev []byte) {
		x.sent += len(ev)
		if marksIn(ev) > 0 || binlog.EventType(ev[4]) == binlog.TypeTransactionPayload || !binlog.VerifyChecksum(ev) {
			x.T.Fatalf("after %s, the account gets %.500q", x.checked, ev)
		}
	})
	x.dump("replica", func(ev []byte) { x.whole, x.hidden = x.whole+len(ev), x.hidden+marksIn(ev) })
	x.checked = want
}

// checkSlot expects that the replica still has its slot.
func (x *marks) checkSlot() {
	wait.For(x.T, "the replica at its slot", func() error {
		slots, err := api.OpListSlots.Call(x.T.Context(), x.anyNode().API())
		return wait.That(len(slots) == 1 && slots[0].State() == "connected", "got %+v, %v", slots, err)
	})
}

// marksIn counts the marks in an event, and in what MariaDB has compressed in it.
func marksIn(ev []byte) int {
	n := bytes.Count(ev, []byte(mark))
	for i := 0; binlog.EventType(ev[4]) >= binlog.TypeMariaQueryCompressed && i < min(len(ev), 500); i++ {
		if !bytes.HasPrefix(ev[i:], []byte("\x78\x9c")) {
			continue
		}
		if z, err := zlib.NewReader(bytes.NewReader(ev[i:])); err == nil {
			plain, _ := io.ReadAll(z)
			n += bytes.Count(plain, []byte(mark))
		}
	}
	return n
}

// dump reads the events since the last check from any node.
func (x *marks) dump(user string, each func(ev []byte)) {
	const nonBlock, annotate = 1, 2
	le, set := binary.LittleEndian, "SET @master_binlog_checksum = 'CRC32'"
	request := []byte{wire.ComBinlogDump, binlog.MagicSize, 0, 0, 0, nonBlock | annotate, 0, 0, 0, 0, 0}
	if x.work.mariaDB {
		set += ", @mariadb_slave_capability = 4, @slave_connect_state = '" + x.checked + "'"
	} else {
		have, err := gtid.ParseSet(x.checked)
		x.must(err)
		encoded := have.AppendBinary(nil)
		request = le.AppendUint64(le.AppendUint64([]byte{wire.ComBinlogDumpGTID, nonBlock, 0}, 0), binlog.MagicSize)
		request = append(le.AppendUint32(request, uint32(len(encoded))), encoded...)
	}
	c, err := x.anyNode().LoginAs(x.T.Context(), user, rig.Password)
	x.must(err)
	defer c.Close()
	_, err = c.Exec(x.T.Context(), set)
	x.must(err)
	x.must(c.Command(request))
	for {
		p, err := c.Conn().ReadPacket(64 << 20)
		x.must(err)
		switch {
		case wire.IsEOF(p):
			return
		case wiretest.IsError(p):
			x.T.Fatal(wire.ParseError(p))
		}
		each(p[1:])
	}
}
