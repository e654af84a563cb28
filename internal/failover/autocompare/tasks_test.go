package autocompare

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/compare"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/password"
	"kingbus/test/kit/formattest"
	"kingbus/test/kit/historytest"
)

func TestRecords(t *testing.T) {
	formattest.Check[[]Progress](t, formats.Report, "comparing")
}

// site has the records of a source and a replica. Its tables are d.a, d.b, d.c and the MyISAM table d.m, unless a test
// removes one.
type site struct {
	*testing.T
	store           *roster.Store
	source, replica mysqlctl.Server
	channel         instance.Channel
	// verdicts has those of the tables that are not equal. ahead is added to the clock.
	verdicts map[string]compare.Table
	tables   string
	ahead    time.Duration
	// meanwhile runs after the next comparison has reported its verdicts, and before it ends.
	meanwhile func()
}

func newSite(t *testing.T) *site {
	s := &site{
		T: t, store: roster.NewStore(historytest.Empty(t)), tables: "a b c", verdicts: map[string]compare.Table{},
		source:  mysqlctl.Server{Name: "db1", Host: "db1", Port: 3306, User: "u", UUID: historytest.SourceUUID},
		replica: mysqlctl.Server{Name: "r1", Host: "r1", Port: 3306, User: "u", UUID: replicaUUID},
	}
	s.must(s.store.AddServer(t.Context(), s.source))
	s.must(s.store.AddServer(t.Context(), s.replica))
	s.must(s.store.Put(t.Context(), formats.CompareLoginKey, meta.Encode(password.Backup{User: "b", Password: "p"})))
	return s
}

const replicaUUID = "00000000-0000-0000-0000-0000000000aa"

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) suspect(reason distrust.Reason, scope distrust.Scope) {
	s.must(s.store.Suspect(s.Context(), s.replica, distrust.Record{Reason: reason, Scope: scope}))
}

func named(names ...string) distrust.Scope { return distrust.Scope{Tables: names} }

// compare does the work of a job without servers, and checks which tables it reads.
func (s *site) compare(want string) {
	s.Helper()
	now, at := s.store.Now(), time.Now().Add(s.ahead)
	j := &job{roster: now, source: s.source, replica: s.replica, tasks: tasksOf(now, s.source, s.replica, at).first()}
	j.rules = rulesOf(now, s.source, s.replica, s.channel)
	var all []lexer.TableName
	for name := range strings.FieldsSeq(s.tables) {
		all = append(all, lexer.TableName{Schema: "d", Table: name})
	}
	var read []string
	res := compare.Result{Began: time.Now()}
	for _, n := range j.tasks.choose(all) {
		c := compare.Candidate{TableName: n, Engines: []string{"InnoDB"}}
		if n.Table == "m" {
			c.Engines = append(c.Engines, "MyISAM")
		}
		if why := j.Skip(c); why != "" {
			res.Skipped = append(res.Skipped, compare.Skipped{TableName: n, Reason: why})
			continue
		}
		table, special := s.verdicts[n.Table]
		if !special {
			table.Verdict = compare.Equal
		}
		table.TableName = n
		res.Tables, read = append(res.Tables, table), append(read, n.Table)
	}
	if got := strings.Join(read, " "); got != want {
		s.Fatalf("it has read %q, want %q", got, want)
	}
	j.tasks.note(res)
	o := j.news(res)
	if s.meanwhile != nil {
		s.must(s.store.NoteOutcome(s.Context(), o))
		s.meanwhile()
		o.Equal, o.Different, s.meanwhile = nil, nil, nil
	}
	for _, t := range j.tasks {
		o.Work = append(o.Work, t.conclude(res, at))
	}
	if len(j.tasks) > 0 {
		s.must(s.store.NoteOutcome(s.Context(), o))
	}
}

// want checks the tables that block a switchover to the replica.
func (s *site) want(want string) {
	s.Helper()
	var scope distrust.Scope
	for _, x := range s.store.Now().Wrong.SuspectBeyond(s.replica.UUID, s.source.UUID) {
		scope = scope.Join(x.Scope)
	}
	if got := fmt.Sprint(scope); got != want {
		s.Fatalf("the suspect tables are %s, want %s", got, want)
	}
}

const none, everything = "{[] false}", "{[] true}"

func (s *site) differences() (all health.Findings) {
	for _, d := range s.store.Now().Differing(s.replica.UUID, s.source.UUID) {
		all = append(all, d.Finding(s.replica.Name, false, false))
	}
	return all
}

func TestEqual(t *testing.T) {
	s := newSite(t)
	s.suspect(distrust.OwnValues, named("d.a", "d.c"))
	s.compare("a c")
	s.want(none)
	s.compare("")
	if now := s.store.Now(); len(now.Wrong.Open(replicaUUID)) > 0 || now.Values[formats.SettlingKey] != nil {
		t.Errorf("it has left %v and %s", now.Wrong.Open(replicaUUID), now.Values[formats.SettlingKey])
	}
}

func TestAcceptedDifference(t *testing.T) {
	s := newSite(t)
	s.verdicts["a"] = compare.Table{Verdict: compare.Different}
	s.suspect(distrust.OwnValues, named("d.a", "d.b"))
	s.compare("a b")
	s.want("{[d.a] false}")
	s.compare("")
	s.must(s.store.Accept(t.Context(), s.differences()))
	s.compare("")
	s.want(none)
	s.suspect(distrust.Copied, distrust.AllTables)
	s.compare("b c")
	s.want(none)

	// A rebuild or a full comparison ends the acceptance.
	s.must(s.store.ChangeWrong(t.Context(), func(_ *roster.Roster, t distrust.Table, now time.Time) distrust.Table {
		return t.Check(replicaUUID, now)
	}))
	s.suspect(distrust.Copied, distrust.AllTables)
	s.compare("a b c")
	if len(s.differences()) != 1 {
		t.Errorf("got %v", s.differences())
	}
}

