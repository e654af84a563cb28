package monitor

import (
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/health/verdict"
	"kingbus/test/kit/need"
)

func TestStatusBeginsWithVerdict(t *testing.T) {
	need.NoRace(t)
	crash := verdict.Summarize(verdict.Facts{Managed: true, Ending: verdict.EndCrash},
		verdict.Situation{Since: time.Unix(60, 0)})
	const want = "writes         APPLICATIONS CANNOT WRITE since 1970-01-01 00:01:00 UTC (2m ago)\n" +
		"  why          the source has crashed\n  what to do   start the source"
	var out strings.Builder
	st := api.Status{Now: time.Unix(180, 0), Verdict: &crash, Source: api.Source{Address: "db:3306"}}
	if err := printStatus(&out, st); err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(out.String(), want) {
		t.Errorf("the status does not begin with %q:\n%s", want, out.String())
	}
}
