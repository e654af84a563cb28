package server

import (
	"context"
	"time"

	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/readonly"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/replication/readproxy"
	"kingbus/internal/settings/account"
)

// Account implements readproxy.Client. Without Config.Users, every account may read everything.
func (c *session) Account() account.Account {
	if c.server.cfg.Users == nil {
		return account.Account{Privileges: account.All}
	}
	return c.server.cfg.Users.Current(c.ws.User, c.ws.AccountHost, c.ws.AccountID)
}

// forward sends a statement to the read server, and its answer to the client.
func (c *session) forward(ctx context.Context, read readonly.Statement) error {
	if c.reads.Postpone(read) {
		return c.reply(nil)
	}
	return c.forwarded(c.reads.Query(ctx, read, c.more))
}

// forwarded ends a statement that was sent to the read server.
func (c *session) forwarded(r readproxy.Result, err error) error {
	if err != nil || r.Refusal != nil || r.Failed {
		c.trail.reads.Count("failed", 1)
	}
	if err != nil {
		return err
	}
	if r.Refusal != nil {
		return c.reply(r.Refusal)
	}
	c.failed = c.failed || r.Failed
	c.wasForwarded = true
	c.sql.Record(nil)
	return nil
}

// reply sends an error to the client, or OK, and records it for SHOW WARNINGS.
func (c *session) reply(err error) error {
	c.wasForwarded = false
	c.record(err)
	return c.answer(c.notYet(err))
}

// Interruptible implements readproxy.Client.
func (c *session) Interruptible(ctx context.Context) (_ context.Context, done func()) {
	ctx, ended := c.untilKilled(ctx)
	patience, own := c.sql.Own("net_write_timeout")
	if !own {
		return ctx, ended
	}
	restore := c.pc.setWriteTimeout(time.Duration(patience.Float64()) * time.Second)
	return ctx, func() { restore(); ended() }
}

// untilKilled returns a context for a statement that waits. KILL cancels it. Call done at the end.
func (c *session) untilKilled(ctx context.Context) (_ context.Context, done func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	c.mu.Lock()
	c.mu.waiting = cancel
	if c.mu.killed {
		c.mu.killed = false
		cancel(errQueryInterrupted)
	}
	c.mu.Unlock()
	return ctx, func() {
		c.mu.Lock()
		c.mu.waiting = nil
		c.mu.Unlock()
		cancel(nil)
	}
}

// fieldList answers COM_FIELD_LIST, which the mysql client sends to complete the names of columns.
// The payload is the name of a table, a NUL, and a pattern.
func (c *session) fieldList(ctx context.Context, payload []byte) error {
	table := fileName(payload)
	unknown := wire.Errorf(wire.ErNoSuchTable, "Table '%s.%s' doesn't exist", c.db, clip(table, 64))
	if !c.reads.Available() {
		return c.ws.WriteError(unknown)
	}
	c.ctx = ctx
	d := c.decideThere("SHOW COLUMNS FROM "+lexer.QuoteName(table), nil, unknown)
	if !d.forward {
		return c.reply(d.err)
	}
	return c.forwarded(c.reads.Fields(ctx, d.read, payload[:min(len(payload), 2*maxRequestName)]))
}

// prepareThere prepares a statement on the read server.
func (c *session) prepareThere(ctx context.Context, read readonly.Statement) error {
	if c.reads.Prepared() >= maxForwarded {
		return c.reply(tooManyStatements(maxForwarded))
	}
	prepared, answer, err := c.reads.Prepare(ctx, read)
	if err != nil {
		return c.reply(err)
	}
	id, err := c.statements.add(prepared.Text, len(answer.Params))
	if err != nil {
		c.reads.Tell(wire.ComStmtClose, prepared, nil)
		return c.reply(err)
	}
	c.statements.byID[id].there = prepared
	c.wasForwarded = true
	c.sql.Record(nil)
	return c.ws.PassPrepared(id, answer)
}

// runThere forwards COM_STMT_EXECUTE, COM_STMT_FETCH or COM_STMT_RESET.
func (c *session) runThere(ctx context.Context, cmd byte, st *readproxy.Prepared, payload []byte) error {
	c.ctx = ctx
	if cmd == wire.ComStmtExecute {
		c.server.count.queries.Add(1)
		c.setState("Execute", clip(st.Text, 1024))
		c.auditRead(st.Statement, nil)
	}
	return c.forwarded(c.reads.Statement(ctx, cmd, st, payload))
}

// tellThere forwards COM_STMT_SEND_LONG_DATA or COM_STMT_CLOSE, which have no answer. It returns
// false if kingbus itself has prepared the statement.
func (c *session) tellThere(cmd byte, payload []byte) bool {
	st, refusal := c.statements.find(payload)
	if refusal != nil || st.there == nil {
		return false
	}
	if cmd != wire.ComStmtClose && !c.statements.tell(st, len(payload)) {
		return true // the next execution returns the error
	}
	c.reads.Tell(cmd, st.there, payload)
	return true
}
