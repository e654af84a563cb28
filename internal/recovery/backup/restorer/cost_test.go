package restorer

import (
	"strings"
	"testing"

	"kingbus/internal/storage/archive/backups"
)

func TestCostText(t *testing.T) {
	idle := &backups.Cost{FetchSeconds: 90, ReplaySeconds: 2, BackupBytes: 1 << 30, DiskBytes: 3 << 30}
	busy := *idle
	busy.BinlogBytes = 1 << 20
	for want, costs := range map[string][]*backups.Cost{
		"unknown until": {nil},
		"1m30s to fetch 1.0 GiB, 2s to replay 1.0 MiB, and 3.0 GiB of disk": {idle, &busy, nil},
		"3.0 GiB of disk; it had nothing to replay":                         {&busy, idle},
	} {
		var all []backups.Backup
		for _, c := range costs {
			all = append(all, backups.Backup{Tests: []backups.Result{{Cost: c}}})
		}
		if got := CostText(lastMeasured(all)); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
