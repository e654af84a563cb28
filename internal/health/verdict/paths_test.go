package verdict

import "testing"

func TestPaths(t *testing.T) {
	well, ready := Path{Node: "k1"}, Path{Node: "k2", Fault: "fails"}
	withdrawn, down, serving := ready, ready, ready
	withdrawn.Withdrawn, down.Down, serving.Unsure = true, true, true
	for _, tc := range []struct {
		paths    []Path
		harm     string
		code     WritesCode
		headline string
	}{
		{nil, "", WritesFree, "applications can write to the source"},
		{[]Path{well, down}, "", WritesFree, "applications can write to the source"},
		{[]Path{well, withdrawn}, "", WritesFree, "applications can write to the source, but not through each node"},
		{[]Path{well, ready}, "", WritesBlocked, "applications cannot connect through k2"},
		{[]Path{down, withdrawn}, "", WritesBlocked, "applications cannot connect through any node"},
		{[]Path{down, serving}, "", WritesUnknown, unknownHeadline},
		{[]Path{well, down}, "locks", WritesBlocked, "some applications cannot write to the source"},
	} {
		f := Facts{Linked: true, Paths: tc.paths, Orphans: []Orphans{{Node: "k2", Count: 1, Harm: tc.harm}}}
		if got := Summarize(f, Situation{}); got.Writes.Code != tc.code || got.Headline != tc.headline {
			t.Errorf("%+v: got %s: %+v", tc, got.Headline, got.Writes)
		}
	}
}
