package gtid

import "testing"

// TestReachedManyDomains: for each domain, Reached looks only at the SIDs of that domain.
func TestReachedManyDomains(t *testing.T) {
	const domains = 10_000
	var list []GTID
	for domain := range uint32(domains) {
		list = append(list, GTID{MariaSID(2*domain, 0), 9}, GTID{MariaSID(2*domain, 1<<32-1), 5})
	}
	set := FromBinlogState(list)
	visited := 0
	for domain := range uint32(2 * domains) {
		visited += len(set.ofDomain(domain))
	}
	if visited != len(list) {
		t.Errorf("%d SIDs are visited in a set of %d", visited, len(list))
	}
	for g, want := range map[GTID]bool{
		{MariaSID(10, 3), 9}: true, {MariaSID(10, 3), 10}: false,
		{MariaSID(11, 3), 0}: true, {MariaSID(11, 3), 1}: false,
	} {
		p := set.Position().Clone()
		p.Add(g)
		if got := set.Reached(p); got != want {
			t.Errorf("with %s: %v", g, got)
		}
	}
}
