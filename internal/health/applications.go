package health

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/sysvar"
)

// This file has the tests for what applications need at a new source: their accounts, limits and settings.

// ApplicationParts are the parts of a source's state that these tests need beside Parts. A replica needs Users.
const ApplicationParts = instance.Uptime | instance.Users | instance.Clients

// Application is a client of the source, and its account there. The settings of the cluster store it.
type Application struct {
	instance.Client
	Account string `json:"account"`
}

// compares reports whether the accounts of a replica and of its source are known.
func (c *Case) compares() bool {
	return c.Source != nil && c.Source.Knows(instance.Users) && c.Knows(instance.Users)
}

// own reports whether kingbus logs in as a user. The names of its default accounts have one prefix.
func (c *Case) own(user string) bool {
	return strings.HasPrefix(user, "kingbus_") || slices.Contains(c.Own, user) ||
		strings.HasPrefix(c.Source.Account, instance.Literal(user)+"@")
}

func usable(u instance.User) bool { return !u.Locked && !u.Expired }

// mayBeApplication reports whether an account of the source can be that of an application.
func (c *Case) mayBeApplication(u instance.User) bool {
	grants, _ := c.Source.Users.HasLocalGrants(u)
	return usable(u) && !c.own(u.Name) && (!u.Replicates || grants)
}

// applicationsOf returns a client with each account of an application that it may have at the source.
func (c *Case) applicationsOf(client instance.Client) (all []Application) {
	for _, u := range c.Source.AccountsFor(client) {
		if c.mayBeApplication(u) {
			all = append(all, Application{client, u.String()})
		}
	}
	return all
}

// accountsOf returns the accounts of the server for an application. At a replica, it leaves out another account
// that only may match the client.
func (c *Case) accountsOf(a Application) []instance.User {
	return slices.DeleteFunc(c.AccountsFor(a.Client), func(u instance.User) bool {
		return c.Source != nil && u.String() != a.Account && !u.Matches(a.Client)
	})
}

// admits reports whether the server is known to have a usable account for an application.
func (c *Case) admits(a Application) bool {
	return c.Knows(instance.Users) && slices.ContainsFunc(c.accountsOf(a), c.canLogIn)
}

// MayShutOut reports whether the result of ShutOut can depend on the Clients of the source.
func (c *Case) MayShutOut() bool {
	if !c.compares() {
		return false
	}
	return slices.ContainsFunc(c.Source.Users.All, func(u instance.User) bool {
		barred := func(its instance.User) bool { // it can hide a less specific account
			same := c.Source.Users.Find(its.Name, its.Host)
			return !c.canLogIn(its) && (same == nil || usable(*same))
		}
		return c.mayBeApplication(u) && (c.Users.Find(u.Name, u.Host) == nil ||
			slices.ContainsFunc(c.Users.Named(u.Name), barred) ||
			c.On("skip_name_resolve") && !c.Source.On("skip_name_resolve"))
	})
}

// ShutOut returns one client for each account of an application that cannot log in to the server. It includes
// Remembered, unless the accounts show that this is outdated. So it also works if the source is lost.
func (c *Case) ShutOut() (all []Application) {
	if !c.Knows(instance.Users) && c.Source == nil {
		return nil
	}
	found := map[string]bool{}
	add := func(applications ...Application) {
		for _, a := range applications {
			if !found[a.Account] && !c.admits(a) {
				all, found[a.Account] = append(all, a), true
			}
		}
	}
	for _, a := range c.Remembered {
		if c.compares() {
			add(c.applicationsOf(a.Client)...)
		} else {
			add(a)
		}
	}
	if c.compares() {
		for _, client := range c.Source.Clients {
			add(c.applicationsOf(client)...)
		}
	}
	slices.SortFunc(all, func(a, b Application) int { return cmp.Compare(a.Account, b.Account) })
	return all
}

