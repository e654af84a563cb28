package undo

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/mysql/binlog"
)

// script writes the text for the mysql client.
//
// The client sends several statements as one packet, and the server skips the rest of a packet after an
// error. Each packet first checks the number in @kingbus_undo, and raises it after its guards. So after an
// error, a lost connection or a missing part, no later packet does anything, even if the client goes on.
//
// A BINLOG statement must be the last one of its packet: MySQL breaks the protocol otherwise. So the next
// packet checks its result. A deadlock rolls the whole transaction back, which removes a savepoint that the
// last packet needs.
type script struct {
	*job
	w       io.Writer
	events  events
	step    step
	round   round
	stretch stretch
	batch   batch
	survey  survey
	// decided counts the changes in groups. tallied is the last transaction of the previous round.
	decided uint64
	tallied string
	// locksGaps says that a table has no key. Its total needs REPEATABLE READ, which keeps new rows out.
	locksGaps bool

	packet  bytes.Buffer
	packets int
	// afterBinlog says that the previous packet ended with a BINLOG statement.
	afterBinlog bool
	// outer has the packets of a branch, and inner those of a branch in a stretch.
	outer, inner bytes.Buffer
	// scratch is memory for skippedRows.
	scratch []byte
	// bypass is the condition under which the client may have left out the previous packets: see writeIf.
	bypass string
	// pending has the statements that check the previous step.
	pending []string
	// final has the statements that check foreign keys after the last step.
	final *spool
	// totals has what the script adds to each table without a key.
	totals map[*table]*total
	err    error
}

const (
	// sqlMode lets the server store every value that a table can have.
	sqlMode = "'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES'"
	// setSession sets the other session variables on which the guards depend.
	setSession = "SET time_zone = '+00:00', autocommit = 0, unique_checks = 1, sql_safe_updates = 0"
	// maxPacket is the highest max_allowed_packet.
	maxPacket = 1 << 30
	// packetMargin is added to the size of a packet, because max_allowed_packet is rounded down.
	packetMargin = 2 << 10
	// maxIdle is how long the server waits for the next packet, in seconds. Then it rolls back, so a client
	// that hangs does not keep the locks.
	maxIdle = 30
	// committed is the value of @kingbus_undo after the commit.
	committed = -1
)

// sessionVariables are what the script changes, and restores at its end.
var sessionVariables = []string{
	"sql_mode", "time_zone", "autocommit", "foreign_key_checks", "unique_checks", "sql_safe_updates",
	"character_set_client", "character_set_results", "collation_connection", "wait_timeout",
}

func newScript(ctx context.Context, j *job, w io.Writer) (*script, error) {
	format, err := binlog.ParseFormatDescription(j.format)
	if err != nil {
		return nil, err
	}
	s := &script{job: j, w: w, totals: map[*table]*total{}}
	s.round = round{members: make([]member, 0, roundRows), touched: map[token]bool{}}
	s.locksGaps = slices.ContainsFunc(j.chosen, func(t *table) bool { return t.key == nil })
	for _, t := range j.chosen {
		t.counted = !t.written && !s.locksGaps && !j.req.PlainSQL && j.inversion == nil
	}
	if j.req.SkipChanged {
		if s.survey, err = j.newSurvey(ctx); err != nil {
			return nil, err
		}
	}
	s.events = newEvents(j, format)
	if s.final, err = j.newSpool(); err != nil {
		return nil, err
	}
	if j.inversion != nil {
		s.beginInverse()
		return s, nil
	}
	s.header()
	s.prologue()
	return s, nil
}

func (s *script) close() { s.final.close() }

// print writes text outside of packets.
func (s *script) print(format string, args ...any) {
	if s.err == nil {
		_, s.err = fmt.Fprintf(s.w, format, args...)
	}
}

// run adds statements to the packet. They must have no text from the binlog, except through safe.
func (s *script) run(statements ...string) {
	for _, statement := range statements {
		if s.packet.Len() > 0 {
			s.packet.WriteString(";\n")
		}
		s.packet.WriteString(statement)
	}
}

// send ends the packet.
func (s *script) send() {
	size := s.packet.Len() + packetMargin
	if size > maxPacket && s.err == nil {
		s.err = s.refuse("a row needs a statement of %d bytes, and servers accept at most %d", size, maxPacket)
	}
	s.plan.Packet = max(s.plan.Packet, size)
	if s.inversion != nil {
		s.inversion.Transaction = append(s.inversion.Transaction, s.takeStatements()...)
		return
	}
	s.packet.WriteString("//\n")
	if s.err == nil {
		_, s.err = s.packet.WriteTo(s.w)
	}
	s.packet.Reset()
}

