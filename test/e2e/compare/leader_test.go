package compare

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/health"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// leaderCompares gives the cluster the password for backups. No command compares here.
func leaderCompares(t *testing.T, s *site) {
	s.ask(t, "config", "reset", "compare-suspects")
	rig.Wants(t, s.prepare(t), storesPassword)
	if out := s.prepare(t); strings.Contains(out, storesPassword) {
		t.Errorf("the second run has the step again:\n%s", out)
	}
	file := filepath.Join(s.dir, "backup.pw")
	s.ask(t, "server", "rotate-password", "--account", health.BackupUser, "--backup-password-file", file, "--yes",
		"--user=dba", "--password-file", s.password)

	// The rows fit into one page. MySQL numbers those of several pages in parallel, and so differently on each server.
	s.write(t, "CREATE TABLE d.equal (v INT); CREATE TABLE d.wrong (v INT); "+
		"INSERT INTO d.equal SELECT n FROM "+numbers(100)+"; INSERT INTO d.wrong SELECT * FROM d.equal; "+
		"CREATE TABLE d.old (v INT) ENGINE = MyISAM; INSERT INTO d.old VALUES (1)")
	s.plant(t, "UPDATE d.wrong SET v = -v")
	const loaded = "CREATE TABLE d.loaded (id INT PRIMARY KEY)"
	s.plant(t, loaded)
	rig.Execute(t, s.source, "SET sql_log_bin = 0; "+loaded+"; INSERT INTO d.loaded VALUES (1)")

	rig.Execute(t, s.replica, "STOP REPLICA SQL_THREAD")
	rig.Execute(t, s.source, "ALTER TABLE d.equal ADD id SERIAL; ALTER TABLE d.old ADD id SERIAL; "+
		"ALTER TABLE d.wrong ADD id SERIAL")
	s.node.Await("the progress", func(st api.Status) bool {
		return len(st.Comparing) == 1 && st.Comparing[0].String() == "r1: waiting until it replicates"
	})
	rig.Execute(t, s.replica, "START REPLICA SQL_THREAD")
	s.awaitText(t, health.RowsDiffer, "in d.loaded, d.wrong. Either")

	// Only the table whose writers would wait stays suspect, and the accepted difference does not return.
	s.ask(t, "finding", "accept", health.RowsDiffer, "r1")
	s.awaitText(t, health.SuspectTables, "wrong rows in d.old, because", "the leader leaves d.old to the timer")
	s.write(t, "DROP TABLE d.old")
	s.stored(t, health.SuspectTables, false)
	s.stored(t, health.RowsDiffer, false)

	secret, err := os.ReadFile(file)
	must(t, err)
	for _, command := range []string{"status --json", "events --json", "config show", "server list --json"} {
		if out, _ := s.node.Run(strings.Fields(command)...); strings.Contains(out, strings.TrimSpace(string(secret))) {
			t.Errorf("`kingbus %s` shows the password", command)
		}
	}
	s.ask(t, "config", "set", "compare-suspects=timer")
	wait.For(t, "the removal of the password", func() error {
		all, err := api.OpReadPasswords.Call(t.Context(), s.node.API(), api.None{})
		return wait.That(err == nil && all.Rotated[health.BackupUser].Current == "", "the cluster has it: %v", err)
	})
}

// awaitText waits until the first finding about r1 with a code has some texts.
func (s *site) awaitText(t *testing.T, id string, texts ...string) {
	t.Helper()
	wait.For(t, "the finding "+id, rig.Paced(rig.CommandPause, func() error {
		got := s.stored(t, id, true)
		for _, text := range texts {
			if !strings.Contains(got, text) {
				return wait.That(false, "it lacks %q: %s", text, got)
			}
		}
		return nil
	}))
}
