package server

import (
	"cmp"
	"context"
	"errors"
	"net"
	"reflect"
	"slices"
	"strings"

	"kingbus/internal/base/logging"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/readonly"
	"kingbus/internal/mysql/sql"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/replication/server/dump"
)

// The audit log of the MySQL port. A session gets data in three ways, and each passes one function: runAudited
// for the statements that kingbus answers, decideThere for forwarded reads, and binlogDump.

// trail is what the audit log collects about a session.
type trail struct {
	reads       *logging.Action // all forwarded reads; nil before the first one
	dump        *logging.Action
	served      bool        // the dump has begun to send
	interrupted bool        // see dump.Outcome
	refusal     *wire.Error // the last error that the client got
}

func (c *session) beginAction(name string) *logging.Action {
	client := logging.Client{Who: c.actor(), From: c.pc.RemoteAddr().String()}
	return c.server.cfg.Audit.Begin(name, client, "session", c.ws.ID)
}

// beginCommand is beginAction for an action that endAction ends.
func (c *session) beginCommand(name string) *logging.Action {
	c.trail.refusal = nil
	return c.beginAction(name)
}

// endAction ends an action with the error that the client got, or else with result.
func (c *session) endAction(action *logging.Action, result logging.Result) {
	if refusal := c.trail.refusal; refusal != nil {
		action.Set("code", refusal.Code)
		switch {
		case isCode(refusal, wire.ErAccessDenied, wire.ErDBAccessDenied, wire.ErTableAccessDenied,
			wire.ErSpecificAccessDenied, wire.ErKillDenied):
			result = logging.Denied
		case refusal == errUncertain:
			result = logging.Uncertain
		default:
			result = logging.Failed
		}
	}
	action.End(result)
}

// auditSession records a login. The returned function ends the sum of the forwarded reads.
func (c *session) auditSession() (end func()) {
	login := c.beginAction("login")
	login.Set("tls", c.ws.TLSState() != nil)
	login.End(logging.OK)
	return func() { c.trail.reads.End(logging.OK) }
}

// auditRefusal records a refused login. It names only an account that exists, because people type passwords
// in place of names.
func (s *Server) auditRefusal(nc net.Conn, ws *wire.Session, err error) {
	client := logging.Client{From: nc.RemoteAddr().String()}
	if a, exists := s.cfg.Accounts.Account(ws.User, ws.Host); exists {
		client.Who = "account " + ws.User + "@" + a.Host
	}
	details := []any{"session", ws.ID}
	if refusal := (*wire.Error)(nil); errors.As(err, &refusal) {
		details = append(details, "code", refusal.Code)
	}
	s.cfg.Audit.Refuse("login", client, details...)
}

// unaudited reports whether a statement changes only its session, and shows only the state of kingbus.
// Monitoring polls these. Every other statement gets a line, and so does a new one.
func unaudited(st sql.Statement) bool {
	switch st := st.(type) {
	case *sql.Empty, *sql.Transaction, *sql.Select, *sql.Do, *sql.Use, *sql.PrepareText, *sql.DeallocateText:
		return true
	case *sql.Set:
		return !slices.ContainsFunc(st.Items, setsGlobal)
	case *sql.Show:
		return aboutDiagnostics(st.What) || slices.Contains([]sql.ShowWhat{
			sql.ShowVariables, sql.ShowStatus, sql.ShowDatabases, sql.ShowTables, sql.ShowProcesslist, sql.ShowEngines,
			sql.ShowPlugins, sql.ShowCollation, sql.ShowCharacterSet, sql.ShowLogStatus, sql.ShowBinaryLogs,
			sql.ShowReplicas, sql.ShowReplicaStatus, sql.ShowGrants, "SLOTS",
		}, st.What)
	}
	return false
}

func setsGlobal(item sql.SetItem) bool {
	return item.Kind == sql.SetSystem && item.Scope >= sql.ScopeGlobal
}

// runAudited is runHere with the statement's audit line.
func (c *session) runAudited(ctx context.Context, st sql.Statement, begin newResult) error {
	if unaudited(st) {
		return c.runHere(ctx, st, begin)
	}
	verb, names := c.subjectOf(st)
	action, result := c.beginCommand(verb), logging.Interrupted
	defer func() { c.endAction(action, result) }()
	err := c.runHere(ctx, st, begin)
	if err == nil {
		result = logging.OK
	}
	if c.trail.refusal == nil || c.trail.refusal == errUncertain { // nothing has checked other names
		for _, name := range names {
			if name != "" {
				action.Name("names", name)
			}
		}
	}
	return err
}

