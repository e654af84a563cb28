package compare

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	rows "kingbus/internal/mysql/compare"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

var (
	flavours       = flag.String("flavours", "mysql-9.7,mariadb-11.8", "flavours with commas between them")
	replicaFlavour = flag.String("replica-flavour", "", "a newer flavour for the replica")
	runs           = flag.Int("runs", 1, "comparisons of equal servers under load, for each flavour")
	lag            = flag.Duration("lag", 100*time.Millisecond,
		"the longest time for which the applier stalls under load")
)

func TestMain(m *testing.M) { rig.Main(m) }

// TestCompare runs its cases one after the other at one site. Each has its own database.
func TestCompare(t *testing.T) {
	rig.Declare(t)
	need.EachVersion(t)
	need.Program(t, "sysbench")
	for name := range strings.SplitSeq(*flavours, ",") {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, mysqltest.Flavour(name))
			for _, c := range []struct {
				name string
				run  func(*testing.T, *site)
			}{
				{"load", underLoad}, {"shapes", shapes}, {"output", output}, {"accounts", accounts},
				{"doubts", doubts}, {"replace", replaceParent}, {"ahead", replicaAhead}, {"stops", stops},
				{"cascade", cascadedHistory}, {"swap", swappedNames}, {"unfound", unfoundKey}, {"repair", repairTable},
				{"objects", missingObjects}, {"numbered", numberedRows}, {"leader", leaderCompares},
				{"migrations", migrations}, {"roles", changedRoles},
			} {
				if c.name == "migrations" && need.More(t, true, false) { // it repeats "leader" with five tools
					continue
				}
				t.Run(c.name, func(t *testing.T) {
					s.write(t, "DROP DATABASE IF EXISTS d; CREATE DATABASE d")
					c.run(t, s)
				})
			}
		})
	}
}

// site has a node, the source db1, and the replica r1.
type site struct {
	node            *rig.Process
	source, replica *mysqltest.Instance
	maria           bool
	dir, password   string
}

func newSite(t *testing.T, flavour mysqltest.Flavour) *site {
	dir := rig.Dir(t)
	s := &site{dir: dir, maria: flavour.MariaDB(), password: rig.PasswordFile(t, dir)}
	follow := "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '%s', SOURCE_PORT = %d, SOURCE_USER = 'repl', " +
		"SOURCE_PASSWORD = '%s', SOURCE_AUTO_POSITION = 1, SOURCE_SSL = 1; START REPLICA"
	args := []string{"--max-connections=200"}
	if s.maria {
		args = append(args, "--log-slave-updates", "--gtid-strict-mode", "--rpl-semi-sync-master-timeout=4294967295",
			"--rpl-semi-sync-master-wait-point=AFTER_SYNC")
		follow = "CHANGE MASTER TO MASTER_HOST = '%s', MASTER_PORT = %d, MASTER_USER = 'repl', " +
			"MASTER_PASSWORD = '%s', MASTER_USE_GTID = slave_pos; START SLAVE"
	}
	start := func(name string, more ...string) *mysqltest.Instance {
		db := rig.StartSource(t, dir, mysqltest.Options{
			Name: name, Flavour: flavour, Own: true, Persist: true, Args: append(more, args...),
			Through: obeyingModes(flavour),
		})
		rig.Execute(t, db, "SET sql_log_bin = 0; CREATE USER dba IDENTIFIED BY '"+rig.Password+"'; "+
			"GRANT ALL ON *.* TO dba WITH GRANT OPTION")
		return db
	}
	s.source = start("db1")
	flavour = cmp.Or(mysqltest.Flavour(*replicaFlavour), flavour)
	s.replica = start("r1")
	rig.Execute(t, s.replica, fmt.Sprintf(follow, s.source.Host, s.source.Port, rig.Password))
	if s.maria {
		rig.Execute(t, s.source, "SET GLOBAL rpl_semi_sync_master_enabled = ON")
	}
	s.node = rig.NewProcess(t, dir, "n1", s.source)
	s.node.Start()
	s.node.Await("it follows", func(st api.Status) bool { return st.Source.Connected })
	s.ask(t, "config", "set", "compare-suspects=timer") // most cases run the command, and need a suspicion to stay
	if out := s.prepare(t); strings.Contains(out, storesPassword) {
		t.Fatalf("the cluster has got the password:\n%s", out)
	}
	wait.For(t, "semi-sync, and a replica of the node", func() error {
		on, err := s.source.Query(t.Context(), "SHOW GLOBAL STATUS WHERE Variable_name IN "+
			"('Rpl_semi_sync_source_status', 'Rpl_semi_sync_master_status') AND Value = 'ON'")
		channel, _ := s.replica.QueryRow(t.Context(), "SHOW REPLICA STATUS")
		return wait.That(len(on) == 1 && channel["Source_Port"]+channel["Master_Port"] == fmt.Sprint(s.node.MySQLPort),
			"semi-sync: %v, %v; replica: %v", on, err, channel)
	})
	return s
}

// storesPassword is a step of `kingbus server prepare`.
const storesPassword = "store the password of kingbus_backup"

