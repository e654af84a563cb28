package prepare

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/settings/acking"
	"kingbus/test/kit/instancetest"
	"kingbus/test/kit/mysqltest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(mysqltest.Pooled(m)) }

// pair returns a plan without steps for a source with semi-sync, and a replica that follows it
// directly.
func pair() *Plan {
	of := func(name string, fake *instancetest.Server) *server {
		st, err := instance.Read(context.Background(), fake, health.Parts)
		if err != nil {
			panic(err)
		}
		return &server{
			Server: mysqlctl.Server{
				Name: name,
				Host: name,
				Port: 3306,
			},
			State:   st,
			clone:   true,
			managed: true,
			clients: 1,
		}
	}
	replica := instancetest.MySQL("db2").Set("rpl_semi_sync_source_enabled=OFF")
	replica.Replicate("db1", 3306, true)["Source_UUID"] = "db1"
	db1, db2 := of("db1", instancetest.MySQL("db1")), of("db2", replica)
	view := View{Source: "db1:3306", Connected: true, Voters: 3}
	view.SemiSync.State = semisync.StateWaiting
	return &Plan{servers: []*server{db1, db2}, view: view, opts: Options{Account: Login{"kingbus", "it's secret"}}}
}

// TestPlan has the cases in which a wrong step would hang commits, or destroy data.
func TestPlan(t *testing.T) {
	const moves, copies = "STOP REPLICA", "CLONE INSTANCE"
	empty := func(p *Plan) { p.servers[1].empty, p.servers[1].Channel = true, nil }
	for name, c := range map[string]struct {
		change func(p *Plan)
		want   []string // in this order
		not    string
	}{
		"kingbus acknowledges before the replica leaves": {
			func(*Plan) {}, []string{"is a semi-sync replica", moves, "--recursion-method dsn"}, copies,
		},
		"the source relies on its replica": {
			func(p *Plan) { p.view.SemiSync.State = semisync.StateAside }, []string{"goes on replicating"}, moves,
		},
		"the source waits for two replicas": {
			func(p *Plan) { p.source().Variables[health.SemiSyncCount] = "2" }, []string{"goes on replicating"}, moves,
		},
		"kingbus sends no acknowledgements": {func(p *Plan) {
			p.source().SemiSync, p.view.SemiSync.Mode = false, acking.ModeOff
		}, []string{"semi-sync stays as it is"}, health.SemiSyncOff},
		"the replica leaves before semi-sync begins": {
			func(p *Plan) { p.source().SemiSync = false },
			[]string{moves, "caught up", health.SemiSyncOff}, copies,
		},
		"commits wait, so an account must not be logged": {func(p *Plan) {
			p.source().clients = 0
			a := account{Login: p.opts.Account, global: "RELOAD"}
			p.source().accounts, _ = a.statements(p.source(), "'kingbus'", true)
		}, []string{"sql_log_bin = 0", "CREATE USER", "<password>"}, "s secret"},
		"a temporary key must not be pinned": {func(p *Plan) {
			p.opts.Pinned, p.view = true, View{}
			p.source().Version, p.source().Variables["have_ssl"] = "11.8.9-MariaDB", "YES"
		}, []string{"make db1 the source"}, "start replication"},
		"a source without TLS cannot be pinned": {func(p *Plan) {
			p.opts.Pinned, p.view = true, View{}
			p.source().Version, p.source().Variables["have_ssl"] = "11.8.9-MariaDB", "DISABLED"
		}, []string{"make db1 the source"}, "wait until kingbus follows"},
		"a server with applications of its own gets GTIDs": {func(p *Plan) {
			s := p.servers[1]
			s.Channel, s.Variables["gtid_mode"], s.Variables["enforce_gtid_consistency"] = nil, "OFF", "OFF"
		}, []string{"= WARN", "only if you confirm", "enforce_gtid_consistency = ON"}, copies},
		"an empty server":          {empty, []string{"PERSIST_ONLY", copies, "<password>"}, "s secret"},
		"--no-clone":               {func(p *Plan) { empty(p); p.opts.NoClone = true }, nil, copies},
		"another patch of 8.0":     {func(p *Plan) { empty(p); older(p) }, nil, copies},
		"a server with other data": {func(p *Plan) { p.servers[1].Channel = nil }, nil, "db2"},
		"a delayed replica": {
			func(p *Plan) { p.servers[1].Channel["SQL_Delay"] = "60" }, []string{moves, "keeps its delay"}, "DELAY = 0",
		},
		"a delayed replica that was stopped": {func(p *Plan) {
			s := p.servers[1]
			s.Channel["SQL_Delay"], s.Channel["Source_User"], s.Replicating = "60", "repl", false
		}, []string{"a move would start it"}, moves},
		"a replica of a filtered replica": {func(p *Plan) {
			db3 := pair().servers[1]
			db3.Name, db3.managed, db3.Channel["Source_UUID"] = "db3", false, db3.State.UUID
			db3.Channel["Source_Host"] = "db2"
			p.servers[1].Channel["Replicate_Do_DB"], p.servers = "shop", append(p.servers, db3)
		}, []string{"db3 goes on replicating from db2"}, "manage db3"},
		"a member of a MySQL group": {
			func(p *Plan) { p.servers[1].Variables["group_replication_group_name"] = "g" }, nil, "db2",
		},
	} {
		p := pair()
		c.change(p)
		p.plan()
		var lines []string
		for _, step := range p.Steps {
			lines = append(append(lines, step.Server+": "+step.What), step.SQL...)
		}
		text := strings.Join(append(lines, p.Warnings...), "\n")
		rest, found := text, true
		for _, want := range c.want {
			if found {
				_, rest, found = strings.Cut(rest, want)
			}
		}
		if !found || strings.Contains(text, c.not) {
			t.Errorf("%s: want %q, and not %q:\n%s", name, c.want, c.not, text)
		}
	}
}

