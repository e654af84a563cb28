package upgrade

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/formats"
	"kingbus/internal/base/keys"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestMixedCluster sends all Changes to the only upgraded node of a cluster of the previous release. The node
// refuses those that the older nodes could not read or carry out. After each command, the older
// nodes still work. At the end, an older leader fails over.
func TestMixedCluster(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	m := newMixed(t)
	for _, change := range Changes() {
		m.send(change)
		m.checkOldNodes(change.Command)
	}
	old := m.oldLeader()
	old.Insist("binlog", "purge", "--before", "168h") // the command is always the new one
	old.Insist("binlog", "find", "--time", "0s")
	rig.Execute(t, m.db2, "INSERT INTO d.t VALUES (1)")
	m.AwaitExecuted(rig.ExecutedOf(t, m.db2))
}

// mixed is a cluster in which n1 and n2 run the previous release. It begins with the source db1.
type mixed struct {
	*rig.Cluster
	upgraded *rig.Node
	db1, db2 *mysqltest.Instance
	values   map[string]string // for $NAME in a command
}

func newMixed(t *testing.T) *mixed {
	release, dir := rig.BuildRelease(t, previous), rig.Dir(t)
	db1 := rig.StartSource(t, dir, mysqltest.Options{Name: "db1", Persist: true})
	db2 := rig.StartSource(t, dir, mysqltest.Options{Name: "db2", Persist: true})
	rig.CreateManager(t, db1)
	rig.CreateManager(t, db2)
	restorer := mysqltest.User{Name: "restorer", Password: rig.Password, Grants: "ALL"}
	for _, db := range []*mysqltest.Instance{db1, db2} {
		if err := db.CreateUser(t.Context(), restorer); err != nil {
			t.Fatal(err)
		}
	}
	c := rig.NewClusterOf(t, release, dir, db1, 3)
	m := &mixed{Cluster: c, upgraded: c.Nodes["n3"], db1: db1, db2: db2}
	m.upgraded.Stop()
	m.upgraded.Release = ""
	m.upgraded.Start()
	c.AwaitReady("n3 was upgraded")
	rig.Execute(t, db1, "CREATE DATABASE d; FLUSH BINARY LOGS; CREATE TABLE d.t (a INT)")
	c.AwaitExecuted(rig.ExecutedOf(t, db1))

	hash := filepath.Join(dir, "hash")
	if err := os.WriteFile(hash, []byte("*"+strings.Repeat("A", 40)), 0o600); err != nil {
		t.Fatal(err)
	}
	_, port, err := net.SplitHostPort(db1.Addr())
	if err != nil {
		t.Fatal(err)
	}
	file, _, _ := strings.Cut(rig.EndOf(t, db1), ":")
	key := func(name string) string { return filepath.Join(m.upgraded.Dir, "keys", name) }
	m.values = map[string]string{
		"PASSWORD": rig.PasswordFile(t, dir), "HASH": hash, "FINGERPRINT": "sha256:" + strings.Repeat("a", 64),
		"CA": key(keys.CAFile), "CERT": key(keys.CertFile), "KEY": key(keys.KeyFile),
		"DB1": db1.Addr(), "DB1_CA": filepath.Join(db1.DataDir, "ca.pem"), "PORT": port,
		"DB2": db2.Addr(), "DB2_CA": filepath.Join(db2.DataDir, "ca.pem"),
		"FILE": file, "GTID": db1.UUID + ":2", // CREATE TABLE
		"N4": "127.0.0.1:" + strconv.Itoa(rig.FreePort(t)),
	}
	return m
}

// send runs a command, and checks that it works or is refused, as the cluster's format requires.
func (m *mixed) send(c Change) {
	args := strings.Fields(c.Command)
	for i := range args {
		args[i] = os.Expand(args[i], func(name string) string { return m.values[name] })
	}
	want := c.Unfit
	if formats.Oldest < c.Needs {
		want = cmp.Or(c.Refusal, "finish the upgrade")
	}
	if want == "" {
		m.prepare(c.Prepare)
		m.upgraded.Insist(args...)
		return
	}
	if out, err := m.upgraded.Run(args...); err == nil || !strings.Contains(out, want) {
		m.T.Errorf("%s must fail with %q: %v\n%s", c.Command, want, err, out)
	}
}

