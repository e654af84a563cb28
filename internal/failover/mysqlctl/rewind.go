package mysqlctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// Rewind changes a server by a RewindPlan. Its connection serves one call of Reverse or Reset, and must then be
// closed.
//
// A former leader's statement must not run after the server has rejoined. So each call first takes a named lock,
// and ends the session that has it. Only then does it ask whether it is still allowed. When a rewind is complete,
// the sessions of all earlier calls have therefore ended, or will be refused.
type Rewind struct {
	conn    Conn
	uuid    string
	plan    RewindPlan
	allowed func(context.Context) error
	marker  gtid.GTID
}

// Rewind returns the Rewind of the connection's server.
func (c Conn) Rewind(s Server, plan RewindPlan, allowed func(context.Context) error) *Rewind {
	return &Rewind{conn: c, uuid: s.UUID, plan: plan, allowed: allowed}
}

// flushRedo makes all commits durable, whatever innodb_flush_log_at_trx_commit is.
const flushRedo = "FLUSH LOCAL ENGINE LOGS"

// begin takes the lock, removes the replication channel, and returns the state. After a restart, a channel would
// apply transactions to data that do not match the GTIDs.
func (r *Rewind) begin(ctx context.Context) (st instance.State, err error) {
	c := r.conn
	if r.marker, err = gtid.ParseAnyGTID(r.plan.Marker); err != nil {
		return st, err
	}
	if err := r.conn.supersede(ctx, "kingbus rewind", 5*time.Second, r.allowed); err != nil {
		return st, err
	}
	switch st, err = c.State(ctx); {
	case err != nil:
		return st, err
	case r.uuid != "" && !strings.EqualFold(st.UUID, r.uuid):
		return st, &RewindRefusal{Why: "it is a different server from the one whose rewind has begun"}
	case !st.ReadOnly:
		return st, errors.New("it accepts writes, so the rewind cannot continue")
	case len(st.Others) > 0:
		return st, errors.New("it has a named replication channel; remove that, and the rewind continues")
	}
	statements := []string{"SET SESSION lock_wait_timeout = 5, SESSION innodb_lock_wait_timeout = 5"}
	if st.Channel != nil {
		statements = append(statements, "STOP REPLICA", "RESET REPLICA ALL")
	}
	if err := c.exec(ctx, append(statements, "SET @kingbus_gtids = "+r.gtidVariable())...); err != nil {
		return st, err
	}
	return instance.Need(ctx, c, instance.Settings|instance.GTIDs)
}

func (r *Rewind) gtidVariable() string {
	if r.conn.MariaDB() {
		return "@@GLOBAL.gtid_binlog_state"
	}
	return "@@GLOBAL.gtid_executed"
}

// unchanged returns a statement that fails if the server is writable, or has got a transaction since begin.
func (r *Rewind) unchanged() string {
	return "SET SESSION sql_mode = IF(" + mariaClosed + " AND @kingbus_gtids = " + r.gtidVariable() +
		", @@SESSION.sql_mode, 'the server has changed during the rewind')"
}

// before returns the transactions of the server at the time of the plan.
func (p RewindPlan) before() gtid.Set {
	all := p.Keep.Clone()
	all.AddSet(p.Errant)
	return all
}

// reversed reports whether the server has the restored rows, its old GTIDs, and nothing else.
func (r *Rewind) reversed(st instance.State) bool {
	want, marker := r.plan.before(), r.marker
	if domain, _, maria := marker.SID.Maria(); maria { // a BINLOG statement can change the session's server_id
		if last, has := st.Executed.Position().Last(domain); has {
			marker.SID = last.SID
		}
	}
	if r.plan.Rows > 0 {
		want.Add(marker)
	}
	return st.Executed.Equal(want)
}

func unexpectedGTIDs(st instance.State) error {
	return &RewindRefusal{Why: fmt.Sprintf("its GTIDs have changed during the rewind, to %.300q", st.Executed.Line())}
}

