package monitor

import (
	"fmt"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/raftlog/cluster"
	"kingbus/test/kit/need"
)

func TestCheckMajorities(t *testing.T) {
	need.NoRace(t)
	// The members k1, k2 and so on have the given states.
	local := func(id uint64, name, states string) LocalInstance {
		c := api.Cluster{ID: id, Name: name}
		for i, state := range strings.Fields(states) {
			m := cluster.MemberStatus{Up: state != "down", Full: state == "full", Hangs: state == "hangs"}
			m.Name, m.Learner = fmt.Sprint("k", i+1), state == "learner"
			if state == "fetches" {
				m.Installing = &cluster.Progress{}
			}
			if state == "stopped" {
				m.Error = "connection refused"
			}
			c.Members = append(c.Members, m)
		}
		return LocalInstance{Name: name, Status: &api.Status{Cluster: c}}
	}
	first := func(states string) []LocalInstance { return []LocalInstance{local(1, "k1", states)} }
	for i, tc := range []struct {
		stopping []LocalInstance
		want     string
	}{
		{first("up up up"), ""},
		{first("up up up up down"), ""},
		{first("learner up"), ""},
		{first(""), ""},
		{first("up"), "0 of 1"},
		{first("up up"), "1 of 2"},
		{first("up up learner"), "1 of 2"},
		{first("up up down"), "1 of 3"},
		{first("up up stopped"), "1 of 3"},
		{first("up up full"), "1 of 3"},
		{first("up up hangs"), "1 of 3"},
		{first("up up fetches"), "1 of 3"},
		{append(first("up up up"), local(1, "k2", "up up up")), "without k1, k2"},
		{append(first("up up up"), local(2, "k2", "up up up")), ""},
		{append(first("up up up"), LocalInstance{Name: "silent"}), "unknown"},
	} {
		err := CheckMajorities(tc.stopping)
		if (err == nil) != (tc.want == "") || !strings.Contains(fmt.Sprint(err), tc.want) {
			t.Errorf("case %d: got %v, want %q", i, err, tc.want)
		}
	}
}