func (s *site) prepare(t *testing.T) string {
	t.Helper()
	out, err := s.node.Run("server", "prepare", "db1="+s.source.Addr(), "r1="+s.replica.Addr(), "--yes", "--user=dba",
		"--password-file", s.password, "--backup-password-file", filepath.Join(s.dir, "backup.pw"))
	if err != nil {
		t.Fatalf("server prepare: %v\n%s", err, out)
	}
	return out
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

const session = "SET NAMES utf8mb4, time_zone = '+00:00'; "

// write runs statements at the source, and waits until the replica has them.
func (s *site) write(t *testing.T, sql string) {
	t.Helper()
	rig.Execute(t, s.source, session+sql)
	position, err := s.source.GTIDExecuted(t.Context())
	must(t, err)
	function := "WAIT_FOR_EXECUTED_GTID_SET"
	if s.maria {
		function = "MASTER_GTID_WAIT"
	}
	rig.AwaitValue(t, s.replica, "SELECT "+function+"('"+position+"', 1)", "0")
}

// plant runs statements at the replica, without its binlog.
func (s *site) plant(t *testing.T, sql string) {
	t.Helper()
	if !s.maria {
		sql = "SET GLOBAL super_read_only = OFF; " + sql + "; SET GLOBAL super_read_only = ON"
	}
	rig.Execute(t, s.replica, session+"SET sql_log_bin = 0; "+sql)
}

// outcome is the end of a command.
type outcome struct {
	rows.Result
	Recorded bool
	code     int
	text     string // standard output, and then standard error
}

// command returns `kingbus server compare`. Later flags override the backup's account.
func (s *site) command(ctx context.Context, t *testing.T, args ...string) *exec.Cmd {
	return rig.Command(ctx, t, slices.Concat([]string{
		"server", "compare", "--password-file", filepath.Join(s.dir, "backup.pw"), "--max-load=100",
		fmt.Sprint("--admin-listen=127.0.0.1:", s.node.AdminPort), "--admin-token-file", s.node.TokenFile(),
	}, args)...)
}

// start starts a comparison. The returned function waits for its end.
func (s *site) start(t *testing.T, args ...string) (*exec.Cmd, func() outcome) {
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit())
	cmd := s.command(ctx, t, args...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	must(t, cmd.Start())
	return cmd, func() (o outcome) {
		defer cancel()
		_ = cmd.Wait() // the exit code says it
		o.code, o.text = cmd.ProcessState.ExitCode(), stdout.String()+stderr.String()
		if slices.Contains(args, "--json") && stdout.Len() > 0 {
			must(t, json.Unmarshal(stdout.Bytes(), &o))
		}
		return o
	}
}

// startFrozen starts a slow comparison, and freezes it after its first chunk, until it gets SIGCONT.
func (s *site) startFrozen(t *testing.T, args ...string) (*exec.Cmd, func() outcome) {
	t.Helper()
	return s.startFrozenAt(t, "SUM(CAST(CONV(", append(args, "--max-load=1")...)
}

// startFrozenAt freezes a comparison when the replica has got a statement with a text.
func (s *site) startFrozenAt(t *testing.T, statement string, args ...string) (*exec.Cmd, func() outcome) {
	t.Helper()
	log := filepath.Join(s.replica.Dir, "general.log")
	must(t, os.RemoveAll(log))
	rig.Execute(t, s.replica, "SET GLOBAL general_log_file = '"+log+"', GLOBAL general_log = ON")
	cmd, end := s.start(t, args...)
	wait.For(t, "the first chunk", func() error {
		text, err := os.ReadFile(log)
		return wait.That(bytes.Contains(text, []byte(statement)), "the general log has none: %v", err)
	})
	must(t, cmd.Process.Signal(syscall.SIGSTOP))
	rig.Execute(t, s.replica, "SET GLOBAL general_log = OFF")
	return cmd, end
}

// ask runs another command against the node.
func (s *site) ask(t *testing.T, args ...string) {
	t.Helper()
	if out, err := s.node.Run(args...); err != nil {
		t.Fatalf("kingbus %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

// compare runs a comparison, which must end with an exit code.
func (s *site) compare(t *testing.T, code int, args ...string) outcome {
	t.Helper()
	_, end := s.start(t, args...)
	return end().want(t, code)
}

func (o outcome) want(t *testing.T, code int, texts ...string) outcome {
	t.Helper()
	if o.code != code {
		t.Fatalf("exit code %d, want %d:\n%.20000s", o.code, code, o.text)
	}
	rig.Wants(t, o.text, texts...)
	return o
}

func (o outcome) table(name string) rows.Table {
	for _, t := range o.Tables {
		if t.Table == name {
			return t
		}
	}
	return rows.Table{}
}

// numbers returns a table whose column n has the numbers from 1 to count, which is at most 100,000.
func numbers(count int) string {
	const digit = "(SELECT 0 d UNION SELECT 1 UNION SELECT 2 UNION SELECT 3 UNION SELECT 4 UNION SELECT 5 UNION " +
		"SELECT 6 UNION SELECT 7 UNION SELECT 8 UNION SELECT 9)"
	sum, from := "1", []string{}
	for unit := 1; unit <= count; unit *= 10 {
		sum, from = fmt.Sprintf("%s + %d * t%[2]d.d", sum, unit), append(from, fmt.Sprintf("%s t%d", digit, unit))
	}
	return fmt.Sprintf("(SELECT %s AS n FROM %s WHERE %[1]s <= %[3]d) numbers", sum, strings.Join(from, ", "), count)
}

// obeyingModes returns the command through which a MariaDB of root cannot read a closed directory either.
func obeyingModes(flavour mysqltest.Flavour) []string {
	if !flavour.MariaDB() || os.Geteuid() != 0 {
		return nil
	}
	return []string{"setpriv", "--bounding-set=-dac_override,-dac_read_search"}
}