// Reverse restores the rows, unless the server has the marker. It returns nil when they are durable.
func (r *Rewind) Reverse(ctx context.Context, invert Inverter) error {
	c := r.conn
	st, err := r.begin(ctx)
	if err != nil {
		return err
	}
	err = r.checkDurable(ctx, st)
	if err == nil && r.plan.Rows > 0 && st.Executed.Equal(r.plan.before()) {
		err = r.apply(ctx, invert)
	}
	// An earlier attempt may have left the server open. A refusal ends the attempts, so it waits for this.
	if err := cmp.Or(r.close(ctx), err); err != nil {
		return err
	}
	if err := st.Add(ctx, c, instance.GTIDs); err != nil {
		return err
	}
	if !r.reversed(st) {
		return unexpectedGTIDs(st)
	}
	return c.exec(ctx, flushRedo)
}

// checkDurable returns a refusal if a crash of the host may have kept only one of the rows and the marker.
func (r *Rewind) checkDurable(ctx context.Context, st instance.State) error {
	if r.plan.Rows == 0 || Durable(st) {
		return nil
	}
	end, err := instance.BinlogEnd(ctx, r.conn, st.Version)
	if err != nil || end.File == r.plan.File {
		return err
	}
	return &RewindRefusal{Why: "it may have crashed during the rewind, and its binlog need not match its data " +
		"unless sync_binlog and innodb_flush_log_at_trx_commit are 1"}
}

// apply runs the transaction. It may leave super_read_only off, and the transaction open.
func (r *Rewind) apply(ctx context.Context, invert Inverter) error {
	c := r.conn
	reversal, err := invert(ctx)
	if err == nil {
		err = c.SemiSyncOff(ctx, r.allowed) // nobody would acknowledge the commit
	}
	if err == nil {
		err = r.open(ctx)
	}
	if err != nil {
		return err
	}
	mark := "SET SESSION gtid_next = " + instance.Literal(r.marker.String())
	if domain, _, maria := r.marker.SID.Maria(); maria {
		mark = fmt.Sprintf("SET SESSION gtid_domain_id = %d", domain)
	}
	for _, sql := range slices.Concat(reversal.Session, []string{mark}, reversal.Transaction, []string{r.unchanged()}) {
		if _, err := c.Exec(ctx, sql); err != nil { // exec would put row data into the error
			return reversalError(err)
		}
	}
	if err := r.allowed(ctx); err != nil {
		return err
	}
	return c.exec(ctx, "COMMIT")
}

// reversalError describes a failed statement of a Reversal. The read-only token shows the result, so it has only
// those texts of the server that cannot quote a row.
func reversalError(err error) error {
	var answer *wire.Error
	switch {
	case wire.IsCode(err, wire.ErWrongValueForVar, erKeyNotFound, erDuplicateEntry):
		return &RewindRefusal{Why: "a row or a table is not as the errant transactions have left it"}
	case wire.IsCode(err, wire.ErLockWaitTimeout, wire.ErSpecificAccessDenied, wire.ErTableAccessDenied,
		wire.ErNoSuchTable, wire.ErOptionPreventsStatement, wire.ErQueryInterrupted, wire.ErNetPacketTooLarge):
	case errors.As(err, &answer):
		err = &wire.Error{Code: answer.Code, State: answer.State, Message: "the text is hidden, as it may quote a row"}
	}
	return fmt.Errorf("restore the rows: %w", err)
}

const (
	erKeyNotFound    = 1032 // ER_KEY_NOT_FOUND
	erDuplicateEntry = 1062 // ER_DUP_ENTRY
)

// open lets the session write. Applications with SUPER get read-only transactions meanwhile. A MariaDB is in that
// state already.
func (r *Rewind) open(ctx context.Context) error {
	c := r.conn
	if c.MariaDB() {
		return nil
	}
	if err := c.refuseWrites(ctx); err != nil {
		return err
	}
	// read_only is set last, so that Copying does not take the server for the target of a copy.
	return c.exec(ctx, "SET SESSION rbr_exec_mode = STRICT", "SET GLOBAL super_read_only = OFF, GLOBAL read_only = ON")
}

