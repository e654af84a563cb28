package endurance

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/recovery/backup/restorer"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

func (s *site) backupPassword() string { return filepath.Join(s.Dir, "backup.pw") }

// onBackupMachine runs a command that has only the archive and its key, and returns its JSON.
func (s *site) onBackupMachine(args ...string) []byte {
	s.T.Helper()
	ctx, cancel := context.WithTimeout(s.T.Context(), 3*wait.Limit()+s.plan.period)
	defer cancel()
	log := s.openLog("backups")
	defer log.Close()
	fmt.Fprintln(log, time.Now().UTC().Format(rig.Clock), args)
	var text strings.Builder
	cmd := rig.Command(ctx, s.T, append(args, "--json", "--mysqld", s.mysqld, "--archive", "file://"+s.archive,
		"--archive-identity-file", s.Nodes["n1"].KeyFile("archive.key"))...)
	cmd.Env, cmd.Stderr = append(cmd.Env, "TMPDIR="+s.work), io.MultiWriter(&text, log)
	out, err := cmd.Output()
	if err != nil {
		s.T.Fatalf("kingbus %s: %v\n%s%s", strings.Join(args, " "), err, &text, out)
	}
	return out
}

// createBackup makes a backup that is later than all commits so far.
func (s *site) createBackup() {
	rig.AwaitAtLeast(s.T, s.replica, rig.ExecutedOf(s.T, s.Source))
	s.onBackupMachine("backup", "create", "--from", s.servers[1].Addr()+","+s.servers[0].Addr(),
		"--password-file", s.backupPassword(), "--work-dir", s.work)
}

// testBackup replays the binlog between the last two backups, which has a failover.
func (s *site) testBackup() {
	var got restorer.Tested
	s.must(json.Unmarshal(s.onBackupMachine("backup", "test", "--work-dir", s.work), &got))
	if got.Alone != "" || got.Replayed == 0 || got.Tables < len(tables) || got.Equal != got.Tables {
		s.T.Fatalf("the test has not compared two backups: %+v", got)
	}
	if s.plan.compressed() {
		holds, err := filepath.Glob(filepath.Join(s.archive, "backups", "*", "hold-*"))
		s.must(err)
		for _, hold := range holds {
			s.must(os.RemoveAll(hold))
		}
	}
}

// restore returns a server with all that the archive has. The clients must have stopped.
func (s *site) restore() *mysqltest.Instance {
	all := rig.ExecutedOf(s.T, s.Source)
	s.AwaitOnLeader("all transactions in the archive", func(st api.Status) bool {
		return st.Stream.Executed.ContainsSet(all) && st.Archive != nil && st.Archive.BehindBytes == 0
	})
	data := filepath.Join(s.work, "restored")
	s.onBackupMachine("restore", "--to", "latest", "--into", data)
	return mysqltest.Start(s.T, mysqltest.Options{
		Name: "restored", Flavour: mysqltest.Flavour(*flavour), Own: true,
		Copy: &mysqltest.Instance{DataDir: data, ServerID: 1 << 30},
	})
}
