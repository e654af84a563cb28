package health

import (
	"fmt"
	"strconv"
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
		f.SQL, f.Next = nil, "let init_connect call a procedure that writes nothing for the accounts of kingbus"
	}
	f.Text = "init_connect may write at each login of " + who + ". Such a login fails at a read-only server, and " +
		"waits for kingbus with semi-sync. So a restart of the source or of the nodes can stop all commits"
	return Findings{f}
}

func fewConnectErrors(c *Case) Findings {
	limit, err := strconv.ParseUint(c.Variables[ConnectErrors], 10, 64)
	return when(err == nil && limit < defaultConnectErrors && !c.On("skip_name_resolve"),
		c.asSource(ConnectErrors, strconv.Itoa(ManyConnectErrors), fmt.Sprintf("one badly configured client of "+
			"primary-listen can get a node blocked (%s = %d)", ConnectErrors, limit), Failover))
}
