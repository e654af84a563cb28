package verdict

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"kingbus/internal/health"
)

// TestMariaDBEnds: a MariaDB closes its sessions at a shutdown as it does in a crash.
func TestMariaDBEnds(t *testing.T) {
	if text := Of(Facts{MariaDB: true, Ending: EndCrash}).Writes.Text; !strings.Contains(text, "or was stopped") {
		t.Errorf("the verdict says %q", text)
	}
}

func TestOf(t *testing.T) {
	timeout := func(f *Facts) {
		f.Guarantee = &Guarantee{SemiSync: true, Risks: []string{"a timeout"}, Bypasses: []string{"a timeout"}}
	}
	lost := func(how Ending) func(*Facts) {
		return func(f *Facts) { f.Linked, f.Witnessed, f.Ending = false, false, how }
	}
	accept := func(f *Facts) { f.AcceptLoss = true }
	afterCrash := func(f *Facts) { f.AcceptCrash = true }
	answers := func(f *Facts) { f.AnswersAt = "db1:3306" }
	unseen := func(f *Facts) { f.Guarantee = nil }
	promoting := func(f *Facts) { f.Switching, f.Promoting = true, true }
	stopped := func(f *Facts) { f.Stopped = true }
	unsynced := func(f *Facts) { f.Guarantee.Risks = []string{"sync_binlog"} }
	rebooted := func(f *Facts) { f.Unwatched = true }
	type changes []func(*Facts)
	for name, tc := range map[string]struct {
		changes
		want string // the codes of writes, loss and failover
	}{
		"all is well":           {nil, "free nothing ready"},
		"no direct session":     {changes{func(f *Facts) { f.Witnessed = false }}, "free nothing ready"},
		"failover is off":       {changes{func(f *Facts) { f.Auto = false }}, "free nothing manual"},
		"another tool":          {changes{func(f *Facts) { f.Auto, f.Follow = false, true }}, "free nothing follow"},
		"not managed":           {changes{func(f *Facts) { f.Managed = false }}, "free nothing blocked"},
		"starts writable":       {changes{func(f *Facts) { f.Unguarded = "why" }}, "free nothing blocked"},
		"paused":                {changes{func(f *Facts) { f.Pause = 1 }, accept}, "free nothing blocked"},
		"within the hour":       {changes{func(f *Facts) { f.Replaced = true }, accept}, "free nothing blocked"},
		"no candidate":          {changes{func(f *Facts) { f.NoCandidate = "why" }}, "free nothing blocked"},
		"stopped":               {changes{lost(EndUnknown), stopped}, "blocked unknown blocked"},
		"promoting":             {changes{lost(EndUnknown), stopped, timeout, promoting}, "blocked possible switching"},
		"starved":               {changes{func(f *Facts) { f.Guarantee.Starved = true }}, "blocked nothing ready"},
		"an import":             {changes{func(f *Facts) { f.Unimported = "db2" }}, "free possible ready"},
		"in a switch":           {changes{func(f *Facts) { f.Switching = true }}, "blocked nothing ready"},
		"stalled":               {changes{func(f *Facts) { f.Stalled = true }, accept}, "blocked nothing blocked"},
		"a dead proxy":          {changes{lost(EndUnknown), answers, accept}, "blocked unknown blocked"},
		"the proxy is back":     {changes{answers}, "free nothing ready"},
		"silent":                {changes{lost(EndUnknown)}, "blocked unknown ready"},
		"crash":                 {changes{lost(EndCrash)}, "blocked nothing ready"},
		"shutdown, read":        {changes{lost(EndRead)}, "blocked nothing ready"},
		"shutdown":              {changes{lost(EndShutdown)}, "blocked possible blocked"},
		"shutdown, accepted":    {changes{lost(EndShutdown), accept}, "blocked possible ready"},
		"shutdown with a link":  {changes{func(f *Facts) { f.Ending = EndShutdown }}, "free possible blocked"},
		"unwatched":             {changes{rebooted, lost(EndUnknown)}, "blocked unknown blocked"},
		"unwatched, crash":      {changes{rebooted, lost(EndCrash)}, "blocked unknown blocked"},
		"unwatched, a link":     {changes{rebooted}, "free unknown blocked"},
		"unwatched, accepted":   {changes{rebooted, lost(EndUnknown), accept}, "blocked unknown ready"},
		"sync_binlog, silent":   {changes{unsynced, lost(EndUnknown)}, "blocked possible ready"},
		"timeout":               {changes{timeout}, "free possible blocked"},
		"after-crash":           {changes{timeout, afterCrash}, "free possible after_crash"},
		"after-crash, crash":    {changes{timeout, afterCrash, lost(EndCrash)}, "blocked possible ready"},
		"after-crash, silent":   {changes{timeout, afterCrash, lost(EndUnknown)}, "unknown possible blocked"},
		"after-crash, shutdown": {changes{afterCrash, lost(EndShutdown)}, "blocked possible blocked"},
		"suspect":               {changes{func(f *Facts) { f.Suspect = []string{"r1"} }}, "free unknown ready"},
		"timeout, a proxy":      {changes{timeout, func(f *Facts) { f.Witnessed = false }}, "free possible blocked"},
		"timeout, silent":       {changes{timeout, lost(EndUnknown)}, "unknown possible blocked"},
		"timeout, shutdown":     {changes{timeout, lost(EndRead)}, "blocked possible blocked"},
		"timeout, crash":        {changes{timeout, lost(EndCrash)}, "blocked possible blocked"},
		"timeout, accepted":     {changes{timeout, lost(EndUnknown), accept}, "unknown possible ready"},
		"never seen, silent":    {changes{unseen, lost(EndUnknown)}, "unknown unknown blocked"},
		"never seen, crash":     {changes{unseen, lost(EndCrash)}, "blocked unknown blocked"},
		"just promoted, crash": {
			changes{unseen, lost(EndCrash), func(f *Facts) { f.PromotedStrict = true }}, "blocked unknown ready",
		},
	} {
		f := Facts{Auto: true, Linked: true, Managed: true, Witnessed: true, Candidate: "r1"}
		f.Guarantee = &Guarantee{SemiSync: true}
		for _, change := range tc.changes {
			change(&f)
		}
		v := Of(f)
		if got := fmt.Sprintf("%s %s %s", v.Writes.Code, v.Loss.Code, v.Failover.Code); got != tc.want {
			t.Errorf("%s: %s, want %s: %+v", name, got, tc.want, v)
		}
		checkTexts(t, name, f, v)
	}
}

