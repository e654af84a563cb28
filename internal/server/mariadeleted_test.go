package server

import (
	"strings"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/stream"
	"kingbus/test/kit/binlogtest"
)

// TestMariaDeletedDomain: after FLUSH BINARY LOGS DELETE_DOMAIN_ID, the position of a dump no
// longer names the domain. A replica with these data must not get the domain again. One that is
// older must get it.
func TestMariaDeletedDomain(t *testing.T) { virtual(t, testMariaDeletedDomain) }

func testMariaDeletedDomain(t *testing.T) {
	r := newRig(t)
	r.follow(stream.Source{
		ServerID: 7, Version: binlogtest.MariaVersion, Variables: map[string]string{"binlog_checksum": "CRC32"},
	})
	w := &binlogtest.Maria{Writer: binlogtest.Writer{ServerID: 7, Time: 1700000000, Checksum: binlog.ChecksumCRC32}}
	add := func(name string, list ...gtid.GTID) {
		content := w.Begin([]byte(binlog.Magic), name)
		for _, g := range list {
			content = w.Transaction(content, g, 100)
		}
		r.addFile(name, content, 1)
	}
	check := func(want map[string]int) {
		t.Helper()
		for have, n := range want {
			got := askMaria(t, r, have)
			if strings.Count(got, "\nGtid ") != n || !strings.Contains(got, "EOF") {
				t.Errorf("at %q, want %d transactions:\n%s", have, n, got)
			}
		}
	}
	add("binlog.000001", mariaGTID(0, 7, 1), mariaGTID(5, 7, 1), mariaGTID(5, 7, 2), mariaGTID(0, 7, 2))
	w.State = gtid.FromBinlogState([]gtid.GTID{mariaGTID(0, 7, 2)})
	add("binlog.000002", mariaGTID(0, 7, 3))
	add("binlog.000003", mariaGTID(0, 7, 4), mariaGTID(6, 7, 1))
	check(map[string]int{"": 7, "0-7-1": 6, "0-7-2,5-7-1": 4, "0-7-2,5-7-2": 3, "0-7-2": 3, "0-7-4": 1})
	if err := r.stream.Purge(t.Context(), "binlog.000002"); err != nil {
		t.Fatal(err)
	}
	check(map[string]int{"0-7-2": 3, "0-7-4,6-7-1": 0})
}
