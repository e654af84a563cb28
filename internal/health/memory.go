package health

import (
	"slices"
	"strings"
)

// memoryTables blocks no failover, because the lost source has lost these rows, too. Before a switchover,
// there is time for the repair.
func memoryTables(c *Case) Findings {
	tables := slices.Compact(slices.Sorted(slices.Values(c.Emptied)))
	return when(len(tables) > 0, Finding{
		Text: "a restart has emptied its MEMORY tables, such as " + strings.Join(tables[:min(len(tables), 5)], ", ") +
			". After its promotion, these tables differ between the servers, which can stop replicas",
		Detail: strings.Join(tables, ", "),
		Next:   "docs/errant-transactions.md, \"MEMORY tables\", has the repair for " + c.Surplus.Line(),
	})
}