// judging is a cluster whose source has one finding.
type judging struct {
	Cluster
	id string
}

func (j judging) Findings(context.Context, string) (health.Findings, error) {
	return health.Findings{{ID: j.id}}, nil
}

func TestCrashedSourceIsNotCopied(t *testing.T) {
	for id, want := range map[string]bool{
		health.CrashedRelaxed: false, health.CrashedUnsynced: false, health.RelaxedFailover: true,
	} {
		p := pair()
		p.opts.Cluster, p.servers[1].empty, p.servers[1].Channel = judging{id: id}, true, nil
		if err := p.lookAtDonor(t.Context()); err != nil || p.copies(p.servers[1]) != want {
			t.Errorf("%s: want a copy: %t; obstacle %q, error %v", id, want, p.whyNoCopy(p.servers[1]), err)
		}
	}
}

// older gives the servers two versions between which CLONE does not work.
func older(p *Plan) {
	for i, s := range p.servers {
		s.Version = fmt.Sprint("8.0.", 33+i)
	}
}

// TestLeftoverChannel: the advice has statements that the server knows.
func TestLeftoverChannel(t *testing.T) {
	p := pair()
	p.view.Source, p.servers = "", []*server{p.servers[1], p.servers[0]}
	p.source().Version = "5.7.44"
	if err := p.checkSource(); err == nil || !strings.Contains(err.Error(), "RESET SLAVE ALL FOR CHANNEL ''") {
		t.Errorf("got %v", err)
	}
}

// TestAccountsAtWaitingReplica: the applier would wait in CREATE USER, and block SHOW GRANTS for kingbus.
func TestAccountsAtWaitingReplica(t *testing.T) {
	for _, waits := range []bool{false, true} {
		p := pair()
		for _, s := range p.servers {
			s.Version = "11.8.9-MariaDB"
		}
		p.servers[1].SemiSync, p.servers[1].clients = waits, 0
		p.source().accounts = []string{"CREATE USER kingbus"}
		p.planAccounts()
		if sql := strings.Join(p.Steps[0].SQL, "; "); strings.Contains(sql, "sql_log_bin = 0") != waits {
			t.Errorf("semi-sync at the replica is %v, and the source gets: %s", waits, sql)
		}
	}
}

