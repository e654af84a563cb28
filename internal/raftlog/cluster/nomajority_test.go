package cluster

import (
	"testing"

	"kingbus/test/kit/bubble"
)

// TestDamagedWithoutMajority: one of three nodes is lost for good, and another one has lost the end of
// its log. No leader can have a majority without that node. It must say what an operator can do.
func TestDamagedWithoutMajority(t *testing.T) { bubble.Test(t, testDamagedWithoutMajority) }

func testDamagedWithoutMajority(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").impatient().start()
	for i := range 60 {
		g.propose(numbered(i, 5000))
	}
	g.converge(60)
	damaged := g.others(g.leader())[0]
	g.others(damaged)[0].close()
	damaged.known()
	damaged.crash(1)
	damaged.loseTail()
	log, said := told("needs a leader that has a majority without it")
	damaged.change = func(c *Config) { c.Log = log }
	damaged.start()
	g.await("it names the way out", func() bool { return len(said) > 0 })
}
