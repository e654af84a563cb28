package variable

// window returns the variable with which a site trades the check of each response for latency.
func window() []Definition {
	return []Definition{flag(Definition{
		Name: "kingbus_primary_accept_window",
		Setting: Setting{
			Key: "primary-accept-window", Default: "false", Before: "admin-listen",
			Help: "let --primary-listen pass quick responses unchecked, which saves a round trip to the source. " +
				"In the first half second of a fault, a client can then get the confirmation of a commit that " +
				"a failover loses",
		},
	}, func(v *Values) *bool { return &v.PrimaryAcceptWindow })}
}