// close ends a failed transaction, and undoes open.
func (r *Rewind) close(ctx context.Context) error {
	c := r.conn
	const defaults = "SET SESSION autocommit = ON, SESSION timestamp = DEFAULT"
	if c.MariaDB() {
		return c.exec(ctx, "ROLLBACK", defaults)
	}
	// After the commit, MySQL refuses ROLLBACK until gtid_next is set.
	if err := c.exec(ctx, "ROLLBACK"); err != nil && !wire.Alive(err) {
		return err
	}
	err := c.exec(ctx, "SET SESSION gtid_next = AUTOMATIC", defaults, closeServer)
	if err != nil || r.plan.ReadOnlySessions {
		return err
	}
	if err := c.exec(ctx, "SET GLOBAL transaction_read_only = OFF"); err != nil {
		return err
	}
	return c.endSessions(ctx)
}

// Reset removes the binlog, and sets the GTIDs. Call it only after Reverse has succeeded.
func (r *Rewind) Reset(ctx context.Context) error {
	st, err := r.begin(ctx)
	if err != nil {
		return err
	}
	var statements []string
	if st.MariaDB() {
		statements, err = r.resetMaria(st)
	} else {
		statements, err = r.resetMySQL(ctx, st)
	}
	if err != nil {
		return err
	}
	// The server gets them at once, so only its own crash can stop it in between.
	err = r.conn.execReset(ctx, slices.Concat([]string{r.unchanged()}, statements, []string{flushRedo}))
	if err != nil {
		return fmt.Errorf("reset the binlog and the GTIDs: %w", err)
	}
	if err := st.Add(ctx, r.conn, instance.GTIDs); err != nil {
		return err
	}
	if !st.Executed.Equal(r.plan.Keep) {
		return unexpectedGTIDs(st)
	}
	return nil
}

// resetMySQL returns the remaining statements. The numbers of the binlog files continue. That tells a server that
// has crashed between the statements from one that an operator has reset to load a dump.
func (r *Rewind) resetMySQL(ctx context.Context, st instance.State) ([]string, error) {
	end, err := instance.BinlogEnd(ctx, r.conn, st.Version)
	if err != nil {
		return nil, err
	}
	files, err := instance.Column(ctx, r.conn, "SHOW BINARY LOGS")
	if err != nil {
		return nil, err
	}
	statements := SetGTIDs(st.Version, r.plan.Keep)
	switch {
	case r.reversed(st):
		statements[0] += fmt.Sprintf(" TO %d", fileNumber(end.File)+1)
		return statements, nil
	case st.Executed.Equal(r.plan.Keep):
		return nil, nil
	case st.Executed.IsEmpty() && len(files) > 0 && fileNumber(files[0]) > fileNumber(r.plan.File):
		return statements[1:], nil
	}
	return nil, unexpectedGTIDs(st)
}

func fileNumber(name string) int {
	n, _ := strconv.Atoi(name[strings.LastIndexByte(name, '.')+1:]) // the server has made the name
	return n
}

// resetMaria returns the remaining statements. gtid_slave_pos has the marker in between. It is in a table, so it
// tells these data from those of a new server with the same server_id.
func (r *Rewind) resetMaria(st instance.State) ([]string, error) {
	domain, _, _ := r.marker.SID.Maria()
	position := st.Executed.Position().Clone() // gtid_strict_mode refuses an earlier one
	position.Add(r.marker)
	mark := []string{"SET GLOBAL gtid_slave_pos = " + instance.Literal(position.String()), flushRedo}
	reset := []string{
		resetMaster, "SET GLOBAL gtid_binlog_state = " + instance.Literal(binlogState(r.plan.Keep)),
		"SET GLOBAL gtid_slave_pos = " + instance.Literal(r.plan.Resume),
	}
	switch marked := hasDomain(st.Applied, domain); {
	case r.reversed(st):
		return append(mark, reset...), nil
	case marked && st.Executed.IsEmpty():
		return reset, nil
	case !st.Executed.Equal(r.plan.Keep):
	case st.Applied.String() == r.plan.Resume:
		return nil, nil
	case marked || st.Applied.IsEmpty() && !st.Executed.IsEmpty(): // the statement first empties the table
		return reset[2:], nil
	}
	return nil, unexpectedGTIDs(st)
}
