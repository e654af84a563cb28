package server

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"kingbus/internal/base/budget"
	"kingbus/internal/base/logging"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/sql"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/replication/readproxy"
	"kingbus/internal/replication/server/dump"
	"kingbus/internal/settings/account"
)

// session is a client that has logged in. COM_CHANGE_USER ends it, and begins the next session on
// the same connection. Only its goroutine may use the fields outside mu.
type session struct {
	server     *Server
	ws         *wire.Session
	pc         *clientConn
	log        *slog.Logger
	sql        *sql.Session
	statements statements
	db         string
	since      time.Time
	ctx        context.Context // context of the running statement
	next       *session        // the session began with COM_CHANGE_USER
	own        gtid.Set        // see dump.Client; set by the registration
	clockAhead time.Duration   // difference to the source's clock: see Now
	borrowed   bool            // the command has reserved memory: see Use
	over       bool            // the session ends: memory was refused, or a transaction is lost
	more       bool            // another statement of the same query follows
	limits     []string        // of the running statement: see splitLimits
	failed     bool            // the statement was answered with an error
	reads      *readproxy.Session
	trail      trail

	// wasForwarded means that the read server has executed the last statement, so it also answers
	// SHOW WARNINGS.
	wasForwarded bool

	mu struct {
		sync.Mutex
		command string // for SHOW PROCESSLIST: "Sleep", "Query", "Binlog Dump" …
		changed time.Time
		info    string // the running statement
		closing bool   // the server is shutting down, or the session was killed
		reg     *registration
		dump    *dump.Dump              // not nil during a dump
		stop    context.CancelCauseFunc // ends the dump
		waiting context.CancelCauseFunc // ends a statement that waits
		killed  bool                    // the running statement was killed before it began to wait
		revoked bool                    // see endIfRevoked

		// changesAccounts lets a command that revokes its own session send its response first.
		changesAccounts bool
	}
}

// open creates the session of a client with the right password, before the client is told. If it
// returns an error, the login is refused.
func (s *Server) open(pc *clientConn, ws *wire.Session) error {
	c := &session{server: s, ws: ws, pc: pc, since: s.cfg.Now()}
	st := s.cfg.Stream.Brief()
	wrong := time.Until(st.Now).Round(time.Second) // this node's clock
	c.clockAhead = time.Duration(st.Source.ClockAhead)*time.Second + wrong
	c.log = s.log.With("session", ws.ID, "user", ws.User, "from", pc.RemoteAddr().String())
	c.sql = sql.NewSession(c, s.variables(), slices.Collect(maps.Keys(s.shows))...)
	c.statements.all, c.statements.memory = &s.prepared, pc.memory
	c.setState("Sleep", "")
	if refusal := s.takePlace(c); refusal != nil {
		return refusal
	}
	if err := c.sql.SetCharset(ws.Collation); err != nil {
		return asWireError(err)
	}
	c.reads = s.cfg.Reads.Session(readproxy.SessionConfig{
		Client: c, Wire: ws, SQL: c.sql, Memory: pc.memory, Binlog: brief{s.cfg.Stream}, Databases: databases[:],
		CatchUp: s.cfg.CatchUp,
	})
	if ws.Database != "" {
		if err := c.login(ws.Database); err != nil {
			c.reads.Close()
			return err
		}
	}
	pc.opened = c
	return nil
}

// run answers commands until the client disconnects or violates the protocol, or until ctx is done.
func (c *session) run(ctx context.Context) {
	defer c.auditSession()()
	defer c.statements.forget()
	defer c.sql.Reset()
	defer c.reads.Close()
	c.ws.SetTimeouts(c.server.cfg.IdleTimeout, 0)
	c.ws.SetPacketTimeout(c.server.cfg.ReadTimeout)
	c.ws.SetAllowance(func(bytes int) error { return c.pc.memory.Take(budget.Commands, bytes) })
	stop := context.AfterFunc(ctx, c.interrupt)
	defer stop()
	for {
		c.setState("Sleep", "")
		c.setChangesAccounts(false)
		if c.endIfRevoked() { // by its last command, or during its login
			return
		}
		cmd, payload, err := c.nextCommand(ctx)
		if err != nil {
			c.readFailed(err)
			return
		}
		if c.endIfRevoked() {
			return
		}
		again, err := c.command(ctx, cmd, payload)
		c.repay()
		if err == nil && again {
			err = c.ws.Flush()
			again = !c.over && !c.reads.Ended()
		}
		if err != nil {
			c.log.Debug("session ends", "error", err)
		}
		if err != nil || !again {
			return
		}
	}
}

