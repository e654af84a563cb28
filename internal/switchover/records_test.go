package switchover

import (
	"testing"

	"kingbus/internal/formats"
	"kingbus/test/kit/formattest"
)

// TestRecords: the types that other releases read have the fields of the recorded data formats.
func TestRecords(t *testing.T) {
	formattest.Check[storedSwitch](t, formats.Setting, switchKey)
	formattest.Check[storedServer](t, formats.Setting, keyPrefix)
	formattest.Check[bool](t, formats.Setting, fencePrefix)
	formattest.Check[map[string]bool](t, formats.Setting, eventsKey)
	formattest.Check[string](t, formats.Setting, startedPrefix)
	formattest.Check[*ReachReport](t, formats.Report, "reach")
}
