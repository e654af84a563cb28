package secrets

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/formats"
	"kingbus/internal/health"
	"kingbus/internal/storage/archive/inspect"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

const (
	dbaPassword = "Dba-1-never-to-be-seen"
	finding     = "passwords_in_binlog"
)

// site collects secrets, and everything in which they must not appear.
type site struct {
	*testing.T
	dir     string
	node    *rig.Process // gets the commands
	archive []string     // the flags that open the archive
	servers []*mysqltest.Instance

	secrets map[string]string // what each one is, by its text
	printed strings.Builder
}

func newSite(t *testing.T, servers ...*mysqltest.Instance) *site {
	s := &site{T: t, dir: rig.Dir(t), servers: servers, secrets: map[string]string{}}
	s.write("dba.pw", dbaPassword)
	return s
}

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

// write stores a secret of the operator, and returns the file.
func (s *site) write(name, secret string) string {
	s.must(os.WriteFile(s.path(name), []byte(secret+"\n"), 0o600))
	s.secrets[secret] = name
	return s.path(name)
}

// learn adds the secret in the last line of each file.
func (s *site) learn(files ...string) {
	s.Helper()
	for _, file := range files {
		text, err := os.ReadFile(file)
		s.must(err)
		words := strings.Fields(string(text))
		s.secrets[words[len(words)-1]] = filepath.Base(file)
	}
}

// learnRotated adds the passwords that only the cluster stores.
func (s *site) learnRotated() {
	all, err := api.OpReadPasswords.Call(s.Context(), s.node.API(), api.None{})
	s.must(err)
	for user, r := range all.Rotated {
		s.secrets[r.Current] = "the rotated password of " + user
	}
}

// The query logs of each server are in its data directory, and get all statements.
var (
	queryLogs     = []string{"general.log", "slow.log"}
	logEverything = []string{
		"--general-log", "--general-log-file=general.log",
		"--slow-query-log", "--slow-query-log-file=slow.log", "--long-query-time=0",
	}
)

// The options of a MariaDB before `kingbus server prepare`, and with the lines that it asks for. The first ones
// matter, because the command logs its statements only while commits do not wait.
var (
	plainMaria = append([]string{
		"--log-slave-updates", "--innodb-log-file-size=32M",
		// The audit plugin appends to the general log, so the search for secrets reads both.
		"--plugin-load-add=server_audit", "--server-audit-logging=ON", "--server-audit-file-path=general.log",
		"--server-audit-file-rotations=0", "--server-audit-query-log-limit=100000",
	}, logEverything...)
	guardedMaria = append([]string{
		"--read-only", "--rpl-semi-sync-master-enabled", "--rpl-semi-sync-master-timeout=4294967295",
		"--rpl-semi-sync-master-wait-point=AFTER_SYNC", "--sync-binlog=1", "--innodb-flush-log-at-trx-commit=1",
	}, plainMaria...)
)

func serverOptions(flavour mysqltest.Flavour, name string) mysqltest.Options {
	o := mysqltest.Options{Name: name, Flavour: flavour, Persist: true, Own: true, Args: append([]string{
		"--performance-schema-max-stage-classes=300", "--innodb-redo-log-capacity=8M",
	}, logEverything...)}
	if flavour.MariaDB() {
		o.Env = []string{"UMASK=0644", "UMASK_DIR=0755"} // for mariadb-backup
		o.Args = guardedMaria
		if name == "db1" {
			o.Args = plainMaria
		}
	}
	return o
}

// startServer starts a server with an administrator. db1 is the source.
func startServer(t *testing.T, flavour mysqltest.Flavour, name string) *mysqltest.Instance {
	db := mysqltest.Start(t, serverOptions(flavour, name))
	mysqltest.Readable(t, db)
	rig.Execute(t, db, "SET sql_log_bin = 0; "+createDBA+
		"; CREATE DATABASE d; CREATE TABLE d.t (a CHAR(40) PRIMARY KEY)")
	for _, name := range queryLogs { // the test itself has logged a password
		if err := os.Truncate(filepath.Join(db.DataDir, name), 0); err != nil {
			t.Fatal(err)
		}
	}
	return db
}

const createDBA = "CREATE USER dba IDENTIFIED BY '" + dbaPassword + "'; GRANT ALL ON *.* TO dba WITH GRANT OPTION"

// startNode starts one node without a source. Its cluster begins with a data format.
func (s *site) startNode(format uint16) {
	key, err := rig.Command(s.Context(), s.T, "archive", "key").Output()
	s.must(err)
	s.archive = []string{
		"--archive", "file://" + s.TempDir(), "--archive-identity-file", s.write("archive.key", string(key)),
	}
	s.node = rig.NewProcess(s.T, s.dir, "n1", s.servers[0], append([]string{"--archive-lag=100ms"}, s.archive...)...)
	i := slices.Index(s.node.Args, "--source")
	s.node.Args = slices.Delete(s.node.Args, i, i+4) // and its password
	if format != formats.Newest {
		s.node.BeginOld(format)
	}
	s.node.Start()
	s.node.Await("it leads", func(st api.Status) bool { return st.Node.Leader })
}

// try runs a command against the node.
func (s *site) try(args ...string) (string, error) {
	out, err := s.node.Run(args...)
	fmt.Fprintln(&s.printed, out)
	return out, err
}

