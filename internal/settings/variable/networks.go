package variable

import (
	"kingbus/internal/base/input"
	"kingbus/internal/mysql/sql"
)

// networks returns the variable that limits the clients of primary-listen.
func networks() []Definition {
	return []Definition{{
		Name: "kingbus_primary_networks", Type: sql.VarString,
		Setting: Setting{
			Key: "primary-networks", Value: "NETWORKS", Before: "admin-listen",
			Help: "addresses and networks whose clients may connect to --primary-listen, like " +
				"10.0.1.0/24,10.0.2.7, or 0.0.0.0/0,::/0 for all. Unless the port is on loopback, it admits nobody " +
				"without this setting. A change does not close open connections",
			Set: func(v *Values, text string) error {
				list, err := input.ParseNetworks(text)
				v.PrimaryNetworks = list.String()
				return err
			},
		},
		check: func(x sql.Value) (sql.Value, error) {
			list, err := input.ParseNetworks(x.Text())
			if err != nil {
				return sql.Null, sql.Errorf(1231, "42000", "Variable 'kingbus_primary_networks': %v", err)
			}
			return sql.String(list.String()), nil
		},
		get: func(v Values) sql.Value { return sql.String(v.PrimaryNetworks) },
		set: func(v *Values, x sql.Value) { v.PrimaryNetworks = x.Text() },
	}}
}