// nextCommand waits for the client. Meanwhile, it keeps the connection to the read server open.
func (c *session) nextCommand(ctx context.Context) (cmd byte, payload []byte, err error) {
	defer c.reads.KeepOpen(ctx)()
	return c.ws.ReadCommand(c.server.cfg.MaxPacket)
}

// readFailed sends MySQL's error for a command that could not be read, if the client may still
// listen.
func (c *session) readFailed(err error) {
	var large *wire.TooLargeError
	var answer *wire.Error
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, net.ErrClosed):
		return
	case errors.As(err, &large):
		answer = wire.TooLarge()
	case overBudget(err) != nil:
		answer = overBudget(err)
	case errors.Is(err, os.ErrDeadlineExceeded) && c.ws.MidPacket():
		answer = wire.Errorf(wire.ErNetReadInterrupted, "Got timeout reading communication packets")
	case errors.Is(err, os.ErrDeadlineExceeded):
		answer = wire.Errorf(
			wire.ErClientInteractionTimeout,
			"The client was disconnected by the server because of inactivity. See wait_timeout and "+
				"interactive_timeout for configuring this behavior.",
		)
	case errors.Is(err, wire.ErrMalformed):
		answer = errMalformedPacket
	}
	c.log.Debug("session ends", "error", err)
	if answer != nil && c.ws.WriteError(answer) == nil {
		c.pc.finishWithin(closingTimeout)
		_ = c.ws.Flush() // the session ends in any case
		if large != nil || overBudget(err) != nil {
			c.drain()
		}
	}
}

// drain reads the rest of a refused command for a short time. The client reads the answer only
// after it has sent everything, and closing a socket with unread data would lose the answer.
func (c *session) drain() {
	c.pc.memory.Release(budget.Commands)
	_ = c.pc.SetReadDeadline(time.Now().Add(closingTimeout)) // if this fails, the reads fail, too
	_, _ = io.Copy(io.Discard, io.LimitReader(c.pc, wire.MaxPacketPayload))
}

// interrupt ends the session when the server shuts down. A dump gets a short time to tell its
// client.
func (c *session) interrupt() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.closing = true
	if c.mu.dump != nil {
		c.pc.finishWithin(closingTimeout)
		return
	}
	_ = c.ws.Close()
}

// kill executes KILL from another session. As in MySQL, KILL closes the connection of a dump
// without an answer, and KILL QUERY ends the dump with EOF.
func (c *session) kill(query bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.mu.stop != nil && query:
		c.mu.stop(dump.ErrKillQuery)
	case c.mu.stop != nil:
		c.mu.stop(dump.ErrKilled)
		_ = c.ws.Close()
	default:
		if c.mu.waiting != nil {
			c.mu.waiting(errQueryInterrupted)
		}
		c.mu.killed = c.mu.waiting == nil && c.mu.command != "Sleep"
		if !query {
			c.mu.closing = true
			_ = c.ws.Close()
		}
	}
}

// endDump ends the session's dump, if there is one. cause is sent to the client.
func (c *session) endDump(cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.stop != nil {
		c.mu.stop(cause)
		c.pc.finishWithin(closingTimeout)
	}
}

func (c *session) setState(command, info string) {
	now := c.server.cfg.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.command, c.mu.info, c.mu.changed, c.mu.killed = command, info, now, false
}

