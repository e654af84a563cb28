package fleet

import (
	"strings"
	"testing"

	"kingbus/internal/failover/roster"
)

func TestPlanCA(t *testing.T) {
	file := roster.CAFile{Path: "/ca", CA: "a"}
	for _, c := range []struct {
		file    roster.CAFile
		other   *NodeCA
		why     string
		unknown bool
	}{
		{file, &NodeCA{CA: "a"}, "", false},
		{file, nil, "k2 has not reported", true},
		{file, &NodeCA{}, "k2 is not from the cluster's CA", false},
		{file, &NodeCA{CA: "a", Lacks: "lb"}, "not valid for its address lb", false},
		{roster.CAFile{}, &NodeCA{CA: "a"}, "lacks the cluster's present CA", false},
		{roster.CAFile{Path: "/ca", CA: "lost"}, nil, "lacks the cluster's present CA", false},
	} {
		got := planCA(c.file, map[string]*NodeCA{"k1": {CA: "a"}, "k2": c.other})
		if !strings.Contains(got.why, c.why) || got.Unknown != c.unknown || got.File == file != (c.why == "") {
			t.Errorf("%+v, %+v: got %+v", c.file, c.other, got)
		}
	}
}
