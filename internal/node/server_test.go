package node

import (
	"testing"
	"time"

	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/bubble"
)

// TestAccountsCutOff: the other nodes may have accepted a new password. A node that is cut off must
// not answer with error 1045, which stops a replica for good.
func TestAccountsCutOff(t *testing.T) {
	for name, after := range map[string]int{"leader": 0, "follower": 1} {
		bubble.Run(t, name, func(t *testing.T) {
			g := newTrio(t)
			i := (g.leader() + after) % 3
			n := &Node{core: &core{stream: g.node(i).Stream}}
			if doubt := n.refreshAccounts(t.Context()); doubt != nil {
				t.Errorf("in the cluster: %v", doubt)
			}
			g.cut[i].Store(true)
			for _, when := range []string{"at once", "later"} {
				if doubt := n.refreshAccounts(t.Context()); doubt == nil || doubt.Code != wire.ErServerShutdown {
					t.Errorf("cut off, %s: %v", when, doubt)
				}
				if n.cutOff() {
					t.Errorf("%s, the node already distrusts its accounts", when)
				}
				time.Sleep(cutOffAfter * 3 / 4)
			}
			if !n.cutOff() {
				t.Error("the node still relies on its accounts")
			}
			g.cut[i].Store(false)
			time.Sleep(cutOffAfter)
			if n.cutOff() {
				t.Error("the node is back, but distrusts its accounts")
			}
		})
	}
}
