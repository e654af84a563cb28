package server

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/readonly"
	"kingbus/internal/mysql/sql"
	"kingbus/internal/mysql/wire"
)

// query answers COM_QUERY.
func (c *session) query(ctx context.Context, text string) error {
	parts := []string{text}
	if c.ws.MultiStatements() && strings.Contains(text, ";") {
		var err error
		if parts, err = lexer.Split(text, c.reads.Dialect()); err != nil {
			return c.reply(err)
		}
	}
	defer func() { c.more, c.limits = false, nil }()
	for i, part := range parts {
		c.more, c.failed = i+1 < len(parts), false
		c.limits, part = c.splitLimits(part)
		st, err := c.sql.Parse(part)
		if err := c.runStatement(ctx, "Query", part, st, err, c.ws.TextResult); err != nil || c.failed {
			return err
		}
	}
	return nil
}

// flags returns the server status for an answer.
func (c *session) flags() uint16 {
	var f uint16
	if c.sql.Autocommit() {
		f |= wire.StatusAutocommit
	}
	if c.reads.InTransaction() {
		f |= wire.StatusInTransaction
	}
	if c.more {
		f |= wire.StatusMoreResults
	}
	return f
}

// statementInfo returns a statement for SHOW PROCESSLIST, without passwords.
func statementInfo(text string, st sql.Statement, err error) string {
	switch st := st.(type) {
	case *sql.Users:
		return string(st.Verb)
	case *sql.ChangeSource:
		return "CHANGE REPLICATION SOURCE TO"
	case *sql.ReplicaThreads:
		if st.Stop {
			return "STOP REPLICA"
		}
		return "START REPLICA"
	case *sql.Unsupported:
		return st.Verb
	case *sql.PrepareText:
		return "PREPARE " + clip(st.Name, 64)
	}
	if err != nil {
		return "" // it may also contain a password
	}
	return clip(text, 1024)
}

// newResult begins a result set in the text or binary protocol.
type newResult func([]wire.Column) (*wire.ResultWriter, error)

// runStatement runs the statement of a COM_QUERY or COM_STMT_EXECUTE. If err is set, parsing has
// failed, and it answers with err.
func (c *session) runStatement(
	ctx context.Context, command, text string, st sql.Statement, err error, begin newResult,
) error {
	c.server.count.queries.Add(1)
	if run, ok := st.(*sql.ExecuteText); ok && err == nil {
		if text, err = c.expand(run); err == nil {
			st, err = c.sql.Parse(text)
		}
	}
	if _, ok := st.(*sql.Select); ok {
		c.server.count.selects.Add(1)
	}
	c.ctx = ctx
	c.setState(command, statementInfo(text, st, err))
	d := c.decideNow(text, st, err)
	d.read.Limits = c.limits
	if d.forward && command == "Execute" && (d.read.Kind == readonly.Data || d.read.Kind == readonly.Definitions) {
		d.forward, d.err = false, wire.Errorf(
			wire.ErNotSupportedYet, "kingbus forwards reads since this statement was prepared: prepare it again",
		)
	}
	switch {
	case d.forward:
		return c.forward(ctx, d.read)
	case d.err == nil:
		return c.runAudited(ctx, st, begin)
	case d.read.Kind == readonly.Lock:
		c.reads.EndTransaction(ctx)
	}
	return c.reply(d.err)
}

// runHere runs a statement that kingbus answers.
func (c *session) runHere(ctx context.Context, st sql.Statement, begin newResult) error {
	c.wasForwarded = false
	show, _ := st.(*sql.Show)
	if show != nil && show.What == sql.ShowBinlogEvents {
		if err := c.mayListEvents(show); err != nil {
			return c.reply(err)
		}
		c.sql.Record(nil)
		return c.showBinlogEvents(show, begin)
	}
	rs, err := c.executePlaced(ctx, st)
	if err != nil {
		return c.reply(err)
	}
	if show == nil || !aboutDiagnostics(show.What) {
		c.sql.Record(nil)
	}
	if rs == nil {
		return c.ws.WriteOK(wire.OK{Status: c.flags(), Warnings: uint16(c.sql.Warnings())})
	}
	return c.rows(rs, begin)
}

// notYet replaces the error for an unknown gtid_mode while no source has been seen yet. Replicas
// stop for good if the gtid_mode does not suit them, and they take the error "unknown variable" for
// an answer, too: that of an old source. After this error, they try again.
//
// Sessions that began before the source was seen still have the old variables, so the current
// source decides.
func (c *session) notYet(err error) error {
	var e *sql.Error
	if !errors.As(err, &e) || e.Code != sql.CodeUnknownVariable ||
		!strings.Contains(strings.ToLower(e.Message), "'gtid_mode'") {
		return err
	}
	src := c.server.cfg.Stream.Brief().Source
	if _, known := src.Variables["gtid_mode"]; src.Version != "" && !known {
		return err
	}
	return errNothingYet
}

var errNothingYet = wire.Errorf(
	wire.ErServerShutdown, "kingbus: nothing was received from the source yet; try again",
)

// notYetMaria refuses a MariaDB replica while no source has been seen yet. It would conclude from kingbus's
// own version that the source is no MariaDB, and would change from GTIDs to file and position for good. After
// this error, it tries again.
func (c *session) notYetMaria() error {
	if c.server.cfg.Stream.SourceVersion() != "" || c.sql.UserVariable("mariadb_slave_capability").IsNull() {
		return nil
	}
	return errNothingYet
}

