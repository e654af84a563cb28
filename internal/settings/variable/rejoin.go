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
	// RejoinRebuild also replaces the data of a MySQL with a copy, if its rows are too hard to change back.
	RejoinRebuild = "rebuild"
)

// Rewinds reports whether a value of kingbus_rejoin includes RejoinRewind.
func Rewinds(mode string) bool { return mode == RejoinRewind || mode == RejoinRebuild }

func rejoin() []Definition {
	modes := []string{RejoinOff, RejoinClean, RejoinRewind, RejoinRebuild}
	return []Definition{{
		Name: "kingbus_rejoin", Type: sql.VarEnum, Values: modes,
		Setting: Setting{
			Key: "rejoin", Value: "off|clean|rewind|rebuild", Default: "off", Before: "switch-hook",
			Help: "what happens when the old source answers again after a failover: off (the operator decides), " +
				"clean (it becomes a replica if it has no errant transactions), rewind (after a crash, kingbus " +
				"also saves and removes its unconfirmed transactions) or rebuild (kingbus also copies another " +
				"MySQL server if cascades, size or a table without a key prevent the rewind)",
			Set: func(v *Values, text string) error {
				text = onOff(text)
				if !slices.Contains(modes, text) {
					return errors.New("it must be off, clean, rewind or rebuild")
				}
				v.Rejoin = text
				return nil
			},
		},
		get: func(v Values) sql.Value { return sql.String(v.Rejoin) },
		set: func(v *Values, x sql.Value) { v.Rejoin = x.Text() },
	}}
}