// require returns statements that stop the script unless a condition holds.
func (s *script) require(condition, message string) string {
	return safe("SET @kingbus_ok = ("+condition+")") + ";\n" + s.failUnless("@kingbus_ok", s.outcome()+": "+message)
}

// outcome says what an error of the script leaves behind.
func (s *script) outcome() string {
	if s.req.Batch > 0 {
		return "ONLY EARLIER BATCHES ARE COMMITTED"
	}
	return "NOTHING IS CHANGED"
}

// inOrder returns the condition that all packets so far have succeeded.
func (s *script) inOrder() string {
	condition := fmt.Sprintf("@kingbus_undo = %d", s.packets)
	if s.afterBinlog {
		condition += " AND @@error_count = 0"
	}
	if s.bypass != "" {
		condition += " OR " + s.bypass
	}
	return condition
}

// begin starts a packet that runs only if all before it have succeeded.
func (s *script) begin() {
	s.run(setModeIf(s.inOrder(), "@kingbus_no", s.outcome()+": an earlier statement has failed"))
	s.run(s.pending...)
	s.pending, s.afterBinlog, s.bypass = s.pending[:0], false, ""
}

// pass allows the next packet to run.
func (s *script) pass() {
	s.packets++
	s.run(fmt.Sprintf("SET @kingbus_undo = %d", s.packets))
}

// guard writes a packet with statements that must succeed.
func (s *script) guard(statements ...string) {
	s.begin()
	s.run(statements...)
	s.pass()
	s.send()
}

// write writes a packet that may be large. If there are events, it ends with a BINLOG statement.
func (s *script) write(statements []string, events []byte) {
	s.checkSize(len(events)/3*4, statements...)
	s.begin()
	s.run(statements...)
	s.pass()
	if events != nil {
		s.binlog(events)
	}
	s.send()
}

// checkSize writes a guard if some bytes and statements make a large packet. The server closes the connection
// after a packet that is too large, without a helpful message.
func (s *script) checkSize(size int, statements ...string) {
	for _, statement := range statements {
		size += len(statement)
	}
	size += size/lineLength + packetMargin // for the line breaks of base64
	if size > largeStep {
		s.plan.Packet = max(s.plan.Packet, size+packetMargin)
		s.guard(s.require(fmt.Sprintf("@@max_allowed_packet >= %d", size),
			fmt.Sprintf("max_allowed_packet of the server and the client must be at least %d", size+packetMargin)))
	}
}

func (s *script) header() {
	s.print("-- Written by kingbus undo. Run it at the source: mysql < FILE\n")
	switch {
	case s.req.Batch > 0:
		s.print("-- It commits in batches, and prints the rows that it skips. After an interruption, run it again.\n")
	case s.req.SkipChanged:
		s.print("-- It is one transaction, and prints the rows that it skips. Do not run it again after its commit.\n")
	default:
		s.print("-- It changes all its rows or none.\n")
	}
	s.print("-- It has row data, so keep it private.\n")
	s.print("-- Transactions: %d\n", s.plan.Transactions)
	if s.follower != nil {
		s.print("-- Later changes of the same rows: %d\n", s.follower.changes)
	}
	s.print("-- First: %s at %s\n", harmless(s.plan.First.Name), s.plan.First.Committed.Format(time.RFC3339))
	s.print("-- Last:  %s at %s\n", harmless(s.plan.Last.Name), s.plan.Last.Committed.Format(time.RFC3339))
	s.print("DELIMITER //\n")
}

