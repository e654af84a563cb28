package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// sharedMachine has a node and a server. Its own name is 127.0.1.1, and the server listens only there.
type sharedMachine struct {
	*rig.Node
	client  *rig.Host
	archive string
}

// TestLoopback: remote clients are no local ones in a new cluster. An upgraded cluster changes only by a command.
func TestLoopback(t *testing.T) {
	rig.Declare(t)
	need.Root(t)
	t.Parallel()
	hosts, dir := rig.NewHosts(t, "db1", "app"), rig.Dir(t)
	host := hosts.All["db1"]
	hosts.NameLoopback(host)
	db := rig.StartSource(t, dir, mysqltest.Options{
		Name:    "db1",
		Flavour: mysqltest.MariaDB118,
		Own:     true,
		Through: host.Through(),
		Host:    "127.0.1.1",
		Dial:    host.Dial,
	})
	rig.Execute(t, db, "CREATE USER web@'127.0.0.1', web@'198.18.%'")
	const local, remote = "web@127.0.0.1", "web@198.18.%"
	start := func(name string, format uint16) sharedMachine {
		m := sharedMachine{&rig.Node{}, hosts.All["app"], "file://" + t.TempDir()}
		m.Process = rig.NewProcess(t, dir, name, db, "--source", fmt.Sprintf("mysql://repl@db1:%d", db.Port),
			"--primary-listen", "0.0.0.0:6446", "--archive", m.archive, "--archive-lag", "1s")
		m.Host = host
		if format != formats.Newest {
			m.BeginOld(format)
		}
		m.Start()
		m.Await("the link", func(s api.Status) bool { return s.Source.Connected && s.Stream.End.File != "" })
		rig.Execute(t, db, "FLUSH BINARY LOGS")
		return m
	}
	m := start("new", formats.Newest)
	m.logIn(remote)
	m.recoverFromArchive()
	m.logIn(remote)
	m.Stop()

	// A cluster that has begun before data format 9 lacks the setting.
	m = start("old", 8)
	m.logIn(local)
	m.recoverFromArchive()
	open := m.logIn(local)
	m.Await(
		"the finding",
		func(s api.Status) bool { return len(s.VoterFindings) > 0 && s.Cluster.Format == formats.Newest },
	)
	wait.For(t, "the warning", rig.Paced(rig.CommandPause, func() error {
		out, _ := m.Run("check") // one node does not reach all goals
		return wait.That(strings.Contains(out, "[clients_as_localhost]"), "%s", out)
	}))
	rig.Wants(t, m.Insist("status"), "SECURITY", "kingbus config set loopback-clients=avoid")
	m.Insist("config", "set", "loopback-clients=avoid")
	wait.For(t, "the end of the local session", func() error {
		_, err := open.Query(t.Context(), "SELECT 1")
		return wait.That(err != nil, "it works")
	})
	m.logIn(remote)
	m.Await("no finding", func(s api.Status) bool { return len(s.VoterFindings) == 0 })
	m.Insist("config", "reset", "loopback-clients")
	m.Stop()
	m.recover()
	m.logIn(remote)
}

// logIn connects through the port from another machine. The first session must have an account.
func (m sharedMachine) logIn(account string) (c *wire.Client) {
	m.T.Helper()
	var got string
	wait.For(m.T, "a session", func() (err error) {
		c, err = wire.Dial(m.T.Context(), wire.ClientConfig{
			Address: m.Host.Address + ":6446", User: "web", Dial: m.client.Dial, TLSMode: wire.TLSDisabled,
		})
		if err != nil {
			return err
		}
		m.T.Cleanup(func() { _ = c.Close() })
		rows, err := instance.Rows(m.T.Context(), c, "SELECT CURRENT_USER() AS account")
		if err == nil {
			got = rows[0]["account"]
		}
		return err
	})
	if got != account {
		m.T.Fatalf("the client is %s, want %s", got, account)
	}
	return c
}

// recoverFromArchive loses the node. The archive is not encrypted, so it has no variables.
func (m sharedMachine) recoverFromArchive() {
	m.T.Helper()
	wait.For(m.T, "the archive", func() error {
		dir := strings.TrimPrefix(m.archive, "file://")
		states, _ := filepath.Glob(dir + "/state/*.json")
		files, _ := filepath.Glob(dir + "/binlog/*.json")
		return wait.That(len(states) > 0 && len(files) > 0, "it has %v and %v", states, files)
	})
	m.Stop()
	if err := os.RemoveAll(m.Dir); err != nil {
		m.T.Fatal(err)
	}
	m.recover("--from-archive", m.archive, "--take-over-archive")
}

func (m sharedMachine) recover(flags ...string) {
	m.T.Helper()
	args := append([]string{"recover", "--data-dir", m.Dir, "--yes-i-know-that-data-can-be-lost"}, flags...)
	if out, err := rig.Command(m.T.Context(), m.T, args...).CombinedOutput(); err != nil {
		m.T.Fatalf("%v: %s", err, out)
	}
	m.Start()
}
