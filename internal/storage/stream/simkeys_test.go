package stream

import (
	"flag"

	"kingbus/internal/raftlog/datakey"
	"kingbus/test/kit/keytest"
)

var simEncrypt = flag.Bool("encrypt", false, "encrypt in all histories, not only in each seventh one")

// chooseKey turns the encryption on, or changes the key, before some starts of a node. A small disk is
// encrypted from the beginning, because the first data key needs space.
func (m *sim) chooseKey(n *simNode) {
	switch {
	case m.seed%7 != 0 && !*simEncrypt:
	case n.key == nil && (m.profile.space.disk > 0 || m.rng.IntN(3) > 0):
		n.key = datakey.Identities{keytest.New(m.t)}
	case n.key != nil && m.rng.IntN(4) == 0:
		n.key = datakey.Identities{n.key[0], keytest.New(m.t)}
	}
}

// rotateKey sometimes changes the key of a running node.
func (m *sim) rotateKey(n *simNode) {
	if s := n.stream(); s != nil && n.key != nil && !m.healed && m.rng.IntN(20) == 0 {
		n.key = datakey.Identities{n.key[0], keytest.New(m.t)}
		err := s.node.Keys().Rotate(n.key) // the disk may be full, or fail
		m.log.Info("SIM rotate", "node", n.name, "error", err)
	}
}
