package check

import (
	"cmp"
	"errors"
	"fmt"

	"kingbus/internal/base/input"
	"kingbus/internal/health"
	"kingbus/internal/settings/variable"
)

// distantLeader warns if commits wait for a leader that is far from the source, or has a slow disk.
func (f *findings) distantLeader(c Cluster) {
	p, g := c.Placement, c.Facts.Guarantee
	if p == nil || p.Detour() == "" || g == nil || !g.SemiSync {
		return
	}
	found := health.Finding{
		ID: "distant_leader", Text: "each commit pays a second round trip: " + p.Detour(),
		Command: "kingbus config set leader-placement=" + variable.PlacementNearSource,
		Next:    "or move the leader once, with `kingbus node transfer " + input.Shell(p.Nearer) + "`",
	}
	if p.DiskGain(p.Nearer) > 0 {
		found.Text = p.Detour()
	}
	if p.Mode == variable.PlacementNearSource {
		found.Command, found.Next = "", "the leader moves by itself"
		if p.Stays != "" {
			found.Next += ", but " + p.Stays
		}
	}
	f.warn(found)
}

// Replaces returns an error if the voter could not open the link, or could do less than the leader.
func (v Voter) Replaces(leader Voter) error {
	for _, own := range leader.Logins {
		if l := v.Like(own); !l.Works() && (own.Works() || own.Link) {
			return fmt.Errorf("%s cannot log in at %s: %s", v.Name, own.Address, cmp.Or(l.Error, "it has not tried"))
		}
	}
	if leader.Hook && leader.HookError == "" && (!v.Hook || v.HookError != "") {
		return errors.New(v.Name + " cannot run the switch-hook")
	}
	return nil
}
