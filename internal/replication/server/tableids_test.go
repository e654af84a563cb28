package server

import (
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/wait"
)

// TestRotateTimestamps: after a file without a ROTATE, only PyMySQL gets a timestamp ("T") in the artificial one.
func TestRotateTimestamps(t *testing.T) { virtual(t, testRotateTimestamps) }

func testRotateTimestamps(t *testing.T) {
	r, w := madeRig(t, 0, 0, 0)
	for file := range 2 {
		r.begin(w, file+1)
		r.appendMade(w.Change(nil, "t", binlog.TypeWriteRows, nil))
	}
	byGTID := dumpGTIDPayload("", 4, flagNonBlock, 9, encodeSet(t, ""))
	byPosition := dumpPayload("binlog.000001", 4, flagNonBlock, 9)
	for _, tc := range []struct {
		library, want string
		request       []byte
	}{{"pymysql", "0T", byPosition}, {"pymysql", "TT", byGTID}, {"libmysql", "00", byPosition}, {"", "00", byGTID}} {
		c, err := tryLogin(t, wire.ClientConfig{
			Address: r.addr, User: testUser, Password: []byte(testPassword), TLSMode: wire.TLSRequired,
			ReadTimeout: wait.Limit(), Attributes: map[string]string{"_client_name": tc.library},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		play(t, c, []step{{setCRC, "OK"}})
		got := ""
		recordDump(t, c, tc.request, func(h binlog.Header) bool {
			if h.Type == binlog.TypeRotate && h.Timestamp == 0 {
				got += "0"
			} else if h.Type == binlog.TypeRotate {
				got += "T"
			}
			return false
		})
		if got != tc.want {
			t.Errorf("%q: got %s, want %s", tc.library, got, tc.want)
		}
	}
}