// checkTexts checks that the texts of a verdict fit its codes.
func checkTexts(t *testing.T, name string, f Facts, v Verdict) {
	t.Helper()
	hindered := v.Failover.Code == FailoverBlocked || v.Failover.Code == FailoverAfterCrash
	if hindered != (v.Failover.Next != "") {
		t.Errorf("%s: the next step is %q", name, v.Failover.Next)
	}
	if said := v.Loss.Text + v.Failover.Text + v.Failover.Next; f.Linked &&
		(strings.Contains(said, "could not read") || strings.Contains(said, "start the source")) {
		t.Errorf("%s: the link works, but the verdict is %+v", name, v)
	}
	if running := v.Loss.Code == LossNothing && f.Ending == EndUnknown; running != (v.Loss.Except != "") {
		t.Errorf("%s: the exception is %q", name, v.Loss.Except)
	}
}

// TestCannotFollow: with kingbus_failover=follow, the verdict says why kingbus stays at a lost source.
func TestCannotFollow(t *testing.T) {
	for want, f := range map[string]Facts{
		"CANNOT FOLLOW: a, b accept writes":   {Follow: true, Managed: true, NoCandidate: "a, b accept writes"},
		"the source is not a managed server":  {Follow: true},
		"follows the server that it promotes": {Follow: true, Managed: true},
	} {
		if got := Of(f).Failover; got.Code != FailoverFollow || !strings.Contains(got.Text, want) {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
}

// TestExceptions: "nothing is lost" names an accepted finding, and a spare with suspect tables.
func TestExceptions(t *testing.T) {
	loss := Of(Facts{
		Linked:        true,
		Guarantee:     &Guarantee{SemiSync: true},
		Candidate:     "r1",
		Accepted:      health.Accepted{{ID: health.BinlogFilter, Text: "scratch"}},
		SuspectSpares: []string{"r2"},
	}).Loss
	for text, want := range map[string]bool{"scratch": true, "r1": false, "r2": true} {
		if loss.Code != LossNothing || strings.Contains(loss.Except, text) != want {
			t.Errorf("%s: %+v", text, loss)
		}
	}
}

// TestExceptionsByFlavour: MariaDB's own exceptions stay after its end, and do not prevent its replacement.
func TestExceptionsByFlavour(t *testing.T) {
	for want, f := range map[string]Facts{
		"":                                      {Ending: EndCrash, PortWindow: true},
		"unseen_stop semi_sync_off":             {Linked: true, Witnessed: true},
		"unseen_stop port_window semi_sync_off": {Linked: true, Witnessed: true, PortWindow: true},
		"unwatched_stop semi_sync_off":          {},
		"mariadb_stop mariadb_cancel port_window":               {MariaDB: true, Ending: EndCrash, PortWindow: true},
		"unseen_stop mariadb_stop mariadb_cancel semi_sync_off": {MariaDB: true, Linked: true, Witnessed: true},
	} {
		f.Auto, f.Managed, f.Guarantee = true, true, &Guarantee{SemiSync: true}
		v := Of(f)
		var ids []string
		for _, e := range v.Loss.Exceptions {
			ids = append(ids, string(e.ID))
		}
		if got := strings.Join(ids, " "); got != want || v.Failover.Code != FailoverReady {
			t.Errorf("got %q, want %q: %+v", got, want, v)
		}
		for _, e := range v.Loss.Exceptions.DirectOnly() {
			if !v.Loss.Names(e.ID, false) || v.Loss.Names(e.ID, true) {
				t.Errorf("%s must apply to direct clients only", e.ID)
			}
		}
	}
}

// TestExceptionsDocumented: the page about the guarantees has a row for each ID.
func TestExceptionsDocumented(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	ids := regexp.MustCompile(`ExceptionID = "(\w+)"`).FindAllStringSubmatch(read("exceptions.go"), -1)
	if len(ids) == 0 {
		t.Error("no ID was found")
	}
	page := read("../../../docs/guarantees.md")
	for _, id := range ids {
		if !strings.Contains(page, "| `"+id[1]+"` |") {
			t.Errorf("docs/guarantees.md lacks the exception %s", id[1])
		}
	}
}

func TestAdviceNamesTheServer(t *testing.T) {
	for want, f := range map[string]Facts{
		"rejoin db1`": {Managed: true, Linked: true, Replaced: true, Source: "db2", Former: "db1"},
		"rejoin db2`": {Managed: true, Ending: EndShutdown, Source: "db2", Former: "db1"},
	} {
		if _, next := obstacle(f); !strings.Contains(next, want) {
			t.Errorf("the advice lacks %q: %s", want, next)
		}
	}
}