// TestAcceptedMeanwhile: the alert comes at the first difference, so an operator can accept it before the end.
func TestAcceptedMeanwhile(t *testing.T) {
	s := newSite(t)
	s.verdicts["a"] = compare.Table{Verdict: compare.Different}
	s.suspect(distrust.OwnValues, named("d.a", "d.b"))
	s.meanwhile = func() { s.must(s.store.Accept(t.Context(), s.differences())) }
	s.compare("a b")
	s.compare("")
	s.want(none)
}

// TestNextStep: a source that has crashed is no reason to look at the password.
func TestNextStep(t *testing.T) {
	denied := fmt.Errorf("r1: %w", &wire.Error{Code: wire.ErAccessDenied})
	for err, want := range map[error]bool{denied: true, io.EOF: false} {
		if got := nextStep(err, "b"); strings.Contains(got, "password") != want {
			t.Errorf("%v: got %q", err, got)
		}
	}
}

func TestSkippedTables(t *testing.T) {
	s := newSite(t)
	s.tables, s.channel = "a b m", instance.Channel{"Replicate_Ignore_Table": "d.b"}
	s.suspect(distrust.OwnValues, named("d.a", "d.b", "d.m"))
	s.compare("a")
	s.want("{[d.m] false}")
	s.suspect(distrust.Restored, distrust.AllTables)
	s.compare("a")
	s.want("{[d.m] true}")
	if due := tasksOf(s.store.Now(), s.source, s.replica, time.Now().Add(time.Hour)); len(due) > 0 {
		t.Errorf("the timer must do the rest, but %v is due", due[0])
	}
}

// TestUnverified: the pauses grow, only that table is read again, and its key is not stored.
func TestUnverified(t *testing.T) {
	s := newSite(t)
	s.verdicts["b"] = compare.Table{Verdict: compare.Unverified, Reason: "the row id=4711 never held still"}
	s.suspect(distrust.Restored, distrust.AllTables)
	s.compare("a b c")
	for pause := firstRetry; pause < 2*time.Hour; pause *= 4 {
		s.ahead += pause / 2
		s.compare("")
		s.ahead += pause / 2
		s.compare("b")
	}
	s.ahead += 1000 * time.Hour
	s.compare("")
	s.want(everything)
	if stored := string(s.store.Now().Values[formats.SettlingKey]); strings.Contains(stored, "id=4711") {
		t.Errorf("the settings have %s", stored)
	}
	for _, got := range s.store.Now().Settling(replicaUUID, s.source.UUID) {
		if !got.Ended || !slices.Equal(got.Unverified.Tables, []string{"d.b"}) {
			t.Errorf("got %+v", got)
		}
	}
}

// TestAllTables: a comparison of all tables makes way for a new suspicion, and goes on where it has stopped.
func TestAllTables(t *testing.T) {
	s := newSite(t)
	s.verdicts["c"] = compare.Table{Verdict: compare.Unverified, Reason: compare.StoppedEarly}
	s.suspect(distrust.Copied, distrust.AllTables)
	s.compare("a b c")
	s.suspect(distrust.OwnValues, named("d.a"))
	s.compare("a")
	s.want(everything)
	clear(s.verdicts)
	s.compare("c")
	s.want(none)
}

// TestUnknownName: it may be a view, or the former name of any table.
func TestUnknownName(t *testing.T) {
	s := newSite(t)
	s.suspect(distrust.Unreplicated, named("d.view"))
	s.compare("a b c")
	s.want(none)
}

func TestRecurringCause(t *testing.T) {
	s := newSite(t)
	repeat := func() {
		s.must(s.store.ChangeWrong(t.Context(), func(_ *roster.Roster, t distrust.Table, now time.Time) distrust.Table {
			t, _ = t.Recur(func(distrust.Record) bool { return true }, now.Add(time.Minute))
			return t
		}))
	}
	s.suspect(distrust.OwnValues, named("d.a"))
	repeat()
	s.compare("a")
	for range 2 {
		repeat()
		s.want(none)
		s.ahead = roster.RepeatEvery - time.Minute
		s.compare("")
		s.ahead = roster.RepeatEvery
		s.compare("a")
	}
	if doubts := s.store.Now().Wrong.Open(replicaUUID); len(doubts) != 1 {
		t.Errorf("got %+v", doubts)
	}

	// DDL is no repetition.
	s.ahead = 0
	s.suspect(distrust.OwnValues, named("d.b"))
	s.want("{[d.b] false}")
	s.compare("b")

	// Without an equal result, the table is suspect again.
	s.must(s.store.EndRepeated(t.Context(), func(distrust.Record) bool { return true }))
	s.want("{[d.a] false}")
}

// TestRareCause: a statement that runs every few minutes is known to recur from its second time on.
func TestRareCause(t *testing.T) {
	s := newSite(t)
	for _, want := range []int{0, 1} {
		s.suspect(distrust.OwnValues, named("d.a"))
		s.compare("a")
		s.want(none)
		if got := s.store.Now().Wrong.Open(replicaUUID); len(got) != want {
			t.Fatalf("got %+v, want %d records", got, want)
		}
	}
}