// subjectOf returns the first words of a statement, and the names of what it reads or changes.
func (c *session) subjectOf(st sql.Statement) (verb string, names []string) {
	account := func(n sql.UserName) {
		user, host := c.named(n)
		names = append(names, user+"@"+host)
	}
	switch st := st.(type) {
	case *sql.Show:
		return "SHOW " + string(st.What), []string{st.File}
	case *sql.Set:
		for _, item := range st.Items {
			if setsGlobal(item) {
				names = append(names, item.Name)
			}
		}
		return "SET GLOBAL", names
	case *sql.Users:
		for _, u := range st.Users {
			account(u.UserName)
		}
		return string(st.Verb), names
	case *sql.Grant:
		names = append(slices.Clone(st.Privileges), cmp.Or(st.On.Schema, "*")+"."+cmp.Or(st.On.Table, "*"))
		for _, u := range st.Users {
			account(u)
		}
		if st.Revoke {
			return "REVOKE", names
		}
		return "GRANT", names
	case *sql.ChangeSource:
		for _, o := range st.Options {
			names = append(names, o.Name)
		}
		return statementInfo("", st, nil), names
	}
	verb, name := simpleSubject(st)
	return verb, []string{name}
}

// simpleSubject is subjectOf for the statements with at most one name.
func simpleSubject(st sql.Statement) (verb, name string) {
	switch st := st.(type) {
	case *sql.ReplicaThreads:
		return statementInfo("", st, nil), ""
	case *sql.ResetReplica:
		return "RESET REPLICA", ""
	case *sql.NewHistory:
		if st.DryRun {
			name = "DRY RUN"
		}
		return "START NEW HISTORY", name
	case *sql.CreateSlot:
		return "CREATE SLOT", st.Name
	case *sql.DropSlot:
		return "DROP SLOT", st.Name
	case *sql.Purge:
		return "PURGE BINARY LOGS", st.To
	case *sql.ResetPersist:
		return "RESET PERSIST", st.Name
	case *sql.Flush:
		return "FLUSH", st.What
	case *sql.Plugin:
		if st.Uninstall {
			return "UNINSTALL PLUGIN", st.Name
		}
		return "INSTALL PLUGIN", st.Name
	}
	return strings.ToUpper(reflect.TypeOf(st).Elem().Name()), ""
}

// auditRead adds a statement to the sum of the forwarded reads, before it is sent. refusal is why it is not.
func (c *session) auditRead(read readonly.Statement, refusal error) {
	if read.Kind == readonly.Transaction || refusal != nil && (!read.Tables || !c.reads.Enabled()) {
		return
	}
	if c.trail.reads == nil {
		c.trail.reads = c.beginAction("forwardedReads")
	}
	count, list := "statements", "tables"
	if refusal != nil {
		count, list = "denied", "denied_tables"
	}
	c.trail.reads.Count(count, 1)
	for _, name := range read.RowTables {
		c.trail.reads.Name(list, name)
	}
}

// auditDump begins the action of a dump, and returns the function that ends it.
func (c *session) auditDump() (end func()) {
	c.trail.dump = c.beginCommand("dump")
	return func() {
		if sent := c.status().Sent; sent.File != "" {
			c.trail.dump.Set("end", sent.String())
		}
		switch {
		case c.trail.interrupted:
			c.endAction(c.trail.dump, logging.Interrupted)
		case c.trail.served:
			c.endAction(c.trail.dump, logging.OK)
		default:
			c.endAction(c.trail.dump, logging.Failed)
		}
	}
}

// audited returns a client whose dump writes a line before it sends its first transaction.
func (c *session) audited(client dump.Client, req dump.Request) dump.Client {
	action, served := c.trail.dump, client.Served
	action.Set("server_id", req.ServerID)
	client.Served = func() {
		served()
		c.trail.served = true
		c.trail.reads.End(logging.OK) // the connection ends with the dump
		state := c.sql.UserVariable("slave_connect_state")
		if req.GTID {
			action.Set("after_gtids", req.Have.Line())
		} else if p, err := gtid.ParsePosition(state.Text()); err == nil && !state.IsNull() {
			action.Set("after_gtids", p.String())
		} else if req.File != "" {
			action.Set("start", binlog.Position{File: req.File, Pos: req.Pos}.String())
		}
		action.Report()
	}
	return client
}
