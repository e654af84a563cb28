package health

import (
	"testing"

	"kingbus/internal/mysql/instance"
)

// TestTablesBlockOnlyCopies: the status, the console and a failover do not read the tables, because that can take
// long. With any other effect, they would disagree with `kingbus check`.
func TestTablesBlockOnlyCopies(t *testing.T) {
	const slow = instance.Tables | instance.Files | instance.Schema | instance.Keyless
	for _, r := range rules {
		if r.part&slow != 0 && (r.source|r.replica)&^(BlocksCopy|anyBackup|Warning|Remark) != 0 {
			t.Errorf("%s needs the tables, and blocks more than a copy or a backup", r.id)
		}
	}
}
