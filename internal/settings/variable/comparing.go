package variable

import (
	"errors"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/sql"
)

// The values of the variable that says whether the leader or the timer compares suspect tables.
const (
	CompareByLeader = "leader"
	// CompareByTimer keeps the password for backups out of the cluster.
	CompareByTimer = "timer"
)

func comparing() []Definition {
	return []Definition{{
		Name: "kingbus_compare_suspects", Type: sql.VarEnum, Values: []string{CompareByLeader, CompareByTimer},
		Setting: Setting{
			Key: "compare-suspects", Value: "leader|timer", Default: CompareByLeader, Before: "switch-hook",
			Help: "who compares suspect tables: leader (at once, with the password for backups, which " +
				"kingbus server prepare stores in the cluster) or timer (at night; the cluster removes that password)",
			Set: func(v *Values, text string) error {
				text = input.Word(text)
				if text != CompareByLeader && text != CompareByTimer {
					return errors.New("it must be leader or timer")
				}
				v.CompareSuspects = text
				return nil
			},
		},
		get: func(v Values) sql.Value { return sql.String(v.CompareSuspects) },
		set: func(v *Values, x sql.Value) { v.CompareSuspects = x.Text() },
	}}
}
