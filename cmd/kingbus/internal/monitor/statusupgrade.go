package monitor

import (
	"strings"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
)

// printUpgrade prints whether an unfinished upgrade can be taken back.
func printUpgrade(row printRow, st api.Status) {
	switch u := st.Upgrade; {
	case u == nil:
	case u.Held:
		row("upgrade", "HELD at data format %d: some protections wait for `kingbus upgrade finish`", st.Cluster.Format)
	default:
		row("upgrade", "NOT HELD: once all nodes run this version, none can be downgraded")
	}
}

// printUpgradeDetails continues printUpgrade with what waits, and with what a downgrade needs.
func printUpgradeDetails(row printRow, st api.Status) {
	if st.Upgrade == nil {
		return
	}
	name := "  waiting"
	for _, text := range st.Upgrade.Waiting {
		row(name, "%s", cli.Printable(text))
		name = ""
	}
	name = "  downgrade"
	for _, step := range downgradeSteps(st) {
		row(name, "%s", cli.Printable(step))
		name = ""
	}
}

// downgradeSteps returns what an operator must do before installing the release of the cluster's data format.
func downgradeSteps(st api.Status) (steps []string) {
	for _, m := range st.Cluster.Members {
		if list := st.Upgrade.Remove[m.Name]; len(list) > 0 {
			steps = append(steps, "on "+m.Name+", first remove "+strings.Join(list, ", "))
		} else if !m.Up {
			steps = append(steps, "the settings of "+m.Name+" are unknown, because it is down")
		}
	}
	return steps
}