// TestCommitsWait: a logged CREATE USER would block all logins. Named replicas must get the account either way.
func TestCommitsWait(t *testing.T) {
	for name, tc := range map[string]struct {
		clients           int
		otherLink         bool
		variable, value   string
		managed, followed bool // whether the statement stays out of the binlog
	}{
		"a replica acknowledges":      {1, false, "timeout", endless, false, false},
		"no replica":                  {0, false, "timeout", endless, true, true},
		"a short timeout":             {0, false, "timeout", "10000", true, false},
		"no wait without replicas":    {0, false, "wait_no_replica", "OFF", true, false},
		"one of two replicas":         {1, false, "wait_for_replica_count", "2", true, true},
		"the link of a lost cluster":  {1, true, "timeout", endless, true, true},
		"that link keeps the wait on": {1, true, "wait_no_replica", "OFF", true, true},
	} {
		for i, want := range []bool{tc.managed, tc.followed} {
			p, create := pair(), []string{"CREATE USER kingbus"}
			p.opts.FollowOnly = i == 1
			src := p.source()
			src.clients, src.otherLink, src.accounts, p.servers[1].accounts = tc.clients, tc.otherLink, create, create
			src.Variables[src.SemiSyncVariable(tc.variable)] = tc.value
			p.planAccounts()
			for _, sql := range [][]string{p.Steps[len(p.Steps)-1].SQL, (&leavePlan{Plan: p}).atSource(create...)} {
				if slices.Contains(sql, "SET sql_log_bin = 0") != want || want && p.Steps[0].Server != "db2" {
					t.Errorf("%s, follow-only %v: %d steps, and %q", name, p.opts.FollowOnly, len(p.Steps), sql)
				}
			}
		}
	}
}

// TestMariaStart: the lines for a configuration must not leave a channel stopped, or replace an init_slave.
func TestMariaStart(t *testing.T) {
	for name, tc := range map[string]struct {
		change  func(p *Plan, s *server)
		left    bool
		warning string
	}{
		"a new server":      {func(*Plan, *server) {}, true, ""},
		"no restart is due": {func(p *Plan, _ *server) { p.Left = nil }, false, "skip_slave_start = ON"},
		"failover=follow":   {func(p *Plan, _ *server) { p.view.LeavesAlone = true }, false, ""},
		"--follow-only":     {func(p *Plan, _ *server) { p.opts.FollowOnly = true }, false, ""},
		"own statements":    {func(_ *Plan, s *server) { s.Variables["init_slave"] = "DO 1" }, false, "your own"},
		"a named channel":   {func(_ *Plan, s *server) { s.Others = append(s.Others, nil) }, false, "ALL SLAVES"},
		"a channel stays":   {func(_ *Plan, s *server) { s.Channel = instance.Channel{"Source_User": "u"} }, false, ""},
		"it has the lines":  {func(_ *Plan, s *server) { s.Variables["init_slave"] = "/*kingbus-starts*/" }, false, ""},
	} {
		p := pair()
		s := p.servers[1]
		s.Version, s.Channel = "11.8.9-MariaDB", nil
		p.Left = []Left{{health.Finding{Server: s.Name}, true}}
		tc.change(p, s)
		p.planMariaStart(s)
		warned := strings.Join(p.Warnings, "\n")
		if (len(p.Left) == 2) != tc.left || !strings.Contains(warned, tc.warning) || tc.warning == "" && warned != "" {
			t.Errorf("%s: got %+v, and the warning %q", name, p.Left, warned)
		}
	}
}

// TestCopyOfRestoredSource: the binlog of a restored MariaDB lacks the transactions that it shares with a copy.
func TestCopyOfRestoredSource(t *testing.T) {
	for name, tc := range map[string]struct {
		logged, cluster, copied string
		want                    bool
	}{
		"the source has not written yet": {"", "0-1-90", "0-1-90", true},
		"the copy is older":              {"", "0-1-90", "0-1-70", true},
		"the source has written since":   {"0-77-95", "0-1-90,0-77-95", "0-1-90", true},
		"a server without a position":    {"", "0-1-90", "", false},
		"a server of another domain":     {"", "0-1-90", "5-1-90", false},
	} {
		p := pair()
		src, s := p.source(), p.servers[1]
		src.Version, s.Version, s.Channel, s.ReadOnly = "11.8.9-MariaDB", "11.8.9-MariaDB", nil, true
		var errs [3]error
		src.Executed, errs[0] = gtid.ParseBinlogState(tc.logged, tc.logged)
		p.view.Executed, errs[1] = gtid.ParseBinlogState(tc.cluster, tc.cluster[strings.LastIndex(tc.cluster, ",")+1:])
		s.Applied, errs[2] = gtid.ParsePosition(tc.copied)
		s.Executed = gtid.Set{}
		if err := errors.Join(errs[:]...); err != nil || p.attaches(s) != tc.want {
			t.Errorf("%s: want it attached: %t; %v, %q", name, tc.want, err, p.whyStays(s))
		}
	}
}
