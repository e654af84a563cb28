package health

import (
	"slices"
	"strings"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/sysvar"
)

// This file has the tests for further ways in which a replica would behave differently from its source.

// otherVariables shows no values, because an unknown variable can have a secret. Versions differ in their defaults.
func otherVariables(c *Case) Findings {
	if c.Final || c.Release() != c.Source.Release() {
		return nil
	}
	_, own := c.Inventory.Lists[instance.Components]
	_, its := c.Source.Inventory.Lists[instance.Components]
	var names []string
	for name := range c.Source.Variables {
		lacksComponent := !(own && its) && strings.Contains(name, ".") && !c.Has(name)
		if (lacksComponent || c.differs(name) != "") &&
			!sysvar.Is(name, sysvar.Ignored|sysvar.Statements|sysvar.Limit) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return when(len(names) > 0, Finding{
		Text:   "these variables differ from those of the source, which may affect applications: " + some(names),
		Detail: strings.Join(names, ", "), Next: "compare SHOW GLOBAL VARIABLES at both servers. " + optionsAdvice,
	})
}

// otherInstalled warns of what the replica lacks. What only the replica has is a remark.
func otherInstalled(c *Case) (all Findings) {
	_, own := c.Hidden(instance.Installed)
	_, its := c.Source.Hidden(instance.Installed)
	all = when(own || its, Finding{
		Unknown: true, Next: "check again in a minute", spares: Remark,
		Text: "it is unknown whether it has all that the source has installed, because a query has failed or timed out",
	})
	for _, kind := range instance.InstalledKinds {
		lacks, more := c.Source.Inventory.Beyond(c.Inventory, kind), c.Inventory.Beyond(c.Source.Inventory, kind)
		what, how := string(kind), "install them"
		if kind == instance.TimeZones {
			how = "these are samples. Load the output of mysql_tzinfo_to_sql"
		}
		all = slices.Concat(all, when(len(lacks) > 0, Finding{
			Text:   "it lacks " + what + " of the source: " + some(lacks),
			Next:   how + " there with `" + strings.Join(c.Unlogged("STATEMENTS"), "; ") + "`",
			Detail: "fewer " + what + ": " + strings.Join(lacks, ", "), spares: Remark, Lacks: c.lacks(what, lacks...),
		}), when(len(more) > 0, Finding{
			Text:   "it has " + what + " that the source lacks: " + some(more),
			Next:   "install the same on all servers",
			Detail: "more " + what + ": " + strings.Join(more, ", "), spares: Warning,
		}))
	}
	return all
}

func installedNotCompared(c *Case) Findings {
	_, unprobed := c.Hidden(instance.Handshake)
	all := when(unprobed, Finding{
		Unknown: true, Next: "check again in a minute, with an account that has " + c.ExemptingGrant(),
		Text: "it is unknown whether it ignores the character set that clients announce, because a second login " +
			"has failed, or init_connect has changed that session",
	})
	var grants []string
	for _, table := range c.Inventory.Denied {
		grants = append(grants, "GRANT SELECT ON "+table+" TO "+c.Account)
	}
	return append(all, when(len(grants) > 0 && !(c.Managing && len(c.Grants.Missing(c.ManagingGrants())) > 0), Finding{
		Unknown: true, SQL: c.ofAccount(grants...),
		Text: "the comparison of servers can miss components, loadable functions, and clients without TLS, because " +
			"the account " + c.Account + " may not read " + strings.Join(c.Inventory.Denied, ", "),
	})...)
}

// coldLogins names the accounts whose logins may depend on the cache of the source. No server shows that cache, or
// whether a client would ask for the public key.
func coldLogins(c *Case) Findings {
	has := c.Source.Inventory
	clients, known := has.Lists[instance.PlainClients]
	var accounts []string
	for _, client := range clients {
		if at := strings.LastIndexByte(client, '@'); at >= 0 {
			for _, a := range c.applicationsOf(instance.Client{User: client[:at], Host: client[at+1:]}) {
				accounts = append(accounts, a.Account)
			}
		}
	}
	f, connect := Finding{}, "connect"
	if !known && len(has.Lists[instance.CachedLogins]) > 0 && !c.Source.On("require_secure_transport") {
		f, connect = Finding{Unknown: true}, "may connect"
		for _, u := range c.Source.Users.All {
			if !u.Local() && c.mayBeApplication(u) {
				accounts = append(accounts, u.String())
			}
		}
	}
	accounts = slices.DeleteFunc(accounts, func(a string) bool { return !has.Has(instance.CachedLogins, a) })
	accounts = slices.Compact(slices.Sorted(slices.Values(accounts)))
	f.Text = "clients of " + some(accounts) + " " + connect + " without TLS. While its cache of " +
		"caching_sha2_password is empty, they get error 2061, unless they ask for its public key"
	f.Next = "let them use TLS, or ask for the key, as with allowPublicKeyRetrieval=true"
	f.Detail = strings.Join(accounts, ", ")
	return when(len(accounts) > 0, f)
}