// command answers one command. again is false if the session ends with it. err is an error of the
// connection.
func (c *session) command(ctx context.Context, cmd byte, payload []byte) (again bool, err error) {
	switch cmd {
	case wire.ComQuit:
		return false, nil
	case wire.ComPing:
		return true, c.ws.WriteOK(wire.OK{Status: c.flags()})
	case wire.ComQuery:
		return c.guarded(payload, func() error { return c.query(ctx, string(payload)) })
	case wire.ComInitDB:
		return true, c.answer(c.use(ctx, string(payload[:min(len(payload), maxRequestName)])))
	case wire.ComFieldList:
		return c.guarded(payload, func() error { return c.fieldList(ctx, payload) })
	case wire.ComStatistics:
		return true, c.ws.WritePacket([]byte(c.server.statistics()))
	case wire.ComSetOption:
		if len(payload) != 2 || binary.LittleEndian.Uint16(payload) > 1 {
			return true, c.ws.WriteError(wire.Errorf(wire.ErUnknownCom, "Unknown command"))
		}
		c.ws.SetMultiStatements(payload[0] == 0) // MYSQL_OPTION_MULTI_STATEMENTS_ON
		return true, c.ws.WriteEOF(c.flags(), 0)
	case wire.ComProcessKill:
		if len(payload) != 4 {
			return true, c.ws.WriteError(errMalformedPacket)
		}
		defer c.endAction(c.beginCommand("KILL"), logging.OK)
		return true, c.answer(c.killOther(uint64(binary.LittleEndian.Uint32(payload)), false))
	case wire.ComResetConnection:
		c.reads.Reset()
		c.wasForwarded = false
		c.sql.Reset()
		c.statements.forget()
		return true, c.ws.WriteOK(wire.OK{Status: wire.StatusAutocommit})
	case wire.ComChangeUser:
		c.next = c.changeUser(ctx, payload)
		return false, nil
	case wire.ComStmtPrepare:
		return c.guarded(payload, func() error { return c.prepare(ctx, payload) })
	case wire.ComStmtExecute:
		return c.guarded(payload, func() error { return c.executePrepared(ctx, payload) })
	case wire.ComStmtSendLongData:
		if !c.tellThere(cmd, payload) {
			c.statements.longData(payload)
		}
		return true, nil
	case wire.ComStmtClose:
		c.tellThere(cmd, payload)
		c.statements.close(payload)
		return true, nil
	case wire.ComStmtReset:
		return true, c.resetStatement(ctx, payload)
	case wire.ComStmtFetch:
		return true, c.fetch(ctx, payload)
	case wire.ComRegisterReplica:
		if _, err := c.mayReplicate(ctx); err != nil {
			return true, c.answer(err)
		}
		reg, refusal := parseRegister(payload)
		if refusal != nil {
			return true, c.ws.WriteError(refusal)
		}
		replica := c.replica()
		c.own = replica.FormerSource(c.server.cfg.Stream.Brief())
		c.mu.Lock()
		c.mu.reg = &reg
		c.mu.Unlock()
		return true, c.ws.WriteOK(wire.OK{Status: wire.StatusAutocommit})
	case wire.ComBinlogDump, wire.ComBinlogDumpGTID:
		return c.binlogDump(ctx, cmd, payload)
	}
	return true, c.ws.WriteError(wire.Errorf(wire.ErUnknownCom, "Unknown command"))
}

// changeUser executes COM_CHANGE_USER. It returns the session of the new login, which keeps only
// the registration as a replica. It returns nil if the login was refused. Then the connection ends.
func (c *session) changeUser(ctx context.Context, payload []byte) *session {
	c.setState("Change user", "")
	c.server.leavePlace(c.pc) // the next user may have the same account
	if _, err := c.server.acceptor.ChangeUser(ctx, c.ws, payload); err != nil {
		c.server.loginFailed(ctx, c.pc, err)
		return nil
	}
	next := c.pc.opened
	next.statements.last = c.statements.last
	c.mu.Lock()
	next.mu.reg = c.mu.reg
	c.mu.Unlock()
	return next
}

// guarded runs code that parses and evaluates a client's text. A panic in this code is a bug in
// kingbus. It ends only the session. Otherwise, any account could stop the node.
func (c *session) guarded(payload []byte, run func() error) (again bool, err error) {
	defer func() {
		if p := recover(); p != nil {
			c.log.Error(
				"a statement has hit a bug in kingbus; please report this line", "panic", fmt.Sprint(p),
				"stack", string(debug.Stack()),
			)
			again, err = false, errors.Join(
				c.answer(
					wire.Errorf(
						wire.ErUnknown,
						"kingbus: this statement has hit a bug, and the session ends; the log has the details",
					),
				),
				c.ws.Flush(),
			)
		}
	}()
	if err := c.useCommand(payload); err != nil {
		return true, c.answer(err)
	}
	return true, run()
}

