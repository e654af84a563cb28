package endurance

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/check"
	"kingbus/internal/setup/prepare"
	"kingbus/test/kit/keytest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
)

// card is in each row of TestEncrypted.
const card = "4111-1111-MARKED-ROW"

// TestEncrypted runs the production set-up with data keys. Afterwards, no file of a node may have a row or a
// password. Only the soak runs it, because the key service is down for a minute.
func TestEncrypted(t *testing.T) {
	rig.Declare(t)
	for _, outage := range need.More(t, nil, []time.Duration{time.Minute}) {
		s := newEncryptedSite(t)
		s.rotateSecrets()
		s.failOverAndRewind()
		s.undoFromArchive()
		s.killAndSearch()
		s.startDuring(outage)
		s.killAndSearch()
	}
}

type encryptedSite struct {
	*site
	vault string   // a directory with the key of each node
	dba   []string // the flags of the administrator
	marks []string
}

func newEncryptedSite(t *testing.T) *encryptedSite {
	dir, p := rig.Dir(t), plan{periods: 1, period: time.Hour, rate: 50}
	s := &encryptedSite{site: &site{archive: t.TempDir()}, vault: t.TempDir(), marks: []string{card}}
	own := map[string][]string{}
	for _, name := range []string{"n1", "n2", "n3"} {
		key := keytest.New(t)
		own[name] = []string{"--data-key-command", "cat " + keytest.Save(t, filepath.Join(s.vault, name), key)}
		s.marks = append(s.marks, key.String())
	}
	s.Cluster = rig.NewInstalledClusterWith(t, dir, own, "--archive", "file://"+s.archive, "--reads", "--failover=auto")
	s.Source, s.replica = startServer(t, p, "db1"), startServer(t, p, "r1")
	rig.Execute(t, s.Source, "CREATE DATABASE shop; "+
		"CREATE TABLE shop.cards (id INT AUTO_INCREMENT PRIMARY KEY, number TEXT)")
	s.dba = []string{"--user", "dba", "--yes", "--password-file", rig.PasswordFile(t, dir)}
	s.Nodes["n1"].Insist("config", "set", "rejoin=rewind", "failover-limit=1000")
	defer rig.Supervise(t, s.replica)() // CLONE ends the server
	command := []string{"server", "prepare", "db1=" + s.Source.Addr(), "r1=" + s.replica.Addr(), "--confirm-gtids"}
	for _, name := range []string{"n1", "n2"} { // the second run gets the passwords from the cluster
		s.Nodes[name].Insist(append(command, s.dba...)...)
	}
	s.markPasswords()
	return s
}

const insertCard = "INSERT INTO shop.cards (number) VALUES ('" + card + "');"

// markPasswords adds the present passwords of the managing and the reading account to the marks.
func (s *encryptedSite) markPasswords() {
	n := s.Nodes["n1"]
	all, err := api.OpReadPasswords.Call(s.T.Context(), n.API(), api.None{})
	s.must(err)
	secret, err := os.ReadFile(n.KeyFile("peer-secret"))
	s.must(err)
	for _, user := range []string{"kingbus_admin", "kingbus_reads"} {
		password := all.Rotated[user].Current
		if password == "" || password == prepare.NewPassword(strings.TrimSpace(string(secret))) {
			s.T.Fatalf("%s has no random password", user)
		}
		s.marks = append(s.marks, password)
	}
}

// rotateSecrets changes the passwords, and gives all nodes a second key while a client commits.
func (s *encryptedSite) rotateSecrets() {
	for _, name := range s.Names {
		file := filepath.Join(s.vault, name)
		keytest.Save(s.T, file, keytest.Load(s.T, file)[0], keytest.New(s.T))
	}
	s.Nodes["n3"].Insist(append([]string{"server", "rotate-password"}, s.dba...)...)
	s.markPasswords()
	s.Nodes["n1"].Await("the new keys", func(st api.Status) bool {
		rig.Execute(s.T, s.Source, insertCard)
		keys := 0
		for _, e := range st.Encryption {
			keys += len(e.Keys)
		}
		return keys == 2*len(s.Names)
	})
	for _, name := range s.Names {
		file := filepath.Join(s.vault, name)
		keytest.Save(s.T, file, keytest.Load(s.T, file)[1])
	}
}

