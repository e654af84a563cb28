package mysqlctl

import (
	"strings"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/binlogtest"
)

// TestObstacleHasNoData: the text of this error becomes the field "obstacle" of /api/v1/servers and
// /api/v1/topology. The read-only token gets both, and must see neither statements nor rows.
func TestObstacleHasNoData(t *testing.T) {
	for statement, want := range map[string]string{
		"UPDATE shop.cards SET number = 'a-secret'":             "of the type UPDATE;",
		"/* secret */ create\n user u IDENTIFIED BY 'a-secret'": "of the type CREATE USER;",
		"ANALYZE UPDATE secret SET v = 2":                       "a statement that may change data;",
		"/*M! DROP TABLE */ flush , secret":                     "of the type DROP TABLE;",
		"DROP secret":                                           "of the type DROP;",
		"secret":                                                "a statement that may change data;",
	} {
		w := binlogtest.Maria{Writer: binlogtest.Writer{ServerID: 2, Checksum: binlog.ChecksumCRC32}}
		file := w.Begin([]byte(binlog.Magic), "binlog.000001")
		format, err := binlog.ParseHeader(file[binlog.MagicSize:])
		if err != nil {
			t.Fatal(err)
		}
		file = file[:binlog.MagicSize+format.Length]
		file = w.Statement(file, gtid.GTID{SID: gtid.MariaSID(0, 2), GNO: 1}, statement)
		_, err = changesNothing(file)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", statement, err)
		}
	}
}
