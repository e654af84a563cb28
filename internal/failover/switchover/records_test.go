package switchover

import (
	"testing"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/storage/history"
	"kingbus/test/kit/formattest"
)

// TestRecords: the types that other releases read have the fields of the recorded data formats.
func TestRecords(t *testing.T) {
	formattest.Check[health.Accepted](t, formats.Setting, acceptedKey)
	formattest.Check[string](t, formats.Setting, unverifiedPrefix)
	formattest.Check[shutOut](t, formats.Setting, shutOutKey)
	formattest.Check[[]reportedFinding](t, formats.Report, "findings")
	formattest.Check[[]storedUnsynced](t, formats.Setting, formats.UnsyncedKey)
	formattest.Check[*backlogReport](t, formats.Report, "backlog")
	formattest.Check[storedSwitch](t, formats.Setting, switchKey)
	formattest.Check[storedRewind](t, formats.Setting, rewindPrefix)
	formattest.Check[[]byte](t, formats.Setting, formats.RewindFilePrefix)
	formattest.Check[[]history.Rewound](t, formats.Setting, history.RewoundKey)
	formattest.Check[storedFormer](t, formats.Setting, formerPrefix)
	formattest.Check[storedTerms](t, formats.Setting, TermsKey)
	formattest.Check[storedServer](t, formats.Setting, keyPrefix)
	formattest.Check[mysqlctl.Chain](t, formats.Setting, chainKey)
	formattest.Check[[]string](t, formats.Setting, channelPrefix)
	formattest.Check[bool](t, formats.Setting, fencePrefix)
	formattest.Check[map[string]bool](t, formats.Setting, eventsKey)
	formattest.Check[string](t, formats.Setting, startedPrefix)
	formattest.Check[storedGuarantee](t, formats.Setting, guaranteeKey)
	formattest.Check[storedShutdown](t, formats.Setting, shutdownKey)
	formattest.Check[string](t, formats.Setting, emergencyKey)
	formattest.Check[storedFailovers](t, formats.Setting, failoversKey)
	formattest.Check[int64](t, formats.Setting, delayPrefix)
	formattest.Check[storedPause](t, formats.Setting, PauseKey)
	formattest.Check[[]mysqlctl.Node](t, formats.Setting, nodesKey)
	formattest.Check[uint64](t, formats.Setting, attendedKey)
	formattest.Check[uint64](t, formats.Setting, forcedKey)
	formattest.Check[*attemptReport](t, formats.Report, "attempt")
	formattest.Check[*portReport](t, formats.Report, "port")
	formattest.Check[*watchReport](t, formats.Report, "watch")
	formattest.Check[*ReachReport](t, formats.Report, "reach")
}