// binlogDump answers COM_BINLOG_DUMP and COM_BINLOG_DUMP_GTID. The connection always ends with the
// dump.
func (c *session) binlogDump(ctx context.Context, cmd byte, payload []byte) (again bool, err error) {
	defer c.auditDump()()
	tables, err := c.mayReplicate(ctx)
	if err != nil {
		return true, c.answer(err)
	}
	var req dump.Request
	var refusal *wire.Error
	if cmd == wire.ComBinlogDump {
		req, refusal = parseDump(payload)
	} else if refusal = c.useSet(payload); refusal == nil {
		req, refusal = parseDumpGTID(payload)
	}
	if refusal == nil {
		c.reads.Close() // a dump may take months, and needs no tables
		c.dump(ctx, c.limited(tables), req)
		return false, nil
	}
	if err := c.ws.WriteError(refusal); err != nil {
		return false, err
	}
	return false, c.ws.Flush()
}

// answer sends OK or the error. After an error about memory, the session ends.
func (c *session) answer(err error) error {
	if err == nil {
		return c.ws.WriteOK(wire.OK{Status: c.flags()})
	}
	c.failed, c.trail.refusal = true, asWireError(err)
	c.over = c.over || overBudget(err) != nil
	return c.ws.WriteError(asWireError(err))
}

// record stores the error that the client gets, for SHOW WARNINGS.
func (c *session) record(err error) {
	if err != nil {
		w := asWireError(err)
		err = &sql.Error{Code: w.Code, State: w.State, Message: w.Message}
	}
	c.sql.Record(err)
}

func asWireError(err error) *wire.Error {
	var w *wire.Error
	var q *sql.Error
	switch {
	case errors.As(err, &w):
		return w
	case errors.As(err, &q):
		return &wire.Error{Code: q.Code, State: q.State, Message: q.Message}
	case overBudget(err) != nil:
		return overBudget(err)
	}
	return wire.Errorf(wire.ErUnknown, "kingbus: %v", err)
}

// use changes the default database. Only the read server knows the databases that have tables.
func (c *session) use(ctx context.Context, name string) error {
	if strings.Contains(name, "\x00") { // the read server would ignore the rest, and could find another database
		return wire.Errorf(wire.ErBadDB, "Unknown database %.64q", name)
	}
	own, err := c.database(name)
	if err == nil {
		c.db = own
		return nil
	}
	// A session that may only lock tables also has a connection. But mysqldump writes an empty dump
	// if it may use the database, and then may not list its tables.
	if !c.reads.MayRead() {
		return err
	}
	old := c.db
	c.db = name
	if err = c.reads.Use(ctx); err != nil {
		c.db = old
	}
	return err
}

// login sets the default database of a login. The client may only want to read the binlog, so the
// login succeeds even if the read server is down.
func (c *session) login(name string) error {
	err := c.use(c.server.ctx, name)
	if err != nil && c.reads.Available() && wire.IsCode(err, wire.ErServerShutdown, wire.ErConCount) {
		c.db = name
		return nil
	}
	return err
}

// database returns the full name of a database. Only the databases that every MySQL server has
// exist.
func (c *session) database(name string) (string, error) {
	if strings.EqualFold(name, databases[0]) { // the only name that MySQL compares without regard to case
		name = databases[0]
	}
	switch {
	case slices.Contains(databases[:], name):
		return name, nil
	case c.server.cfg.Users != nil && c.may(account.Super) != nil: // clients must not learn which databases exist
		return "", c.NoDatabase(clip(name, 64))
	}
	return "", wire.Errorf(wire.ErBadDB, "Unknown database '%s'", clip(name, 64))
}

func clip(s string, n int) string { return s[:min(len(s), n)] }

