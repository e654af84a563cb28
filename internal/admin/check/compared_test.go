package check

import (
	"testing"

	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
)

// TestNeverCompared: a site that compares nothing gets remarks, but no warning that --strict would count.
func TestNeverCompared(t *testing.T) {
	var c Cluster
	got := briefAfter(func(site *Cluster) {
		replica := &site.Servers.Replicas[0]
		replica.State.Replicating = true
		replica.Findings = health.OfDefinitions("db2", instance.Missing{Unknown: "it takes too long"}, nil)
		site.Servers.Compared = []roster.Compared{{Server: "db2"}}
		c = *site
	})
	remarks := health.Findings(OfCluster(c).Remarks)
	if got != "yes yes yes yes | |" || !remarks.Contains("never_compared") || !remarks.Contains("tables_not_compared") {
		t.Errorf("got %q, and the remarks %v", got, remarks)
	}
}
