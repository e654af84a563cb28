package variable

import (
	"errors"
	"slices"

	"kingbus/internal/mysql/sql"
)

// What kingbus does by itself when a source that a failover has replaced answers again.
const (
	RejoinOff = "off"
	// RejoinClean makes it a replica if it has no errant transactions.
	RejoinClean = "clean"
	// RejoinRewind also removes errant transactions that no client has got a confirmation for.
	RejoinRewind = "rewind"
)

func rejoin() []Definition {
	modes := []string{RejoinOff, RejoinClean, RejoinRewind}
	return []Definition{{
		Name: "kingbus_rejoin", Type: sql.VarEnum, Values: modes,
		Setting: Setting{
			Key: "rejoin", Value: "off|clean|rewind", Default: "off", Before: "switch-hook",
			Help: "what happens when the old source answers again after a failover: off (the operator decides), " +
				"clean (it becomes a replica if it has no errant transactions) or rewind (after a crash, kingbus " +
				"also saves and removes its unconfirmed transactions)",
			Set: func(v *Values, text string) error {
				text = onOff(text)
				if !slices.Contains(modes, text) {
					return errors.New("it must be off, clean or rewind")
				}
				v.Rejoin = text
				return nil
			},
		},
		get: func(v Values) sql.Value { return sql.String(v.Rejoin) },
		set: func(v *Values, x sql.Value) { v.Rejoin = x.Text() },
	}}
}
