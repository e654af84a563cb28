package health

import (
	"slices"
	"strings"

	"kingbus/internal/mysql/instance"
)

// This file has the tests for accounts whose authentication plugin is not active. A server may not load a plugin
// that its source loads, and a newer MySQL may have one off, such as mysql_native_password since 8.4.

// lacksPluginOf reports whether the server is known to lack the authentication plugin of one of its accounts.
func (c *Case) lacksPluginOf(u instance.User) bool {
	return c.Knows(instance.Plugins) && u.Plugin != "" &&
		!slices.ContainsFunc(c.Logins, func(active string) bool { return strings.EqualFold(active, u.Plugin) })
}

// canLogIn reports whether nothing is known to keep an account of the server from logging in.
func (c *Case) canLogIn(u instance.User) bool { return usable(u) && !c.lacksPluginOf(u) }

// pluginAdvice says how to activate a plugin at the server, or how an account can do without it.
func (c *Case) pluginAdvice(plugin, account string) string {
	activate, with := "activate the plugin at "+c.Name, " WITH caching_sha2_password"
	switch {
	case c.MariaDB() && slices.Contains([]string{"ed25519", "gssapi", "pam", "parsec"}, plugin):
		activate = "run `INSTALL SONAME 'auth_" + plugin + "'` at " + c.Name
	case !c.MariaDB() && plugin == "mysql_native_password" && strings.HasPrefix(c.Version, "8."):
		activate = "add mysql_native_password = ON to the configuration of " + c.Name + ", and restart it"
	}
	if c.MariaDB() {
		with = ""
	}
	return activate + ". Or give each such account the default plugin: run `ALTER USER " +
		instance.QuoteAccount(account) + " IDENTIFIED" + with + " BY 'PASSWORD'` at the source"
}

// lockedOut does not ask whether an account is in use, because kingbus can miss short connections.
func lockedOut(c *Case) Findings {
	if c.Source == nil {
		return lockedOutOfSource(c)
	}
	var missing, needed, accounts []string
	var next string
	for _, plugin := range c.Source.Logins {
		if slices.Contains(c.Logins, plugin) {
			continue
		}
		missing, accounts = append(missing, instance.Literal(plugin)), append(accounts, c.Stranded[plugin]...)
		if len(c.Stranded[plugin]) > 0 {
			needed = append(needed, plugin)
		}
		if next == "" && len(accounts) > 0 {
			next = c.pluginAdvice(plugin, accounts[0])
		}
	}
	plugins := strings.Join(missing, ", ")
	if _, hidden := c.Hidden(instance.Accounts); hidden {
		return when(plugins != "",
			c.unknown(instance.Accounts, "whether accounts use the authentication plugin "+plugins+", which it lacks"))
	}
	return when(len(accounts) > 0, Finding{
		Text: "some accounts may not be able to log in to it: " + some(accounts) + ". The authentication plugin " +
			plugins + " is not active there",
		Next: next + ". If they need not work, switch with --lock-out", Lacks: c.lacks(lacksLogin, needed...),
	})
}

// lockedOutOfSource leaves out the accounts that were seen in use, because noAccount has them. The others are
// only a remark, because old accounts outlast an upgrade of MySQL without any harm.
func lockedOutOfSource(c *Case) Findings {
	var accounts []string
	var next string
	for _, u := range c.Users.All {
		seen := func(a Application) bool { return a.Account == u.String() }
		if !usable(u) || u.Local() || !c.lacksPluginOf(u) || slices.ContainsFunc(c.Remembered, seen) {
			continue
		}
		accounts = append(accounts, u.String())
		if next == "" {
			next = c.pluginAdvice(u.Plugin, u.String())
		}
	}
	return when(len(accounts) > 0, Finding{
		Text: "some accounts cannot log in to it, because their authentication plugin is not active: " +
			some(accounts),
		Detail: strings.Join(accounts, ", "), Next: next,
	})
}
