package node

import (
	"testing"

	"kingbus/internal/failover/detect"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/raftlog/vfs"
)

// The verdict must not call clients of primary-listen protected while an older node can forward them.
func TestUncheckedPort(t *testing.T) {
	var n Node
	n.addresses = meta.NewSection[*mysqlctl.Node](&n.reports, "address")
	n.applications.section = meta.NewSection[forwardedReport](&n.reports, "forwarded")
	n.monitor = detect.NewMonitor(detect.MonitorConfig{
		Reports: &n.reports, Attempt: &n.attempt, FS: vfs.OS{}, Dir: t.TempDir(),
	})
	const address = `"address":{"host":"k2","port":3307}`
	for report, want := range map[string]bool{
		address: true, address + `,"forwarded":{"listens":false}`: false,
		address + `,"forwarded":{"listens":true}`:                        true,
		address + `,"forwarded":{"listens":true},"port":{"checks":true}`: false,
	} {
		if err := n.reports.Receive("k2", []byte("{"+report+"}")); err != nil {
			t.Fatal(err)
		}
		if got := n.uncheckedPort(); got != want {
			t.Errorf("with the report %s: got %t", report, got)
		}
	}
}