// prepare does what Change.Prepare names.
func (m *mixed) prepare(what string) {
	t := m.T
	switch what {
	case "":
	case "start n4":
		n4 := rig.NewProcess(t, m.Dir, "n4", m.db1, "--node-name", "n4", "--peer-listen", m.values["N4"], "--join")
		n4.Start()
		n4.Await("it waits to be added", func(s api.Status) bool { return s.Cluster.Role == api.RoleWaiting })
		n4.ExpectEnd() // a removed node ends by itself
	case "catch up":
		m.catchUp()
	case "restart db2":
		if err := m.db2.Restart(t.Context()); err != nil {
			t.Fatal(err)
		}
	case "promote db1":
		m.catchUp()
		rig.Execute(t, m.db2, "SET GLOBAL super_read_only = ON")
		rig.Execute(t, m.db1, "STOP REPLICA; RESET REPLICA ALL; SET GLOBAL read_only = OFF")
	case "kill db1":
		m.catchUp()
		m.oldLeader()
		m.db1.Kill()
	default:
		t.Fatalf("unknown preparation %q", what)
	}
}

// oldLeader makes n1 the leader, and returns it when it follows the source. On a busy machine, an
// election may have undone an earlier transfer.
func (m *mixed) oldLeader() *rig.Node {
	m.upgraded.Insist("node", "transfer", "n1")
	old := m.Nodes["n1"]
	old.Await("n1 leads", func(s api.Status) bool { return s.Node.Leader && s.Source.Connected })
	return old
}

// catchUp commits a transaction at the source, and waits until all nodes and servers have it.
func (m *mixed) catchUp() {
	source := m.AwaitSource([]*mysqltest.Instance{m.db1, m.db2})
	rig.Execute(m.T, source, "INSERT INTO d.t VALUES (0)")
	m.AwaitExecuted(rig.ExecutedOf(m.T, source))
	rig.AwaitCaughtUp(m.T, m.db1, source)
	rig.AwaitCaughtUp(m.T, m.db2, source)
}

// checkOldNodes waits until the older nodes have applied the last change. They must be ready, and
// read the settings as the upgraded node does.
func (m *mixed) checkOldNodes(command string) {
	now := m.upgraded.Await("its status", func(api.Status) bool { return true })
	if now.Cluster.Format != formats.Oldest {
		m.T.Fatalf("after %s, the cluster writes format %d", command, now.Cluster.Format)
	}
	for _, old := range []*rig.Node{m.Nodes["n1"], m.Nodes["n2"]} {
		old.Await("ready after "+command, func(s api.Status) bool {
			return s.Ready && s.Node.Applied >= now.Node.Applied
		})
		wait.For(m.T, "the settings of "+old.Name+" after "+command, rig.Paced(rig.PollPause, func() error {
			want, err := m.viewOf(m.upgraded)
			if err != nil {
				return err
			}
			got, err := m.viewOf(old)
			return cmp.Or(err, wait.That(reflect.DeepEqual(got, want), "got %+v, want %+v", got, want))
		}))
		log, err := os.ReadFile(old.Log)
		if err != nil || bytes.Contains(log, []byte("unknown field")) {
			m.T.Fatalf("after %s, the log of %s reports an unknown field (%v)", command, old.Name, err)
		}
	}
}

// view is what a node reads in the settings of the cluster.
type view struct {
	Source struct {
		Said struct {
			Host, User string
			Port       int
		}
		Stopped bool
	}
	Users []struct {
		User, Host, Plugin string
		Locked             bool
	}
	Slots  []struct{ Name, User string }
	Switch struct{ ID, To, Step string }
}

func (m *mixed) viewOf(n *rig.Node) (v view, err error) {
	err = errors.Join(readInto(n, api.OpGetSource, &v.Source), readInto(n, api.OpListUsers, &v.Users))
	if err != nil {
		return v, err
	}
	if err = readInto(n, api.OpGetSwitchover, &v.Switch); api.HasCode(err, api.CodeNotFound) { // none yet
		err = nil
	}
	return v, errors.Join(err, readInto(n, api.OpListSlots, &v.Slots))
}

// readInto decodes the part of a response that a view compares.
func readInto[R any](n *rig.Node, op api.Read[R], part any) error {
	_, text, err := op.Text(n.T.Context(), n.API(), nil)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, part)
}