// failOverAndRewind kills the source before it syncs a transaction, until a rewind has saved one.
func (s *encryptedSite) failOverAndRewind() {
	const goals = "--goal=no-loss,failover"
	s.awaitGoals(goals)
	for round := 0; s.awaitStatus().Rewinds == nil; round++ {
		if round == 5 {
			s.T.Fatal("no kill has needed a rewind")
		}
		lost := s.Source
		rig.Execute(s.T, lost, "SET GLOBAL binlog_group_commit_sync_delay = 1000000")
		var client sync.WaitGroup
		client.Go(func() { _ = lost.Exec(s.T.Context(), strings.Repeat(insertCard, 100)) }) // the kill ends it
		rig.Execute(s.T, lost, "DO SLEEP(1.5)")
		lost.Kill()
		client.Wait()
		s.Source, s.replica = s.replica, lost
		s.AwaitOnLeader("the failover to "+s.Source.Name, s.followsSource)
		rig.Restart(s.T, lost)
		s.awaitGoals(goals)
	}
	s.printsCard("server", "rewinds", "1", "--out", "-")
}

func (s *encryptedSite) awaitStatus() api.Status {
	return s.Nodes["n1"].Await("its status", func(st api.Status) bool { return st.Ready })
}

func (s *encryptedSite) printsCard(command ...string) {
	if out := s.Nodes["n1"].Insist(command...); !strings.Contains(out, card) {
		s.T.Fatalf("%q prints no row: %.2000q", command, out)
	}
}

// undoFromArchive searches and undoes a mistake that only the archive has.
func (s *encryptedSite) undoFromArchive() {
	rig.Execute(s.T, s.Source, "DELETE FROM shop.cards; FLUSH BINARY LOGS; "+insertCard)
	s.AwaitExecuted(rig.ExecutedOf(s.T, s.Source))
	s.Nodes["n1"].Insist("binlog", "purge", "--to", s.awaitStatus().Stream.End.File)
	s.printsCard("binlog", "search", "--table", "shop.cards", "--kind", "delete", "--rows", "1")
	script := filepath.Join(s.Dir, "undo.sql")
	s.Nodes["n1"].Insist("undo", "--table=shop.cards", "--since=1h", "--kind=delete", "--out", script)
	if keytest.Grep(s.T, script, "`cards`") == nil {
		s.T.Fatal("the script does not change the table")
	}
}

// killAndSearch searches the data, the settings and the log of each node, and the archive.
func (s *encryptedSite) killAndSearch() {
	places := []string{s.archive}
	for _, n := range s.Nodes {
		n.Kill()
		places = append(places, n.Dir, filepath.Dir(n.Config), n.Log)
	}
	for _, place := range places {
		for _, mark := range s.marks {
			if found := keytest.Grep(s.T, place, mark); found != nil {
				s.T.Errorf("%q is in %q", mark, found)
			}
		}
	}
}

// startDuring starts all nodes at the beginning of an outage of the key service.
func (s *encryptedSite) startDuring(outage time.Duration) {
	s.must(os.Rename(s.vault, s.vault+".down"))
	var starts sync.WaitGroup
	defer starts.Wait()
	for _, n := range s.Nodes {
		starts.Go(n.Start)
	}
	sleepUntil(s.T, time.Now().Add(outage)) // it fails if a node ends
	s.must(os.Rename(s.vault+".down", s.vault))
	starts.Wait()
	for _, n := range s.Nodes {
		if keytest.Grep(s.T, n.Log, "waiting for the key") == nil {
			s.T.Errorf("%s has not said why it waits", n.Name)
		}
	}
	rig.Execute(s.T, s.Source, insertCard)
	rig.AwaitCaughtUp(s.T, s.replica, s.Source)
	s.awaitGoals("--goal=no-loss,failover")
	s.Nodes["n2"].Insist("verify")
	s.Nodes["n1"].Await("three nodes without plain text", func(st api.Status) bool {
		return len(st.Encryption) == 3 && !slices.ContainsFunc(st.Encryption, func(e check.Encryption) bool {
			return e.PlainBytes > 0 || e.DerivedPassword || e.PasswordFiles != nil || e.Error != ""
		}) && st.Reads.Error == "" && len(st.Reads.Readable) > 0
	})
}
