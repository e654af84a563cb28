package archive

import (
	"testing"

	"kingbus/internal/formats"
	"kingbus/test/kit/formattest"
)

// TestRecords: the types that other releases read have the fields of the recorded data formats.
func TestRecords(t *testing.T) {
	formattest.Check[Owner](t, formats.Object, "cluster/")
	formattest.Check[File](t, formats.Object, "binlog/")
	formattest.Check[savedSettings](t, formats.Object, "settings/")
}
