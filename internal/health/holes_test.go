package health

import (
	"strings"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
)

// TestMissingGTIDs has a source B that has replaced A. Its binlog ends at offset 900.
func TestMissingGTIDs(t *testing.T) {
	long := strings.NewReplacer("A", "aaaaaaaa-0000-0000-0000-000000000000",
		"B", "bbbbbbbb-0000-0000-0000-000000000000").Replace
	set := func(text string) gtid.Set {
		s, err := gtid.ParseSet(long(text))
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	at := Mark{UUID: long("B"), Executed: set("A:1-9,B:1-9"), End: binlog.Position{File: "b.2", Pos: 900}}
	for name, c := range map[string]struct{ from, offset, executed, retrieved, holes, unproven string }{
		"lag":                        {"B", "500", "A:1-9,B:1-5", "B:4-5", "", ""},
		"a delayed parallel applier": {"B", "900", "A:1-9,B:1-3:5", "B:2-9", "", ""},
		"still at the former source": {"A", "999", "A:1-7", "A:3-7", "", ""},
		"a dump without GTIDs":       {"B", "900", "B:5-9", "B:5-9", "A:1-9,B:1-4", ""},
		"the same, with lag":         {"B", "500", "B:5-6", "B:5-6", "B:1-4", "A:1-9"},
		"no commit since the dump":   {"B", "900", "", "", "A:1-9,B:1-9", ""},
		"a dump over older data":     {"B", "500", "A:1-9,B:1-2", "", "", "B:3-9"},
		"the channel was removed":    {"", "", "A:1-9,B:5-7", "", "B:1-4", ""},
		"a backup with a gap":        {"", "", "A:1-5:7", "", "", ""},
	} {
		st := instance.State{Executed: set(c.executed)}
		if c.from != "" {
			st.Channel = instance.Channel{
				"Source_UUID": long(c.from), "Source_Log_File": "b.2", "Read_Source_Log_Pos": c.offset,
				"Retrieved_Gtid_Set": long(c.retrieved), "Auto_Position": "0",
			}
		}
		if holes, unproven := missingGTIDs(st, at); !holes.Equal(set(c.holes)) || !unproven.Equal(set(c.unproven)) {
			t.Errorf("%s: holes %q, unproven %q", name, holes.Line(), unproven.Line())
		}
	}
}
