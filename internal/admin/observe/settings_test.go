package observe

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/verdict"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/raftlog/meta"
)

type values = map[string]json.RawMessage

func crashed() (string, verdict.Verdict) {
	return "db1:3306", verdict.Of(
		verdict.Facts{Ending: verdict.EndCrash, Guarantee: &verdict.Guarantee{SemiSync: true}},
	)
}

// lines returns each event as one line.
func lines(events []journal.Event) (out []string) {
	for _, e := range events {
		parts := []string{string(e.Kind), e.What, e.Cause, e.Loss, e.Next, e.By}
		out = append(out, strings.Join(slices.DeleteFunc(parts, func(s string) bool { return s == "" }), " | "))
	}
	return out
}

func TestSettings(t *testing.T) {
	const account = `{"user":"u","host":"%","plugin":"p","verifier":["s3cret"],"privileges":["A"],"id":"1"}`
	for _, c := range []struct{ key, old, now, want string }{
		{"variables", `{"a":1,"b":"x"}`, `{"a":2,"b":"x"}`, "variable a: 1 -> 2"},
		{"variables", ``, `{"a":"auto"}`, "variable a: (not set) -> auto"},
		{"variables", `{"a":true}`, `null`, "variable a: true -> (not set)"},
		{"account/u@%", ``, account, "account u@% added: plugin p, privileges [A]"},
		{"account/u@%", account, strings.Replace(account, "s3", "S3", 1), "account u@%: password changed"},
		{"account/u@%", account, strings.Replace(account, `"A"`, `"B"`, 1), "account u@%: privileges [A] -> [B]"},
		{"account/u@%", account, ``, "account u@% removed"},
		{"account/u@%", account, account, ""},
		{"source", ``, `{"host":"h","password":"s3cret"}`, "source: host (not set) -> h, password changed"},
		{"source", `{"password":"s3cret"}`, ``, "source: password changed"},
		{"server/a", ``, `{"host":"h","port":1,"password":"s3cret"}`, "managed server a added: host h, port 1"},
		{"server/a", `{"host":"h"}`, `{"host":"h","unguarded":"why"}`, ""},
		{"slots/s", `{"file":"b.1","moved":"1"}`, `{"file":"b.2","moved":"2"}`, ""},
		{"slots/s", `{"file":"b.1"}`, `{"file":"b.1","lost":"too old"}`, "slot s: lost (not set) -> too old"},
		{"semi-sync", ``, `"aside"`, "role of kingbus in semi-sync: (not set) -> aside"},
		{"archive", `{"next":"b.1"}`, `{"next":"b.2"}`, ""},
		{"guarantee", ``, `{"semi_sync":true}`, ""},
		{"imports", ``, `[{"gtids":"11111111-1111-1111-1111-111111111111:1"}]`, "gtids_imported | the source has " +
			"GTIDs that are in no binlog; replicas do not get their rows | " +
			"its gtid_purged has got 11111111-1111-1111-1111-111111111111:1"},
		{"journal/1", ``, `{"what":"x"}`, ""},
	} {
		before := meta.Settings{Values: values{c.key: json.RawMessage(c.old)}}
		got := strings.Join(lines(Change(t.Context(), before, values{c.key: json.RawMessage(c.now)}, crashed)), "\n")
		if got = strings.TrimPrefix(got, "setting_changed | "); got != c.want {
			t.Errorf("%s from %s to %s:\ngot  %s\nwant %s", c.key, c.old, c.now, got, c.want)
		}
	}
}

// TestNoSecrets: no setting shows a secret, nor a field that a later version adds.
func TestNoSecrets(t *testing.T) {
	secrets := func(s string) json.RawMessage {
		return meta.Encode(map[string]any{"password": s, "verifier": []string{s}, "key": s, "later": s})
	}
	states := []json.RawMessage{nil, secrets("s3cret1"), secrets("s3cret2")}
	for _, r := range formats.Records() {
		key := strings.Replace(r.Name, "/", "/name", 1)
		if s, _ := subjectOf(r.Name); r.Kind != formats.Setting || key == formats.VariablesKey || s.plain {
			continue
		}
		for _, old := range states {
			for _, now := range states {
				got := lines(Change(t.Context(), meta.Settings{Values: values{key: old}}, values{key: now}, crashed))
				if strings.Contains(strings.Join(got, ""), "s3cret") {
					t.Errorf("%s: %s", key, got)
				}
			}
		}
	}
}

func TestManySettings(t *testing.T) {
	change := values{}
	for i := range 100 {
		change[fmt.Sprint("account/", i)] = json.RawMessage(`{"plugin":"p"}`)
	}
	got := Change(t.Context(), meta.Settings{}, change, crashed)
	if len(got) != maxPerChange || !strings.HasPrefix(got[maxPerChange-1].What, "81 more") {
		t.Error(lines(got))
	}
}

// TestSwitch: the beginning and the result of a switch are events, but not its steps.
func TestSwitch(t *testing.T) {
	type sw = roster.Switch
	auto := func(step roster.Step, err string) sw {
		return sw{ID: 1, Failover: true, Automatic: true, From: "a", To: "b", Step: step, Error: err}
	}
	planned := func(step roster.Step, err string) sw {
		return sw{ID: 2, From: "b", To: "a", Step: step, Error: err}
	}
	now := meta.Settings{Values: values{}}
	for _, c := range []struct {
		next sw
		want string
	}{
		{
			sw{ID: 1, Failover: true, Automatic: true, Step: roster.StepCheck},
			"failover_begun | automatic failover from db1:3306 | a majority of the nodes has lost the source " +
				"(the source has crashed) | nothing is lost: kingbus has every commit that the source has confirmed",
		},
		{auto(roster.StepFence, ""), ""},
		{auto(roster.StepDone, "fence a"), "failover_done | b is the source in place of a | fence a"},
		{planned(roster.StepCheck, ""), "switchover_begun | switchover from b to a"},
		{planned(roster.StepUndo, "late"), "switchover_failed | switchover from b to a was given up | late"},
		{planned(roster.StepFailed, "late"), ""},
		{sw{ID: 3, To: "b", Step: roster.StepCheck}, "switchover_begun | switchover from db1:3306 to b"},
		{
			sw{ID: 3, From: "b", To: "b", Step: roster.StepFailed, Error: "no"},
			"switchover_failed | b was the source already, so the switchover has changed nothing | no",
		},
	} {
		change := values{switchKey: meta.Encode(c.next)}
		if c.next.Step != roster.StepCheck {
			change["source"] = json.RawMessage(`{"stopped":true}`)
		}
		if got := strings.Join(lines(Change(t.Context(), now, change, crashed)), "\n"); got != c.want {
			t.Errorf("%s:\ngot  %s\nwant %s", c.next.Step, got, c.want)
		}
		now.Values[switchKey] = change[switchKey]
	}
}

func TestForcedFailover(t *testing.T) {
	values := map[string]json.RawMessage{
		switchKey: json.RawMessage(`{"id":"7","step":"check","failover":true}`), forcedKey: json.RawMessage(`7`),
	}
	source := func() (string, verdict.Verdict) { return "db1:3306", verdict.Verdict{} }
	events := Change(t.Context(), meta.Settings{}, values, source)
	if len(events) != 1 || events[0].What != "forced failover from db1:3306" {
		t.Errorf("events: %+v", events)
	}
}
