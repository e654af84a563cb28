package prepare

import (
	"testing"

	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/test/kit/instancetest"
)

// TestBareCopy: a MariaDB without tables counts as a copy only while its source has none either.
func TestBareCopy(t *testing.T) {
	st, err := instance.Read(t.Context(), instancetest.MariaDB("2"), health.Parts)
	if err != nil {
		t.Fatal(err)
	}
	st.ReadOnly = true
	if st.Applied, err = gtid.ParsePosition("0-1-1"); err != nil {
		t.Fatal(err)
	}
	for name, change := range map[string]func(src, s *server){
		"restored":              func(_, _ *server) {},
		"the source has tables": func(src, _ *server) { src.hasData = true },
		"writable":              func(_, s *server) { s.ReadOnly = false },
		"just installed":        func(src, s *server) { s.Applied = src.Applied },
	} {
		src, s := &server{managed: true}, &server{State: st}
		change(src, s)
		p := &Plan{servers: []*server{src, s}}
		if got := p.isBareCopy(s); got != (name == "restored") {
			t.Errorf("%s: %v", name, got)
		}
	}
}
