package roster

import (
	"slices"
	"time"

	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/compare"
	"kingbus/internal/mysql/lexer"
)

// ComparedTables is the whole result of a comparison.
type ComparedTables struct {
	// Source and Replica are the UUIDs of the servers.
	Source, Replica string
	Began           time.Time
	// Full means that each table of either server is in one of the lists.
	Full                         bool
	Equal, Different, Unverified []string
}

// NewResult returns what the cluster needs of a comparison. Its size does not grow with the number of tables. before is
// the result of Store.Comparisons from before the comparison began.
func NewResult(before []Compared, t ComparedTables) Result {
	out := Result{
		Source: t.Source, Replica: t.Replica, Began: t.Began, Settled: map[string][]string{},
		Counts: Counts{
			Full: t.Full, Equal: len(t.Equal), Different: len(t.Different), Unverified: len(t.Unverified),
		},
		Tables: t.Different[:min(len(t.Different), MaxTables)],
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

// NameOf returns the name of a table in a distrust.Scope.
func NameOf(n lexer.TableName) string { return n.Schema + "." + n.Table }

// TablesOf returns the tables of a comparison between the servers with two UUIDs.
func TablesOf(res compare.Result, source, replica string) ComparedTables {
	names := func(v compare.Verdict) (names []string) {
		for _, t := range res.With(v) {
			names = append(names, NameOf(t.TableName))
		}
		return names
	}
	return ComparedTables{
		Source: source, Replica: replica, Began: res.Began, Full: res.Full,
		Equal: names(compare.Equal), Different: names(compare.Different), Unverified: names(compare.Unverified),
	}
}

// Unshared returns the Suspects of two servers whose doubts a comparison of these servers can end.
func Unshared(source, replica Compared) (all []distrust.Record) {
	for _, pair := range [][2]Compared{{source, replica}, {replica, source}} {
		for _, x := range pair[0].Suspects {
			if !slices.ContainsFunc(pair[1].Suspects, x.Shares) {
				all = append(all, x)
			}
		}
	}
	return all
}
