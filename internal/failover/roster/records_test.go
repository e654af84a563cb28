package roster

import (
	"testing"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/health/distrust"
	"kingbus/internal/storage/history"
	"kingbus/test/kit/formattest"
)

// TestRecords: the types that other releases read have the fields of the recorded data formats.
func TestRecords(t *testing.T) {
	formattest.Check[health.Accepted](t, formats.Setting, acceptedKey)
	formattest.Check[string](t, formats.Setting, UnverifiedPrefix)
	formattest.Check[Scheduler](t, formats.Setting, SchedulerKey)
	formattest.Check[ShutOut](t, formats.Setting, ShutOutKey)
	formattest.Check[[]Unsynced](t, formats.Setting, formats.UnsyncedKey)
	formattest.Check[[]Relaxed](t, formats.Setting, formats.RelaxedKey)
	formattest.Check[[]Partial](t, formats.Setting, formats.PartialKey)
	formattest.Check[[]Filtered](t, formats.Setting, formats.FilteredKey)
	formattest.Check[[]Hidden](t, formats.Setting, formats.HiddenKey)
	formattest.Check[[]Difference](t, formats.Setting, formats.DifferencesKey)
	formattest.Check[distrust.Table](t, formats.Setting, formats.DistrustKey)
	formattest.Check[distrust.Record](t, formats.Setting, formats.EndedRecordPrefix)
	formattest.Check[ddlRead](t, formats.Setting, ddlReadKey)
	formattest.Check[Copying](t, formats.Setting, copyingPrefix)
	formattest.Check[Comparison](t, formats.Setting, comparedPrefix)
	formattest.Check[storedSwitch](t, formats.Setting, SwitchKey)
	formattest.Check[RewindRecord](t, formats.Setting, rewindPrefix)
	formattest.Check[[]byte](t, formats.Setting, formats.RewindFilePrefix)
	formattest.Check[[]history.Rewound](t, formats.Setting, history.RewoundKey)
	formattest.Check[Former](t, formats.Setting, FormerPrefix)
	formattest.Check[storedTerms](t, formats.Setting, TermsKey)
	formattest.Check[storedServer](t, formats.Setting, ServerPrefix)
	formattest.Check[mysqlctl.Chain](t, formats.Setting, ChainKey)
	formattest.Check[[]string](t, formats.Setting, ChannelPrefix)
	formattest.Check[string](t, formats.Setting, CrashedPrefix)
	formattest.Check[bool](t, formats.Setting, FencePrefix)
	formattest.Check[bool](t, formats.Setting, InterruptedPrefix)
	formattest.Check[Stopping](t, formats.Setting, StoppingPrefix)
	formattest.Check[map[string]bool](t, formats.Setting, EventsKey)
	formattest.Check[string](t, formats.Setting, StartedPrefix)
	formattest.Check[Guarantee](t, formats.Setting, GuaranteeKey)
	formattest.Check[Shutdown](t, formats.Setting, ShutdownKey)
	formattest.Check[string](t, formats.Setting, EmergencyKey)
	formattest.Check[storedFailovers](t, formats.Setting, failoversKey)
	formattest.Check[int64](t, formats.Setting, DelayPrefix)
	formattest.Check[[]ServerSettings](t, formats.Setting, formats.ServerSettingsKey)
	formattest.Check[Heard](t, formats.Setting, HeardKey)
	formattest.Check[SourceValues](t, formats.Setting, ValuesKey)
	formattest.Check[[]health.Lack](t, formats.Setting, formats.LacksKey)
	formattest.Check[compareTimer](t, formats.Setting, formats.CompareTimerKey)
	formattest.Check[settling](t, formats.Setting, formats.SettlingKey)
	formattest.Check[Pause](t, formats.Setting, PauseKey)
	formattest.Check[[]mysqlctl.Node](t, formats.Setting, NodesKey)
	formattest.Check[uint64](t, formats.Setting, attendedKey)
	formattest.Check[uint64](t, formats.Setting, forcedKey)
}
