package api

import "kingbus/internal/failover/roster"

// The operations on the results of `kingbus server compare`.
var (
	OpListComparisons = read[[]roster.Compared]("GET /api/v1/comparisons", "listComparisons", MayLook,
		"The last comparison of each managed server with the source, and the differences that have not ended")
	OpRecordComparison = exchange[roster.Result, RecordedComparison](
		"POST /api/v1/comparisons", "recordComparison", MayChange,
		"Record the result of `kingbus server compare`, which can begin or end the finding rows_differ",
		takes("the result of a comparison"), largeBody, internal)
	OpRecordCompareRun = change[roster.CompareRun]("POST /api/v1/comparisons/runs", "recordCompareRun", MayChange,
		"Record the outcome of a regular comparison, which can begin or end compare_failed and compare_overdue",
		takes("the outcome of a run"), internal)
)

// RecordedComparison says what follows from a comparison.
type RecordedComparison struct {
	// Notes are sentences about the findings that have begun, have ended, or stay.
	Notes []string `json:"notes,omitempty"`
}