func (s *site) run(args ...string) string {
	s.Helper()
	out, err := s.try(args...)
	if err != nil {
		s.Fatalf("%s: %v\n%s", args, err, out)
	}
	return out
}

// asDBA adds the administrator's login to a command.
func (s *site) asDBA(args ...string) []string {
	return append(args, "--user", "dba", "--password-file", s.path("dba.pw"), "--yes")
}

// prepare returns the command that prepares all servers.
func (s *site) prepare() []string {
	args := []string{"server", "prepare", "--backup-password-file", s.path("backup.pw")}
	for _, db := range s.servers {
		args = append(args, db.Name+"="+db.Addr())
	}
	return s.asDBA(args...)
}

// onArchive runs a command that needs no node, and returns its standard output.
func (s *site) onArchive(args ...string) string {
	s.Helper()
	var problems strings.Builder
	cmd := rig.Command(s.Context(), s.T, append(args, s.archive...)...)
	cmd.Stderr = &problems
	out, err := cmd.Output()
	if err != nil {
		s.Fatalf("%s: %v\n%s%s", args, err, out, &problems)
	}
	s.printed.WriteString(problems.String())
	return string(out)
}

// awaitArchive waits until the archive has all that the node has.
func (s *site) awaitArchive() {
	end := s.node.Await("its binlog", func(st api.Status) bool { return st.Stream.End.File != "" }).Stream.End
	wait.For(s, "the archive", rig.Paced(rig.CommandPause, func() error {
		reaches := func(f inspect.File) bool { return f.Name > end.File || f.Name == end.File && f.Size >= end.Pos }
		return wait.That(slices.ContainsFunc(s.archived(), reaches), "it lacks %s", end)
	}))
}

func (s *site) archived() []inspect.File {
	var l inspect.Listing
	out, _ := rig.Command(s.Context(), s.T, append([]string{"archive", "list", "--json"}, s.archive...)...).Output()
	_ = json.Unmarshal(out, &l) // a new archive has no list yet
	return l.Files
}

// exposure returns the finding about logged passwords, or nil.
func (s *site) exposure() *health.Finding {
	s.Helper()
	s.node.Await("a leader that follows the source", func(st api.Status) bool {
		return st.Source.Connected || st.Source.LeaderSemiSync != nil // a stall can cause an election
	})
	report, err := api.OpCheck.Call(s.Context(), s.node.API())
	s.must(err)
	if i := slices.IndexFunc(report.Warnings, func(f health.Finding) bool { return f.ID == finding }); i >= 0 {
		return &report.Warnings[i]
	}
	return nil
}

// places has texts by their names, for each kind of place.
type places map[string]map[string]string

func (p places) add(kind, name, text string) {
	if p[kind] == nil {
		p[kind] = map[string]string{}
	}
	p[kind][name] = text
}

// binlogs returns the files of the servers, and the decrypted ones of the archive.
func (s *site) binlogs() places {
	all := places{}
	for _, db := range s.servers {
		files, err := db.BinlogFiles(s.Context())
		s.must(err)
		for _, f := range files {
			all.add("binlog of "+db.Name, f.Name, s.read(filepath.Join(db.DataDir, f.Name)))
		}
	}
	s.awaitArchive()
	for _, f := range s.archived() {
		all.add("archived binlog", f.Name, s.onArchive("archive", "get", f.Name, "--out", "-"))
	}
	return all
}

// addQueryLogs adds the general and slow query logs of the servers.
func (s *site) addQueryLogs(to places) {
	for _, db := range s.servers {
		for _, name := range queryLogs {
			to.add(name, "of "+db.Name, s.read(filepath.Join(db.DataDir, name)))
		}
	}
}

func (s *site) read(file string) string {
	s.Helper()
	text, err := os.ReadFile(file)
	s.must(err)
	return string(text)
}

// addOpenFiles adds the files below a directory that its owner has not closed to the group and to others.
func (s *site) addOpenFiles(to places, root string) {
	s.must(filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
		switch {
		case err != nil:
			return err
		case info.IsDir() && path != root && info.Mode()&0o011 == 0:
			return filepath.SkipDir
		case info.Mode().IsRegular() && info.Mode()&0o044 != 0:
			to.add("open file", path, s.read(path))
		}
		return nil
	}))
}

// leaks describes each secret in some places.
func (s *site) leaks(in places) (all []string) {
	for kind, texts := range in {
		for name, text := range texts {
			for secret, what := range s.secrets {
				if strings.Contains(text, secret) {
					all = append(all, fmt.Sprintf("%s %s has %s", kind, name, what))
				}
			}
		}
	}
	slices.Sort(all)
	return all
}

func (s *site) checkNoLeak(in places) {
	s.Helper()
	if found := s.leaks(in); found != nil {
		s.Errorf("secrets have leaked:\n%s", strings.Join(found, "\n"))
	}
}

// addReader creates an account with a MySQL user of its own, and returns what `user reads-sql` prints for it.
func (s *site) addReader() (sql api.ReadsSQL) {
	s.run("user", "add", "cdc", "--tables=d.*", "--privileges=select", "--reads-user=cdc_reads",
		"--password-file", s.write("cdc.pw", "Cdc-1-never-to-be-seen"),
		"--reads-password-file", s.write("cdc_reads.pw", "Reads-1-never-to-be-seen"))
	sql, err := api.OpReadsSQL.Call(s.Context(), s.node.API(), api.None{}, "cdc", "%")
	s.must(err)
	return sql
}
