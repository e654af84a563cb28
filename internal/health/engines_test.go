package health

import (
	"strings"
	"testing"

	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
)

func TestConvert(t *testing.T) {
	for table, want := range map[string]string{
		"wiki.searchindex": "run `ALTER TABLE wiki.searchindex ENGINE = InnoDB, ROW_FORMAT = DYNAMIC` on the source",
		"my-db.a`; b":      "run ALTER TABLE `my-db`.`a``; b` ENGINE = InnoDB, ROW_FORMAT = DYNAMIC on the source",
		"a.b.c":            "run `ALTER TABLE … ENGINE = InnoDB, ROW_FORMAT = DYNAMIC` on the source",
	} {
		if got := convert([]string{table}); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestErrantText(t *testing.T) {
	for text, explained := range map[string]bool{"1-1-36-77": true, "1-1-77": false} {
		set, err := gtid.ParseAnySet(text)
		if got := ErrantText(set); err != nil || strings.Contains(got, "range") != explained {
			t.Errorf("%s: got %q, %v", text, got, err)
		}
	}
}

// TestCrashedAdvice: the advice names the tables of the record, and none if that may lack some.
func TestCrashedAdvice(t *testing.T) {
	for want, scope := range map[string]distrust.Scope{
		"run `ALTER TABLE d.t ENGINE = InnoDB":    {Tables: []string{"d.t"}},
		"convert all tables without transactions": distrust.AllTables,
	} {
		c := &Case{State: instance.Of(nil, false), Name: "db2"}
		c.Source, c.NonTransactional = &instance.State{}, "any words"
		c.Records = []distrust.Record{{Reason: distrust.Crashed, Scope: scope}}
		next := crashedTables(c)[0].Next
		if !strings.Contains(next, want) || strings.Contains(next, "--table d.t") == scope.More {
			t.Errorf("%+v: %s", scope, next)
		}
	}
}
