package health

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"kingbus/internal/mysql/instance"
)

// This file has the tests of what can stop a login of kingbus that has the right password.

// The codes of these tests.
const (
	InitConnect   = "init_connect"
	ConnectErrors = "max_connect_errors"
)

// ManyConnectErrors is the max_connect_errors that `kingbus server prepare` sets.
const ManyConnectErrors = 1_000_000

// defaultConnectErrors is the lowest max_connect_errors below which primary-listen keeps the count of a node.
const defaultConnectErrors = 100

const spareOwnAccounts = "let init_connect call a procedure that writes nothing for the accounts of kingbus"

func initConnect(c *Case) Findings {
	own, exempting := c.Managing || c.Following, c.ExemptingGrant()
	if !c.WritesAtLogin() || own && c.Exempts(c.Grants) {
		return nil
	}
	f := Finding{Goals: Goals(), Detail: c.Variables["init_connect"]}
	who := "an account without " + exempting
	f.Next = "grant " + exempting + " to the account of the link. `kingbus server prepare` uses such an account"
	if own {
		who, f.SQL = c.Account, c.grant(exempting+" ON *.*")
		f.Next = "or run `kingbus server prepare`, which moves the link to an exempt account"
	}
	if c.Service() != "" {
		f.SQL, f.Next = nil, spareOwnAccounts
	}
	f.Text = "init_connect may write at each login of " + who + ". Such a login fails at a read-only server, and " +
		"waits for kingbus with semi-sync. So a restart of the source or of the nodes can stop all commits"
	return Findings{f}
}

// BackupUser is the default user for backups. The nodes do not know of another one.
const BackupUser = "kingbus_backup"

// readers returns the users for reads and backups, other than the user that has read the state.
func (c *Case) readers() (users []string) {
	if len(c.Own) > 0 {
		users = slices.Clone(c.Own[1:])
	}
	if len(c.Users.Named(BackupUser)) > 0 {
		users = append(users, BackupUser)
	}
	return slices.DeleteFunc(users, func(user string) bool {
		return user == "" || strings.HasPrefix(c.Account, instance.Literal(user)+"@")
	})
}

// auditedReaders does not advise the exempting privilege, which also lets an account end the sessions of others.
func auditedReaders(c *Case) Findings {
	if !c.Managing || !c.WritesAtLogin() {
		return nil
	}
	users := c.readers()
	return when(len(users) > 0, Finding{
		Goals: []Goal{Recovery, CDC}, Detail: c.Variables["init_connect"],
		Text: "init_connect may write at each login of " + strings.Join(users, " and ") + ". Such a login fails " +
			"without the privileges for that, and while the server is a replica",
		Next: spareOwnAccounts,
	})
}

func fewConnectErrors(c *Case) Findings {
	limit, err := strconv.ParseUint(c.Variables[ConnectErrors], 10, 64)
	return when(err == nil && limit < defaultConnectErrors && !c.On("skip_name_resolve"),
		c.asSource(ConnectErrors, strconv.Itoa(ManyConnectErrors), fmt.Sprintf("one badly configured client of "+
			"primary-listen can get a node blocked (%s = %d)", ConnectErrors, limit), Failover))
}