// killOther executes KILL and COM_PROCESS_KILL.
func (c *session) killOther(id uint64, query bool) error {
	c.server.mu.Lock()
	defer c.server.mu.Unlock()
	other := c.server.mu.sessions[uint32(id)]
	if id != uint64(uint32(id)) || other == nil {
		return wire.Errorf(wire.ErNoSuchThread, "Unknown thread id: %d", id)
	}
	if other.ws.User != c.ws.User && (c.server.cfg.Users == nil || c.may(account.Super) != nil) {
		return wire.Errorf(wire.ErKillDenied, "You are not owner of thread %d", id)
	}
	if other == c && !query {
		return errQueryInterrupted
	}
	other.kill(query)
	return nil
}

// The following methods implement sql.Env.

// Now returns the time by the source's clock. To compute its delay, a replica compares this time
// with the timestamps of events, which come from the source.
func (c *session) Now() time.Time { return c.server.cfg.Now().Add(c.clockAhead) }

func (c *session) ConnectionID() uint32 { return c.ws.ID }
func (c *session) User() string         { return c.ws.User + "@" + c.ws.Host }
func (c *session) CurrentUser() string  { return c.ws.User + "@" + c.accountHost() }
func (c *session) Database() string     { return c.db }
func (c *session) UUID() string {
	var u gtid.UUID
	_, _ = rand.Read(u[:])                      // crypto/rand never fails
	u[6], u[8] = u[6]&0x0f|0x40, u[8]&0x3f|0x80 // version 4
	return u.String()
}

var errQueryInterrupted = wire.Errorf(wire.ErQueryInterrupted, "Query execution was interrupted")

// recheckPause is the pause of a waiting statement after each check of the stream.
const recheckPause = 2 * time.Millisecond

// aliveCheck is how often a waiting statement checks whether its client is still connected.
const aliveCheck = time.Second

func (c *session) WaitExecuted(set gtid.Set, timeout time.Duration) (bool, error) {
	return c.waitFor(func() bool { return c.server.cfg.Stream.HasExecuted(set) }, timeout)
}

func (c *session) WaitReached(p gtid.Position, timeout time.Duration) (bool, error) {
	if !binlog.IsMariaDB(c.server.cfg.Stream.SourceVersion()) {
		return false, sql.ErrNoFunction
	}
	return c.waitFor(func() bool { return c.server.cfg.Stream.HasReached(p) }, timeout)
}

// waitFor waits until the stream satisfies a condition. It returns false after the timeout.
func (c *session) waitFor(condition func() bool, timeout time.Duration) (bool, error) {
	ctx, done := c.untilKilled(c.ctx)
	defer done()
	ctx, cancel := c.withinLimit(ctx)
	defer cancel()
	var late <-chan time.Time
	if timeout > 0 {
		t := time.NewTimer(timeout)
		defer t.Stop()
		late = t.C
	}
	look := time.NewTicker(aliveCheck)
	defer look.Stop()
	s := c.server.cfg.Stream
	for {
		changed := s.Changed()
		if condition() {
			return true, nil
		}
		select {
		case <-changed:
			// Under load, do not check after each transaction, because many sessions may wait.
			select {
			case <-time.After(recheckPause):
			case <-ctx.Done():
			}
		case <-late:
			return false, nil
		case <-ctx.Done():
			if err := context.Cause(ctx); errors.Is(err, errQueryInterrupted) || errors.Is(err, errTimeLimit) {
				return false, err
			}
			return false, wire.Errorf(wire.ErServerShutdown, "Server shutdown in progress")
		case <-look.C:
			if c.ws.Gone() {
				return false, errQueryInterrupted
			}
		}
	}
}

// statistics returns the answer to COM_STATISTICS.
func (s *Server) statistics() string {
	up := max(1, int(s.cfg.Now().Sub(s.started).Seconds()))
	n := s.Counters()
	return fmt.Sprintf(
		"Uptime: %d  Threads: %d  Questions: %d  Slow queries: 0  Opens: 0  Flush tables: 0  Open tables: 0  "+
			"Queries per second avg: %.3f",
		up,
		n.Open,
		n.Queries,
		float64(n.Queries)/float64(up),
	)
}
