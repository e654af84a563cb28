package prepare

import (
	"flag"
	"os"
	"slices"
	"strings"
	"testing"
	"text/template"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/settings/config"
)

var update = flag.Bool("update", false, "generate docs/privileges.md (make docs)")

// TestPage: docs/privileges.md has what prepare grants, and the limits on connections.
func TestPage(t *testing.T) {
	const file = "../../../docs/privileges.md"
	facts := privilegeFacts(t)
	facts["Quota"] = dialer.Quota
	facts["Repeat"], facts["Spare"] = semisync.RepeatConnections, semisync.SpareConnections
	facts["RepeatQuota"] = semisync.RepeatConnections + semisync.SpareConnections
	facts["Total"] = dialer.Quota + semisync.RepeatConnections + semisync.SpareConnections
	for _, s := range config.Settings() {
		if s.Key == "reads-connections" {
			facts["ReadsLimit"] = s.Default
		}
	}
	var page strings.Builder
	form := template.Must(template.ParseFiles("testdata/privileges.tmpl")).Option("missingkey=error")
	if err := form.Execute(&page, facts); err != nil {
		t.Fatal(err)
	}
	if *update {
		if err := os.WriteFile(file, []byte(page.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if text, err := os.ReadFile(file); err != nil || string(text) != page.String() {
		t.Errorf("docs/privileges.md is out of date: run `make docs` (%v)", err)
	}
}

// privilegeFacts returns the lists of the page. Most have a cell for MySQL, and one for MariaDB.
func privilegeFacts(t *testing.T) map[string]any {
	of := func(version, variable string) *server {
		return &server{State: instance.State{Version: version, Variables: map[string]string{variable: "ON"}}}
	}
	mysql, maria := of("8.4.0", "gtid_mode"), of("11.8.0-MariaDB", "log_bin")
	tagged, rocks := of("8.4.0", "gtid_mode"), of("11.8.0-MariaDB", "rocksdb_create_checkpoint")
	var err error
	if tagged.Executed, err = gtid.ParseSet("00000000-0000-0000-0000-000000000001:tag:1"); err != nil {
		t.Fatal(err)
	}
	// last returns the privileges of the account that the options add, or else of the managing one.
	last := func(opts Options, events bool) func(*server) string {
		return func(s *server) string {
			all := (&Plan{opts: opts}).accountsOf(s, events)
			return all[len(all)-1].global
		}
	}
	plain, events, rewind := last(Options{}, false), last(Options{}, true), last(Options{Rewind: true}, false)
	backup := last(Options{Backup: Login{User: "backup"}}, false)
	reads := last(Options{Reads: Login{User: "reads"}}, false)
	followingReads := last(Options{Reads: Login{User: "reads"}, FollowOnly: true}, false)
	tables := func(s *server) string {
		return strings.Join(slices.Sorted(strings.FieldsSeq(new(Plan).accountsOf(s, false)[0].table)), ", ")
	}
	none := func(*server) string { return "" }
	cells := func(list, without func(*server) string) string {
		return codeList(list(mysql), without(mysql)) + " | " + codeList(list(maria), without(maria))
	}
	return map[string]any{
		"Follow":          cells(last(Options{FollowOnly: true}, false), none),
		"Manage":          cells((*server).ManagingGrants, none),
		"Further":         cells(plain, (*server).ManagingGrants),
		"Tables":          cells(tables, none),
		"Events":          cells(events, plain),
		"Rewind":          cells(rewind, plain),
		"Reads":           cells(reads, none),
		"Backup":          cells(backup, none),
		"OldEvents":       codeList(events(of("8.1.0", "gtid_mode")), plain(mysql)),
		"Tagged":          codeList(rewind(tagged), rewind(mysql)),
		"ReadsByPosition": codeList(followingReads(of("8.4.0", "log_bin")), reads(mysql)),
		"RocksDB":         codeList(backup(rocks), backup(maria)),
		"Replay":          codeList(mysqlctl.ReplayGrants, ""),
		"ReplayChecks":    codeList(mysqlctl.ReplayCheckGrants, ""),
		"MariaReplay":     codeList(mysqlctl.MariaReplayGrants, ""),
	}
}

// codeList returns in Markdown the names of a list that another list lacks.
func codeList(list, without string) string {
	names := slices.DeleteFunc(strings.Split(list, ", "), func(name string) bool {
		return slices.Contains(strings.Split(without, ", "), name)
	})
	return "`" + strings.Join(names, "`, `") + "`"
}
