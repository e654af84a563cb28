package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/mysql/instance"
	"kingbus/test/kit/instancetest"
	"kingbus/test/kit/need"
)

// shopConnects gives the source a session of the user shop. The other arguments have the hosts of its accounts at
// both servers. A ! marks a locked one.
func shopConnects(from, atSource, atReplica string) func(*site) {
	users := func(hosts string) (all []instancetest.User) {
		for host := range strings.FieldsSeq(hosts) {
			host, locked := strings.CutSuffix(host, "!")
			all = append(all, instancetest.User{Name: "shop", Host: host, Locked: locked, Grants: 1})
		}
		return all
	}
	return func(s *site) {
		s.source.Clients = map[string]string{"shop": from}
		s.source.Users, s.it.Users = users(atSource), users(atReplica)
	}
}

func shopAt(host string) Application {
	return Application{instance.Client{User: "shop", Host: host}, "shop@%"}
}

// TestApplicationAccounts has which clients stop a switchover, and which differences only warn.
func TestApplicationAccounts(t *testing.T) {
	const remote, warns = "10.0.0.7:5000", "other_accounts"
	equal, missing := shopConnects(remote, "%", "%"), shopConnects(remote, "%", "")
	byName := shopConnects("web1:5000", "web%", "web%")
	replicates := func(grants int) func(*site) {
		return both(missing, func(s *site) { s.source.Users[0].Replicates, s.source.Users[0].Grants = true, grants })
	}
	plugin := func(active string) func(*site) {
		return both(equal, func(s *site) {
			s.source.Users[0].Plugin, s.it.Users[0].Plugin = "pam", "pam"
			s.source.Logins, s.it.Logins = []string{"pam"}, []string{active}
		})
	}
	for name, tc := range map[string]struct {
		trait func(*site)
		want  string
	}{
		"its plugin is active":      {plugin("PAM"), ""},
		"its plugin is not active":  {plugin("other"), NoAccount},
		"equal":                     {equal, ""},
		"missing":                   {missing, NoAccount},
		"locked":                    {shopConnects(remote, "%", "%!"), NoAccount},
		"locked at both":            {shopConnects(remote, "%!", "%!"), ""},
		"only at the replica":       {shopConnects(remote, "%", "% 10.%"), ""},
		"hidden by a locked one":    {shopConnects(remote, "%", "% 10.0.0.%!"), NoAccount},
		"another pattern admits it": {shopConnects(remote, "10.%", "10.0.0.0/255.255.255.0"), warns},
		"another network":           {shopConnects(remote, "%", "10.0.1.0/24"), NoAccount},
		"only a local account":      {shopConnects(remote, "%", "localhost"), NoAccount},
		"an unused host":            {shopConnects(remote, "10.% 192.168.%", "10.%"), warns},
		"a name, and its address":   {shopConnects("web1:5000", "10.%", "10.%"), ""},
		"a name without an account": {shopConnects("web1:5000", "10.%", "web2"), NoAccount},
		"a name, another network":   {shopConnects("web1:5000", "10.%", "192.168.%"), NoAccount},
		"a name, one address of 2":  {shopConnects("k2:5000", "10.0.0.1 10.0.0.2", "10.0.0.1"), NoAccount},
		"a name, and all hosts":     {shopConnects("web1:5000", "10.%", "%"), warns},
		"names are not resolved":    {both(byName, set("skip_name_resolve=ON")), NoAccount},
		"the Unix socket":           {shopConnects("localhost", "localhost", ""), ""},
		"the loopback device":       {shopConnects("127.0.0.1:5000", "%", ""), warns},
		"the address of a node":     {shopConnects(instancetest.OwnHost+":5000", "%", ""), NoAccount},
		"the account of the link":   {both(missing, func(s *site) { s.Own = []string{"shop"} }), ""},
		"a replication account":     {replicates(0), ""},
		"it also has a database":    {replicates(1), NoAccount},
		"other grants":              {both(equal, func(s *site) { s.it.Users[0].Grants = 2 }), warns},
		"seen earlier": {both(shopConnects("localhost", "%", ""), func(s *site) {
			s.Remembered = []Application{shopAt("10.0.0.7")}
		}), NoAccount},
		"repaired since": {both(shopConnects("localhost", "%", "%"), func(s *site) {
			s.Remembered = []Application{shopAt("10.0.0.7")}
		}), ""},
	} {
		s := newSite(true)
		tc.trait(s)
		var got []string
		for _, f := range s.judge(t) {
			got = append(got, f.ID)
		}
		if strings.Join(got, " ") != tc.want || tc.want == NoAccount && !s.MayShutOut() {
			t.Errorf("%s: got %q, want %q; the clients are read: %v", name, got, tc.want, s.MayShutOut())
		}
	}
}

