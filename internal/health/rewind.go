package health

import (
	"fmt"
	"strings"
)

func rewindPrivileges(c *Case) Findings {
	missing := strings.Join(c.MissingForRewind(), ", ")
	return when(c.Rewinds && c.Managing && c.Controllable() && missing != "", Finding{
		Text: "it cannot be rewound after a failover, because its account lacks " + missing,
		SQL:  c.grant(missing + " ON *.*"), Next: "`kingbus server prepare` does this",
	})
}

func rewindSettings(c *Case) (all Findings) {
	needs := [][2]string{{"binlog_format", "ROW"}, {"binlog_row_image", "FULL"}}
	if c.MariaDB() {
		needs = append(needs, [2]string{"slave_exec_mode", "STRICT"}, [2]string{"slave_run_triggers_for_rbr", "NO"})
	}
	for _, need := range needs {
		name, value := need[0], need[1]
		if has := c.Variables[name]; c.Rewinds && c.Has(name) && has != value {
			text := fmt.Sprintf("it cannot be rewound after a failover, because its %s is %s", name, has)
			all = append(all, c.setting(name, value, text))
		}
	}
	return all
}
