package backup

import (
	"testing"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/storage/stream"
)

// TestJudgePosition: the gaps of a parallel applier can be filled, but not those of a dump without GTIDs.
func TestJudgePosition(t *testing.T) {
	const uuid = "3e11fa47-71ca-11e1-9e33-c80aa9429562"
	var now stream.Status
	now.Source.UUID, now.Source.ServerID = uuid, 1
	now.Executed, _ = gtid.ParseSet(uuid + ":1-20")
	for executed, fit := range map[string]bool{":1-9": true, ":1-5:8": true, ":4-9": false} {
		st := instance.Of(map[string]string{"version": "8.4.2", "gtid_mode": "ON"}, false)
		st.Executed, _ = gtid.ParseSet(uuid + executed)
		st.Channel = instance.Channel{"Auto_Position": "0", "Source_UUID": uuid, "Retrieved_Gtid_Set": uuid + ":4-9"}
		if err := judgePosition(now, st); (err == nil) != fit {
			t.Errorf("%s: got %v", executed, err)
		}
		st.UUID = uuid
		if err := judgePosition(now, st); err != nil {
			t.Errorf("the source with a leftover channel: %v", err)
		}
	}
}
