package node

import (
	"encoding/json"
	"testing"

	"kingbus/internal/admin"
	"kingbus/internal/admin/check"
	"kingbus/internal/base/formats"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/failover/semirole"
	"kingbus/internal/health"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/node/archiving"
	"kingbus/internal/node/linkstatus"
	"kingbus/internal/node/ports"
	"kingbus/internal/node/rehearsal"
	"kingbus/internal/replication/meter"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/replication/source"
	"kingbus/internal/settings/follow"
	"kingbus/internal/settings/slot"
	"kingbus/internal/settings/variable"
	"kingbus/internal/storage/archive/upload"
	"kingbus/internal/storage/history"
	"kingbus/test/kit/formattest"
)

// TestRecords: the types that other releases read have the fields of the recorded data formats.
func TestRecords(t *testing.T) {
	formattest.Check[follow.Setting](t, formats.Setting, follow.Key)
	formattest.Check[string](t, formats.Setting, follow.PinnedKey)
	formattest.Check[follow.Keys](t, formats.Setting, follow.KeysPrefix)
	formattest.Check[history.List](t, formats.Setting, history.Key)
	formattest.Check[bool](t, formats.Setting, formats.LoopbackKey)
	formattest.Check[uint16](t, formats.Setting, formats.HoldKey)
	formattest.Check[[]string](t, formats.Setting, formats.PermissionsKey)
	formattest.Check[[]string](t, formats.Report, "newer")
	formattest.Check[semisync.Role](t, formats.Setting, semirole.Key)
	formattest.Check[source.Upstream](t, formats.Setting, source.UpstreamKey)
	formattest.Check[slot.Slot](t, formats.Setting, formats.SlotPrefix)
	formattest.Check[map[string]json.RawMessage](t, formats.Setting, variable.Key)
	formattest.Check[upload.Progress](t, formats.Setting, upload.Key)
	formattest.Check[upload.StoredLimits](t, formats.Setting, upload.LimitsKey)
	formattest.Check[upload.Recipients](t, formats.Setting, upload.RecipientsKey)
	formattest.Check[map[string]binlog.Position](t, formats.Report, "replicas")
	formattest.Check[*linkstatus.Report](t, formats.Report, "link")
	formattest.Check[*mysqlctl.Node](t, formats.Report, "address")
	formattest.Check[*fleet.NodeCA](t, formats.Report, "ca")
	formattest.Check[roster.CAFiles](t, formats.Setting, roster.CAFilesKey)
	formattest.Check[follow.Authorities](t, formats.Setting, follow.AuthoritiesKey)
	formattest.Check[health.Expected](t, formats.Setting, formats.ExpectedKey)
	formattest.Check[map[string]slot.Report](t, formats.Report, "slots")
	formattest.Check[*archiving.Report](t, formats.Report, "archive")
	formattest.Check[*check.Encryption](t, formats.Report, "encryption")
	formattest.Check[*rehearsal.Report](t, formats.Report, "voter")
	formattest.Check[*bool](t, formats.Report, "standby")
	formattest.Check[ports.ForwardedReport](t, formats.Report, "forwarded")
	formattest.Check[*bool](t, formats.Report, "console")
	formattest.Check[*admin.NodeReport](t, formats.Report, "clients")
	formattest.Check[[]meter.Second](t, formats.Report, "commits")
}
