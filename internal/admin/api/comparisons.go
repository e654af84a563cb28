package api

import (
	"slices"
	"time"

	"kingbus/internal/failover/roster"
	"kingbus/internal/health/distrust"
)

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

// ComparedTables is the whole result of a comparison.
type ComparedTables struct {
	// Source and Replica are the UUIDs of the servers.
	Source, Replica string
	Began           time.Time
	// Full means that each table of either server is in one of the lists.
	Full                         bool
	Equal, Different, Unverified []string
}

// NewComparison returns the request for a result. Its size does not grow with the number of tables. before is the
// response of OpListComparisons from before the comparison began.
func NewComparison(before []roster.Compared, t ComparedTables) roster.Result {
	out := roster.Result{
		Source: t.Source, Replica: t.Replica, Began: t.Began, Settled: map[string][]string{},
		Counts: roster.Counts{
			Full: t.Full, Equal: len(t.Equal), Different: len(t.Different), Unverified: len(t.Unverified),
		},
		Tables: t.Different[:min(len(t.Different), roster.MaxTables)],
	}
	open := func(table string) bool {
		named := distrust.Scope{Tables: []string{table}} // it can be a whole database
		return slices.ContainsFunc(t.Different, named.Has) || slices.ContainsFunc(t.Unverified, named.Has) ||
			!t.Full && !slices.Contains(t.Equal, table)
	}
	for _, server := range before {
		if server.UUID != t.Source && server.UUID != t.Replica {
			continue
		}
		for _, d := range server.Differences {
			out.Settled[d.ID] = slices.DeleteFunc(append([]string{}, d.Tables...), open)
		}
		for _, x := range slices.Concat(server.Suspects, server.Unproven) { // the parts of a record have the same ID
			equal := slices.DeleteFunc(slices.Concat([]string{}, out.Settled[x.ID], x.Tables), open)
			out.Settled[x.ID] = slices.Compact(slices.Sorted(slices.Values(equal)))
		}
	}
	return out
}
