package detect

import (
	"testing"

	"kingbus/internal/base/formats"
	"kingbus/test/kit/formattest"
)

// TestRecords: the types that other releases read have the fields of the recorded data formats.
func TestRecords(t *testing.T) {
	formattest.Check[[]reportedFinding](t, formats.Report, "findings")
	formattest.Check[*backlogReport](t, formats.Report, "backlog")
	formattest.Check[*hangReport](t, formats.Report, "hang")
	formattest.Check[*AttemptReport](t, formats.Report, "attempt")
	formattest.Check[*portReport](t, formats.Report, "port")
	formattest.Check[*watchReport](t, formats.Report, "watch")
	formattest.Check[*ReachReport](t, formats.Report, "reach")
}