func aboutDiagnostics(what sql.ShowWhat) bool {
	switch what {
	case sql.ShowWarnings, sql.ShowErrors, sql.ShowCountWarnings, sql.ShowCountErrors:
		return true
	}
	return false
}

// executePlaced is execute with the GTID variables that match the data which the session sees.
func (c *session) executePlaced(ctx context.Context, st sql.Statement) (*sql.ResultSet, error) {
	if readsExecuted(st) {
		place, err := c.reads.Place(ctx)
		if err != nil {
			return nil, err
		}
		if place != nil {
			values := map[string]sql.Value{}
			for name, value := range executedVariables {
				values[name] = sql.String(value(place.Executed))
			}
			defer c.sql.Pin(values)()
		}
	}
	return c.execute(ctx, st)
}

// execute runs a statement. A nil result means OK without rows.
func (c *session) execute(ctx context.Context, st sql.Statement) (*sql.ResultSet, error) {
	switch st := st.(type) {
	case *sql.Empty, *sql.Transaction:
		return nil, nil
	case *sql.Select:
		return c.sql.Select(st)
	case *sql.Do:
		return nil, c.sql.Do(st)
	case *sql.PrepareText:
		return nil, c.prepareText(st)
	case *sql.DeallocateText:
		return nil, c.deallocate(st.Name)
	case *sql.ExecuteText:
		return nil, wire.Errorf(errUnsupportedPS,
			"This command is not supported in the prepared statement protocol yet")
	case *sql.Set:
		if err := c.evalSubqueries(ctx, st); err != nil {
			return nil, err
		}
		if err := c.reads.Set(ctx, st); err != nil {
			return nil, err
		}
		return nil, c.notYetMaria()
	case *sql.Use:
		return nil, c.use(ctx, st.Database)
	case *sql.Kill:
		id, err := c.sql.Eval(st.ID)
		if err != nil {
			return nil, err
		}
		n, ok := id.Uint64()
		if !ok {
			return nil, wire.Errorf(wire.ErNoSuchThread, "Unknown thread id: %s", clip(id.String(), 64))
		}
		return nil, c.killOther(n, st.Query)
	case *sql.Show:
		return c.show(st)
	case *sql.Users:
		return nil, c.users(ctx, st)
	case *sql.Grant:
		return nil, c.grant(ctx, st)
	case *sql.ChangeSource:
		return nil, c.changeSource(ctx, st)
	case *sql.ReplicaThreads:
		return nil, c.replicaThreads(ctx, st)
	case *sql.ResetReplica:
		return nil, c.resetReplica(ctx, st)
	case *sql.NewHistory:
		return c.newHistory(ctx, st)
	case *sql.CreateSlot:
		return nil, c.createSlot(ctx, st)
	case *sql.DropSlot:
		return nil, c.dropSlot(ctx, st)
	case *sql.Purge:
		return nil, c.purge(ctx, st)
	case *sql.ResetPersist:
		return nil, c.resetPersist(ctx, st)
	case *sql.Plugin:
		return nil, c.changePlugin(ctx, st)
	case *sql.Flush:
		return nil, c.flush(ctx, st)
	case *sql.Unsupported:
		return nil, notSupported(st.Verb)
	}
	return nil, notSupported(fmt.Sprintf("%T", st))
}

func notSupported(what string) error {
	return wire.Errorf(
		wire.ErNotSupportedYet,
		"kingbus is not a database server and does not support %s",
		clip(what, 64),
	)
}

// rows writes a result set.
func (c *session) rows(rs *sql.ResultSet, begin newResult) error {
	if err := c.useRows(rs); err != nil {
		return c.answer(err)
	}
	columns := fittingColumns(rs)
	w, err := begin(wireColumns(columns))
	if err != nil {
		return err
	}
	values := make([]any, len(columns))
	for _, row := range rs.Rows {
		for i, v := range row {
			switch {
			case v.IsNull():
				values[i] = nil
			case w.Binary():
				values[i], _ = binaryValue(columns[i], v) // fittingColumns has already checked it
			default:
				values[i] = v.Text()
			}
		}
		if err := w.Row(values...); err != nil {
			return err
		}
	}
	return w.End(c.flags(), 0)
}

func wireColumns(columns []sql.Column) []wire.Column {
	out := make([]wire.Column, len(columns))
	for i, col := range columns {
		out[i] = wireColumn(col)
	}
	return out
}

func wireColumn(c sql.Column) wire.Column {
	out := wire.Column{Name: c.Name, Charset: c.Charset, Length: c.Length, Type: byte(c.Type), Decimals: c.Decimals}
	if c.Table != "" {
		out.Schema, out.Table, out.OrgTable, out.OrgName = "performance_schema", c.Table, c.Table, c.Name
	}
	out.Flags = c.Flags
	if !c.Nullable {
		out.Flags |= wire.FlagNotNull
	}
	if c.Unsigned {
		out.Flags |= wire.FlagUnsigned
	}
	if c.Binary() && !c.Stored {
		out.Flags |= wire.FlagBinary
	}
	return out
}
