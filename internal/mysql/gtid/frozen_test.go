package gtid

import "testing"

// TestFrozen: a change of a copy has the effect that it has on a clone, and leaves the frozen set
// as it is.
func TestFrozen(t *testing.T) {
	const text = "0-2-50,0-1-100,7-1-3"
	next := GTID{MariaSID(0, 2), 101}
	for name, change := range map[string]func(*Set){
		"Add":      func(s *Set) { s.Add(next) },
		"AddAfter": func(s *Set) { s.AddAfter(next, Set{}) },
		"AddSet":   func(s *Set) { s.AddSet(FromBinlogState([]GTID{next})) },
		"Position": func(s *Set) {
			p := s.Position()
			p.Add(next)
			*s = FromBinlogState(p.All())
		},
	} {
		set, err := ParseAnySet(text)
		if err != nil {
			t.Fatal(err)
		}
		want, frozen := set.Clone(), set.Frozen()
		got := frozen
		change(&got)
		change(&want)
		if frozen.String() != text || got.String() != want.String() {
			t.Errorf("%s: the frozen set is %v, and its copy %v; want %s and %v", name, frozen, got, text, want)
		}
	}
}