func (s *script) prologue() {
	saves := make([]string, len(sessionVariables))
	for i, name := range sessionVariables {
		saves[i] = "@kingbus_" + name + " = @@" + name
	}
	started := "Nothing is changed unless a line with COMMITTED follows"
	if s.req.Batch > 0 {
		started = "Run the script again unless a line with COMMITTED follows"
	}
	// START TRANSACTION would commit what an interrupted script has left in this session.
	s.run("SET @kingbus_undo = 0, "+strings.Join(saves, ", "), "ROLLBACK AND NO CHAIN NO RELEASE",
		"SET sql_mode = "+sqlMode, "SET NAMES utf8mb4", setModes, setSession,
		"SET @kingbus_todo = ~0, @kingbus_run = IFNULL(@kingbus_run, 0) + 1, @kingbus_skipped = 0, "+
			"@kingbus_found = 0, @kingbus_split = 0, @kingbus_part = 0",
		// Ctrl-C sends KILL QUERY. Between two statements, that has no effect, or leaves the client waiting.
		"SELECT CONCAT('started. "+started+". "+
			"To stop, do not press Ctrl-C, but run KILL ', CONNECTION_ID()) AS `kingbus undo`")
	if s.histories.guards() {
		s.run("SET @kingbus_half = NULL")
	}
	// SUPER would let the script write an errant transaction on a replica. MariaDB 12 shows OFF instead of 0.
	s.run(
		s.require("CAST(@@read_only AS CHAR) IN ('0', 'OFF')",
			"this server is read-only. Run the script at the source"),
		s.checkServer(),
		s.require("@@sql_log_bin", "sql_log_bin is off in this session. So replicas would not get the rows"),
	)
	if s.mariaDB && !s.req.PlainSQL {
		s.run(s.require("@@slave_exec_mode = 'STRICT' AND @@slave_run_triggers_for_rbr = 'NO'",
			"slave_exec_mode must be STRICT and slave_run_triggers_for_rbr must be NO"))
	} else if !s.req.PlainSQL {
		s.run(s.require("@@rbr_exec_mode = 'STRICT'", "rbr_exec_mode must be STRICT"))
	}
	if s.req.Batch > 0 || s.locksGaps {
		s.run(s.createProgress())
	}
	s.pass()
	if !s.req.PlainSQL {
		s.binlog(binlog.FormatForStatement(s.events.format))
	}
	s.send()
	if !s.mariaDB && !s.req.PlainSQL {
		s.run("SET gtid_next = 'AUTOMATIC'") // the format description has left it undetermined
	}
	s.afterBinlog = false // without the format description, the next BINLOG statement fails
	s.startTransaction()
	if s.req.SkipChanged && !s.req.PlainSQL {
		s.testClient()
	}
}

// checkServer returns the guard against a server that is not the source. A writable replica would commit the
// script, and stop when it gets the same rows from the source.
func (s *script) checkServer() string {
	// A read-only server can give the definitions, but its transactions come from a different one.
	name, value := "server_id", strconv.FormatUint(uint64(s.writer), 10)
	switch server := s.chosen[0].def.Server; {
	case server.ReadOnly:
	case server.UUID != "":
		name, value = "server_uuid", server.UUID
	case server.ID != "":
		value = server.ID
	}
	return s.require("@kingbus_any_server OR @@global."+name+" = "+literal(value),
		"this is not the source ("+name+" "+value+"). To run the script here: SET @kingbus_any_server=1")
}

// startTransaction begins the transaction, or a batch.
func (s *script) startTransaction() {
	const isolation = "SET TRANSACTION ISOLATION LEVEL "
	statements := []string{
		fmt.Sprintf("SET foreign_key_checks = %t, wait_timeout = %d", !s.events.linked, maxIdle),
		isolation + "REPEATABLE READ",
	}
	if !s.locksGaps { // InnoDB refuses READ COMMITTED in statement format
		statements = append(statements,
			prepareIf("@@binlog_format <> 'STATEMENT'", literal(isolation+"READ COMMITTED")),
			"EXECUTE kingbus")
	}
	statements = append(statements, "START TRANSACTION", "SAVEPOINT kingbus_undo")
	if s.batch.id != "" {
		statements = append(statements, s.loadProgress()...)
	}
	if s.batch.id != "" && s.req.Batch == 0 {
		statements = append(statements, s.require("@kingbus_batches = 0", "a script for these changes has run before"))
	}
	s.guard(statements...)
	s.checkDefinitions()
}

// total is a number of rows, and the sum of their digests.
type total struct {
	rows int64
	sum  big.Int
	// shape and number say how the script computes the total, and in which variables it keeps it.
	shape  *shape
	number int
}

func (t *total) add(digest uint64, times int64) {
	var product big.Int
	t.rows += times
	t.sum.Add(&t.sum, product.Mul(product.SetUint64(digest), big.NewInt(times)))
}

// measure returns a statement that locks a whole table, and stores its total in two variables. A row with a value in
// an added column counts one more, so the total is wrong if the script deletes such a row.
func (t *total) measure(name string) string {
	digest := t.shape.digestSQL
	if filled := t.shape.filledSQL(); filled != "" {
		digest += " + " + filled
	}
	return safe(fmt.Sprintf("SELECT COUNT(*), IFNULL(SUM(%s),0) INTO @kingbus_%[2]s_rows%[3]d, "+
		"@kingbus_%[2]s_sum%[3]d FROM %[4]s LIMIT 1 FOR UPDATE", digest, name, t.number, t.shape.Quoted()))
}

