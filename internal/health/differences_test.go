package health

import (
	"strings"
	"testing"

	"kingbus/internal/mysql/wire"
)

func variable(name, ofSource, own string) func(*site) {
	return func(s *site) { s.source.Variables[name], s.it.Variables[name] = ofSource, own }
}

func schedulers(ofSource, own string) func(*site) {
	return both(variable(scheduler, ofSource, own), func(s *site) { s.HasEvents = true })
}

func listed(table, ofSource, own string) func(*site) {
	return func(s *site) {
		s.source.Inventory = map[string][]string{table: strings.Fields(ofSource)}
		s.it.Inventory = map[string][]string{table: strings.Fields(own)}
	}
}

func plainClient(s *site) {
	shopConnects("10.0.0.7:5000", "%", "%")(s)
	s.source.Inventory = map[string][]string{"mysql.user": {"shop@%"}, "performance_schema.threads": {"shop@10.0.0.7"}}
}

func TestDifferences(t *testing.T) {
	const events = "information_schema.events"
	denied := func(table string) func(*site) {
		return func(s *site) { s.source.Refuse = map[string]error{table: wire.Errorf(wire.ErTableAccessDenied, "no")} }
	}
	for i, tc := range []struct {
		trait  func(*site)
		effect Effect // 0 is no finding
		want   string
	}{
		{variable("new_token", "private", "private2"), Remark, "new_token"},
		{variable("init_connect", "SET @k='private'", ""), Warning, "init_connect"},
		{variable("ngram_token_size", "1", "2"), Warning, "ngram_token_size"},
		{variable("datadir", "/a", "/b"), 0, ""},
		{both(variable("new_one", "1", "2"), set("version=9.7.5")), 0, ""},
		{listed("mysql.component", "a b", "b"), Warning, "lacks components of the source: a "},
		{listed("mysql.func", "", "f"), Remark, "the source lacks: f "},
		{both(listed("mysql.func", "f", "f"), denied("mysql.func")), 0, ""},
		{both(denied("mysql.component"), func(s *site) { s.source.Set("policy.length=8") }), Remark, "policy.length"},
		{plainClient, Remark, "shop@% connect without TLS"},
		{both(plainClient, denied("FROM performance_schema.threads WHERE conn")), Remark, "shop@% may connect"},
		{both(plainClient, listed("mysql.user", "shop@%", "")), 0, ""},
		{schedulers("ON", "OFF"), 0, ""},
		{schedulers("ON", "ON"), 0, ""},
		{schedulers("OFF", "ON"), Warning, "would start events"},
		{both(schedulers("ON", "ON"), listed(events, "d.e", "d.e")), Warning, "also run at this replica: d.e"},
		{both(schedulers("ON", "OFF"), listed(events, "d.e", "d.e d.own")), Warning, "only there: d.own "},
	} {
		s := newSite(true)
		tc.trait(s)
		found := s.judge(t)
		var effect Effect
		for _, f := range found {
			effect |= f.Effects
		}
		if got := found.Line(); effect != tc.effect || !strings.Contains(got, tc.want) ||
			strings.Contains(got, "private") {
			t.Errorf("case %d: got %q with the effects %b, want %q", i, got, effect, tc.want)
		}
	}
}
