package fleet

import (
	"slices"
	"testing"

	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
)

// TestNextLacks follows a lower limit of r1 through promotions.
func TestNextLacks(t *testing.T) {
	state := func(limit string) instance.State {
		if limit == "down" {
			return instance.State{}
		}
		return instance.Of(map[string]string{"max_connections": limit}, false)
	}
	lack := func(server, has, from string) health.Lack {
		l, s := health.Lack{Server: server, Kind: health.LacksVariable, Name: "max_connections", From: from}, state(has)
		l.Has, _ = l.At(&s)
		return l
	}
	source := func(name, limit string, found ...health.Finding) Listed {
		l := Listed{Source: true, state: state(limit), Findings: found}
		l.Name = name
		return l
	}
	replica := func(name, limit string, found ...health.Finding) Listed {
		l := source(name, limit, found...)
		l.Source = false
		return l
	}
	own, inherited := []health.Lack{lack("r1", "9", "db1")}, []health.Lack{lack("", "9", "db1")}
	found := health.Finding{Lacks: []health.Lack{lack("r1", "9", "")}}
	accepted := health.Finding{Accepted: true, Lacks: slices.Concat(found.Lacks, inherited)}
	for name, tc := range map[string]struct {
		stored []health.Lack
		list   []Listed
		want   []health.Lack
	}{
		"found":               {nil, []Listed{source("db1", "500"), replica("r1", "9", found)}, own},
		"accepted":            {own, []Listed{source("db1", "500"), replica("r1", "9", accepted)}, nil},
		"repaired":            {own, []Listed{source("db1", "500"), replica("r1", "500")}, nil},
		"replica down":        {own, []Listed{source("db1", "500"), replica("r1", "down")}, own},
		"replica removed":     {own, []Listed{source("db1", "500")}, nil},
		"source lost":         {own, []Listed{replica("r1", "9")}, own},
		"promoted":            {own, []Listed{source("r1", "9"), replica("db1", "down")}, inherited},
		"old source back":     {inherited, []Listed{source("r1", "9"), replica("db1", "500")}, inherited},
		"second failover":     {inherited, []Listed{source("db2", "9")}, inherited},
		"source repaired":     {inherited, []Listed{source("r1", "500")}, nil},
		"accepted at source":  {inherited, []Listed{source("r1", "9", accepted)}, nil},
		"changed on purpose":  {inherited, []Listed{source("r1", "9"), replica("db1", "9")}, nil},
		"after a switch back": {append(inherited, lack("db1", "500", "r1")), []Listed{source("db1", "500")}, nil},
	} {
		if got := nextLacks(tc.stored, tc.list); !slices.Equal(got, tc.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, tc.want)
		}
	}
}