// TestManyAccounts: the findings stay few and short, and an acceptance holds for its accounts only.
func TestManyAccounts(t *testing.T) {
	need.RaceInSoak(t)
	s := newSite(true)
	s.source.Clients = map[string]string{}
	for i := range instance.MaxUsers {
		name := fmt.Sprintf("tenant%05d", i)
		s.source.Users = append(s.source.Users, instancetest.User{Name: name, Host: "%"})
		if i%10 == 1 {
			s.source.Clients[name] = "10.0.0.7:5000"
		}
	}
	found := s.judge(t)
	if len(found) != 7 || len(found.Line()) > 5000 {
		t.Fatalf("%d findings have %d bytes", len(found), len(found.Line()))
	}
	for _, f := range found {
		s.Accepted = append(s.Accepted, f.Acceptance())
	}
	if left := s.judge(t).With(BlocksSwitchover); len(left) > 0 {
		t.Errorf("after the acceptance: %s", left.Line())
	}
	s.source.Clients["tenant00000"] = "10.0.0.7:5000"
	if left := s.judge(t).With(BlocksSwitchover); !strings.Contains(left.Line(), "tenant00000@% is missing") {
		t.Errorf("with another application: %s", left.Line())
	}
	s.it.Users = append(slices.Clone(s.source.Users), instancetest.User{Name: "last", Host: "%"})
	if found := s.judge(t); len(found) != 1 || !found[0].Has(Remark) {
		t.Errorf("with too many accounts: %s", found.Line())
	}
}

// TestLowerLimits: a higher limit is no finding, and 0 is no limit for each user.
func TestLowerLimits(t *testing.T) {
	for replica, want := range map[string]bool{
		"max_connections=399": true, "max_connections=1000": false, "max_user_connections=0": false,
		"max_user_connections=9": true,
	} {
		s := newSite(true)
		s.source.Set("max_connections=400 max_user_connections=10")
		s.it.Set(replica)
		if got := s.judge(t).Contains("lower_limits"); got != want {
			t.Errorf("%s: got %v", replica, got)
		}
	}
}

// TestMariaRole: SHOW CREATE USER fails for a role of MariaDB, so the advice must have another way.
func TestMariaRole(t *testing.T) {
	s := newSite(true)
	maria(s)
	s.source.Users = []instancetest.User{{Name: "clerk"}}
	if found := s.judge(t).Line(); !strings.Contains(found, "CREATE ROLE") {
		t.Errorf("got %s", found)
	}
}

// TestAuditedReaders: a login audit concerns the accounts for reads and backups, although the link is exempt.
func TestAuditedReaders(t *testing.T) {
	for _, c := range []struct{ statement, reads, exists, want string }{
		{"CALL", "reads", BackupUser, "login of reads and kingbus_backup."},
		{"CALL", "", BackupUser, "login of kingbus_backup."},
		{"CALL", "reads", "shop", "login of reads."},
		{"CALL", "", "shop", ""},
		{"SET", "reads", BackupUser, ""},
	} {
		s := newSite(false)
		s.Own, s.it.Users = []string{"link", c.reads}, []instancetest.User{{Name: c.exists, Host: "%"}}
		s.it.Set("init_connect=" + c.statement)
		if got := s.judge(t).Line(); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
