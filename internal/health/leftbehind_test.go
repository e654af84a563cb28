package health

import (
	"slices"
	"strings"
	"testing"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
)

// TestLeftBehind: the finding of a replica outlasts its promotion, and ends with the repair.
func TestLeftBehind(t *testing.T) {
	variable := func(name, value string) func(*instance.State) {
		return func(s *instance.State) { s.Variables[name] = value }
	}
	account := func(u instance.User) func(*instance.State) {
		return func(s *instance.State) { s.Users.All = []instance.User{u} }
	}
	functions := func(names ...string) func(*instance.State) {
		return func(s *instance.State) { s.Inventory.Lists = map[instance.Kind][]string{"loadable functions": names} }
	}
	imported, _ := gtid.ParseSet(uuid + ":7")
	for _, tc := range []struct {
		id, want        string
		source, replica func(*instance.State)
	}{
		{"lower_limits", "(was '500')", variable("max_connections", "500"), variable("max_connections", "9")},
		{OtherSettings, "sql_mode (was 'ANSI')", variable("sql_mode", "ANSI"), variable("sql_mode", "")},
		{OtherSettings, ": init_connect (app", variable("init_connect", "SET @secret=1"), variable("init_connect", "")},
		{"refuses_writes", "offline_mode", variable("offline_mode", "OFF"), variable("offline_mode", "ON")},
		{
			"binlog_row_metadata", "'FULL'",
			variable("binlog_row_metadata", "FULL"), variable("binlog_row_metadata", "MINIMAL"),
		},
		{"other_events", "(was 'OFF')", variable(scheduler, "OFF"), variable(scheduler, "ON")},
		{NotImported, uuid + ":7", func(s *instance.State) { s.Executed = imported }, func(*instance.State) {}},
		{"other_installed", "soundex2", functions("soundex2"), functions()},
		{"other_accounts", "app@%", account(instance.User{Name: "app", Host: "%"}), func(*instance.State) {}},
		{
			"other_accounts", "app@%", account(instance.User{Name: "app", Host: "%"}),
			account(instance.User{Name: "app", Host: "%", Locked: true}),
		},
		{LockedOut, "plugins of", func(s *instance.State) { s.Logins = []string{"old"} }, func(s *instance.State) {
			s.Stranded = map[string][]string{"old": {"app@%"}}
		}},
	} {
		s := newSite(true)
		s.judge(t)
		c := s.Case
		c.HasEvents = true
		if tc.id == NotImported {
			c.Imported = imported
		}
		tc.source(c.Source)
		tc.replica(&c.State)
		for _, f := range Judge(c) {
			if f.ID == tc.id {
				c.Inherited = append(c.Inherited, f.Lacks...)
			}
		}
		c.Source = nil
		left := func() Findings {
			return slices.DeleteFunc(Judge(c), func(f Finding) bool { return f.ID != LeftBehind })
		}
		if got := left(); len(got) != 1 || !got[0].Acceptable || !strings.Contains(got.Line(), tc.want) {
			t.Errorf("%s after the promotion: got %q, want %q", tc.id, got.Line(), tc.want)
		}
		tc.source(&c.State)
		if got := left(); len(got) > 0 {
			t.Errorf("%s after the repair: got %q", tc.id, got.Line())
		}
	}
}

// TestUnusedOldAccount: an account that has outlasted its plugin is only a remark, which no monitor gets.
func TestUnusedOldAccount(t *testing.T) {
	s := newSite(false)
	s.judge(t)
	s.Users.All = []instance.User{{Name: "legacy", Host: "%", Plugin: "mysql_native_password"}}
	s.Logins = []string{"caching_sha2_password"}
	if found := Judge(s.Case); !found.Contains(LockedOut) || len(found.Without(Remark)) > 0 {
		t.Errorf("got %+v", found)
	}
}