// copyAdvice says how accounts get to the server without a transaction. The statements have password hashes, so
// a finding does not show them.
func (c *Case) copyAdvice(account string) string {
	show := "SHOW CREATE USER " + account + "; SHOW GRANTS FOR " + account
	if !c.MariaDB() {
		show = "SET print_identified_with_as_hex = ON; " + show
	}
	from := "the source"
	if c.Source == nil || !c.Source.Knows(instance.Users) {
		from = "a server that has it"
	}
	advice := fmt.Sprintf("run `%s` at %s. Then run its output at %s: `%s`. Copy missing roles first",
		show, from, c.Name, strings.Join(c.Unlogged("OUTPUT"), "; "))
	if c.MariaDB() { // SHOW CREATE USER fails for a role
		advice += ", with CREATE ROLE and the output of SHOW GRANTS"
	}
	if c.Source != nil && (!c.Replicating || c.Channel.Lag() > 10*time.Second) {
		return "let it catch up first, because the account may be new. If this stays, " + advice
	}
	return advice
}

// noAccount has a finding for each of the first accounts, so that an operator can accept one of them.
func noAccount(c *Case) (all Findings) {
	const single = 5
	var more []string
	for _, a := range c.ShutOut() {
		if len(all) == single {
			more = append(more, a.Account)
			continue
		}
		f, why := Finding{Detail: a.Account}, "is missing or locked, or lacks its plugin"
		switch has := c.accountsOf(a); {
		case len(has) == 0:
			f.Next = c.copyAdvice(instance.QuoteAccount(a.Account))
			if c.Knows(instance.Users) {
				why = "is missing"
			}
		case has[0].Locked:
			why = "is locked"
			f.SQL = c.Unlogged("ALTER USER " + instance.QuoteAccount(has[0].String()) + " ACCOUNT UNLOCK")
		case c.lacksPluginOf(has[0]):
			why = "needs the authentication plugin " + instance.Literal(has[0].Plugin) + ", which is not active"
			f.Next = c.pluginAdvice(has[0].Plugin, has[0].String())
		default:
			why = "has an expired password"
			f.Next = "run `" + strings.Join(c.Unlogged("ALTER USER "+instance.QuoteAccount(has[0].String())+
				" IDENTIFIED BY 'PASSWORD'"), "; ") + "` there"
		}
		fails := "cannot"
		if slices.ContainsFunc(c.AccountsFor(a.Client), c.canLogIn) {
			fails = "may be unable to"
		}
		f.Text = fmt.Sprintf("an application %s log in to it from %s: the account %s %s", fails, a.Host, a.Account, why)
		all = append(all, f)
	}
	return append(all, when(len(more) > 0, Finding{
		Text: "more applications cannot log in to it, because their accounts are missing or locked, or lack their " +
			"plugin: " + some(more),
		Detail: strings.Join(more, ", "), Next: c.copyAdvice("ACCOUNT"),
	})...)
}

// aspectNames are what a finding calls the aspects of an account.
var aspectNames = map[instance.Aspect]string{
	instance.Authentication: "another authentication plugin or TLS requirement", instance.Secret: "another password",
	instance.Limits: "other limits", instance.Roles: "other roles", instance.DefaultRoles: "other roles",
}

// differencesOf returns how an account of the source is at the replica, in words that follow "accounts".
func (c *Case) differencesOf(u instance.User) (all []string) {
	its := c.Users.Find(u.Name, u.Host)
	switch {
	case its == nil:
		return []string{"are missing"}
	case usable(u) && !usable(*its):
		all = append(all, "are locked or expired")
	}
	for _, aspect := range c.Users.Differences(*its, c.Source.Users, u) {
		if aspect != instance.DynamicGrants || c.Release() == c.Source.Release() { // an upgrade adds some
			all = append(all, "have "+cmp.Or(aspectNames[aspect], "other privileges"))
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(all)))
}