// added returns the condition that the table's total has grown by this one.
func (t *total) added() string {
	return fmt.Sprintf("@kingbus_new_rows%[1]d - @kingbus_old_rows%[1]d = %[2]d AND "+
		"@kingbus_new_sum%[1]d - @kingbus_old_sum%[1]d = CAST('%[3]s' AS DECIMAL(65))", t.number, t.rows, &t.sum)
}

// endTransaction writes the last changes and the last guards of the transaction, or of a batch.
func (s *script) endTransaction(ctx context.Context) {
	s.flush()
	s.flushRound()
	if s.histories.guards() {
		s.refuseHalfRows()
	}
	for _, t := range s.chosen {
		if sum := s.totals[t]; sum != nil {
			s.guard(sum.measure("new"), s.require(sum.added(), changedMessage(t)))
		}
	}
	err := s.final.backwards(ctx, func(statements []byte) error {
		s.guard(string(statements))
		return s.err
	})
	s.err = cmp.Or(s.err, err)
	s.final.reset()
	if s.batch.id != "" {
		s.guard(s.batch.save())
	}
	if s.req.Batch == 0 && s.req.SkipChanged && s.decided > 0 {
		// A second run would bring back restored rows that were deleted on purpose. @kingbus_found counts the
		// rows that have their old values already.
		s.guard(s.require(fmt.Sprintf("@kingbus_skipped + GREATEST(@kingbus_found, 1) <= %d", s.decided+s.plan.Changed),
			"most rows are back already or all were changed later. Run kingbus undo again to see what is left"))
	}
	s.guard("RELEASE SAVEPOINT kingbus_undo")
}

// finish writes the end of the script.
func (s *script) finish(ctx context.Context) error {
	s.endTransaction(ctx)
	if s.inversion == nil {
		s.epilogue()
	}
	return s.err
}

func (s *script) epilogue() {
	passed := fmt.Sprintf("@kingbus_undo = %d", s.packets)
	if !s.req.PlainSQL {
		s.run("SET timestamp = DEFAULT") // BINLOG statements have set it
	}
	s.run("SET @kingbus_sql = CONCAT(IF("+passed+", 'COMMIT', 'ROLLBACK'), ' AND NO CHAIN NO RELEASE')",
		"PREPARE kingbus FROM @kingbus_sql", "EXECUTE kingbus",
		fmt.Sprintf("SET @kingbus_undo = IF(%s, %d, @kingbus_undo)", passed, committed), "DEALLOCATE PREPARE kingbus")
	s.send()
	restores := make([]string, len(sessionVariables))
	for i, name := range sessionVariables {
		restores[i] = name + " = @kingbus_" + name
	}
	s.run("ROLLBACK AND NO CHAIN NO RELEASE", // autocommit = 1 would commit
		s.failUnless("@kingbus_undo IS NOT NULL", "the connection was lost. The outcome is unknown unless an "+
			"error above says that nothing is changed"),
		"SET "+strings.Join(restores, ", "),
		s.failUnless("NOT ("+passed+")", "the COMMIT has failed. Its error above has the outcome"),
		s.failUnless(fmt.Sprintf("@kingbus_undo = %d", committed),
			"ROLLED BACK. "+s.outcome()+". See the first error"))
	causes := "later changes"
	if s.hasForeignKeys() {
		causes += " or foreign keys"
	}
	s.run(fmt.Sprintf("SELECT CONCAT_WS('. ', CONCAT_WS(', and ', "+
		"CONCAT('COMMITTED: ', %d - @kingbus_skipped, ' row changes are undone'), "+
		"IF(@kingbus_skipped, CONCAT(@kingbus_skipped, ' are left out because of %s'), NULL)), "+
		"IF(@kingbus_split, CONCAT('Transactions that are undone only in part: ', @kingbus_split), NULL)) "+
		"AS `kingbus undo` LIMIT 1", s.rows, causes))
	s.send()
	s.print("DELIMITER ;\n")
}

func changedMessage(t *table) string {
	if t.key == nil {
		return "a row of " + t.String() + " was changed later. Run kingbus undo again. If it names no row: use a backup"
	}
	return "a row of " + t.String() + " was changed later. Run kingbus undo again with " + IncludeLater +
		" or --skip-changed"
}

func inexactMessage(t *table) string {
	return "the server has not restored the rows of " + t.String() + " exactly"
}
