package operate

import (
	"math/rand/v2"
	"slices"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/lexer"
)

// suspectTables returns the tables whose doubts a comparison of two servers can end.
func suspectTables(source, replica roster.Compared) (scope distrust.Scope) {
	for _, x := range roster.Unshared(source, replica) {
		// If a full comparison has not ended a doubt about all tables, it is not repeated each night.
		x.More = x.More && (replica.Last == nil || replica.Last.LastFull.Before(x.Found))
		scope = scope.Join(x.Scope)
	}
	return scope
}

// chooseSuspect is choose for a timer that has no full comparison to make. It limits r.cfg to the suspect tables.
func (r *comparing) chooseSuspect(
	source fleet.Listed, replicas []fleet.Listed, before []roster.Compared,
) (_ fleet.Listed, found bool) {
	known := map[string]roster.Compared{}
	for _, c := range before {
		known[c.Server] = c
	}
	for _, i := range rand.Perm(len(replicas)) { // one whose comparison always stops must not keep the others waiting
		scope := suspectTables(known[source.Name], known[replicas[i].Name])
		if scope.Empty() {
			continue
		}
		if !scope.More {
			r.selectWithin(scope)
		}
		return replicas[i], true
	}
	return fleet.Listed{}, false
}

// selectWithin leaves out the tables that are not in a scope.
func (r *comparing) selectWithin(scope distrust.Scope) {
	byFlags := r.cfg.Select
	r.cfg.Select = func(all []lexer.TableName) (_ []lexer.TableName, err error) {
		if byFlags != nil {
			if all, err = byFlags(all); err != nil {
				return nil, err
			}
		}
		all = slices.DeleteFunc(all, func(n lexer.TableName) bool { return !scope.Has(roster.NameOf(n)) })
		if len(all) == 0 {
			return nil, notDue("the suspect tables are excluded, or no longer exist")
		}
		return all, nil
	}
}