// failedToRead reports whether the accounts of a server are hidden for a cause that may pass.
func failedToRead(s instance.State) bool {
	grant, hidden := s.Hidden(instance.Users)
	return hidden && grant == "" && !s.Users.TooMany
}

// otherAccounts has a finding for each kind of difference. Accounts that only the replica has are no fault.
func otherAccounts(c *Case) (all Findings) {
	if !c.compares() {
		return when(failedToRead(c.State) || failedToRead(*c.Source), Finding{
			Unknown: true, Next: "check again in a minute",
			Text: "it is unknown whether it has the accounts of the source, because a query has failed or timed out",
		})
	}
	shutOut, byKind, accounts := map[string]bool{}, map[string][]string{}, map[string][]string{}
	for _, a := range c.ShutOut() {
		shutOut[a.Account] = true
	}
	for _, u := range c.Source.Users.All {
		grants, known := c.Source.Users.HasLocalGrants(u)
		if u.Local() || c.own(u.Name) || u.Replicates && known && !grants || shutOut[u.String()] {
			continue
		}
		for _, kind := range c.differencesOf(u) {
			byKind[kind] = append(byKind[kind], strings.TrimSuffix(u.String(), "@")) // a role of MariaDB has no host
			accounts[kind] = append(accounts[kind], u.String())
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(byKind)) {
		f := Finding{
			Text:   "accounts or roles of the source " + kind + " there: " + some(byKind[kind]),
			Detail: kind + ": " + strings.Join(byKind[kind], ", "), Lacks: c.lacks(lacksAccount, accounts[kind]...),
			Next: "compare SHOW CREATE USER and SHOW GRANTS at both servers. Change the replica only with `" +
				strings.Join(c.Unlogged("STATEMENTS"), "; ") + "`",
		}
		if kind == "are missing" {
			f.Next = c.copyAdvice("ACCOUNT")
		}
		all = append(all, f)
	}
	return all
}

// accountsNotCompared says what the tests above cannot see. It leaves out a server that kingbus only follows.
func accountsNotCompared(c *Case) Findings {
	const what = "whether all servers have the accounts of applications"
	_, hidden := c.Hidden(instance.Users)
	_, noClients := c.Hidden(instance.Clients)
	switch {
	case failedToRead(c.State), c.Managing && len(c.Grants.Missing(c.ManagingGrants())) > 0:
		return nil
	case c.Users.TooMany:
		return Findings{{
			Unknown: true, Text: fmt.Sprintf("it is unknown %s, because it has more than %d", what, instance.MaxUsers),
		}}
	case hidden:
		return Findings{c.unknown(instance.Users, what)}
	case noClients:
		return Findings{c.unknown(instance.Clients, "which accounts its applications use")}
	}
	var grants []string
	for _, table := range c.Users.Denied {
		grants = append(grants, "GRANT SELECT ON "+table+" TO "+c.Account)
	}
	return when(len(grants) > 0, Finding{
		Unknown: true, SQL: c.ofAccount(grants...),
		Text: "the comparison of accounts can miss roles, grants on databases, and short connections, because the " +
			"account " + c.Account + " may not read " + strings.Join(c.Users.Denied, ", "),
	})
}

func lowerLimits(c *Case) (all Findings) {
	for _, name := range sysvar.With(sysvar.Limit) {
		limit := func(s *instance.State) int64 {
			n, _ := strconv.ParseInt(s.Variables[name], 10, 64) // differs checks that both have the variable
			if n == 0 && name == "max_user_connections" {
				return math.MaxInt64
			}
			return n
		}
		text := c.differs(name)
		f := c.setting(name, c.Source.Variables[name], text+", so it may refuse applications")
		f.Next, f.Lacks = optionsAdvice, c.lacks(LacksVariable, name)
		f.Detail = name + " = " + c.Variables[name] + " after " + c.Source.Variables[name]
		all = append(all, when(text != "" && limit(&c.State) < limit(c.Source), f)...)
	}
	return all
}
