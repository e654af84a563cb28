package health

import (
	"slices"
	"strings"
)

// memoryTables blocks nothing, because every restart of a source loses these rows, too.
func memoryTables(c *Case) Findings {
	tables := slices.Compact(slices.Sorted(slices.Values(c.Emptied)))
	return when(len(tables) > 0, Finding{
		Text: "a restart has emptied its MEMORY tables, such as " + strings.Join(tables[:min(len(tables), 5)], ", ") +
			". After its promotion, these tables differ between the servers, which can stop replicas",
		Next: "docs/errant-transactions.md, \"MEMORY tables\", has the repair for " + c.Surplus.Line(),
	})
}
