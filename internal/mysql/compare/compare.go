// Package compare finds out whether a replica has the same rows as its source, while applications write. It only
// reads, with short statements in autocommit mode. So it keeps no snapshot, and no applier waits for it.
//
// The two servers never show the same moment, so a comparison has two parts:
//
//   - The walk sums the hashes of the rows in chunks, at both servers at once. Equal sums prove a chunk. The rows
//     that make the sums differ are only suspects, because they may have changed meanwhile.
//   - The rounds judge the suspects of several tables together, column by column. A round reads the source, waits
//     for the replica, reads the replica, waits until the source shows all that the replica has, and reads the source
//     again. A column is equal if the three reads agree. It is different if eight rounds in a row see the same two
//     values. The comparison gives a row up after 20 rounds, and reports it as unverified, because applications may
//     never stop changing it.
//
// Sums that were equal at two different moments are evidence only with binlog_format=ROW. With statements, a
// counter that is off by one passes through the same values as the source's.
package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/wire"
)

// Config describes a comparison.
type Config struct {
	// Source and Replica have logged in. Run changes the variables of their sessions, and does not close them.
	Source, Replica instance.Conn
	// Select chooses among the tables of both servers. If it is nil, all are compared.
	Select func(all []lexer.TableName) ([]lexer.TableName, error)
	// Named means that the operator has named the tables. Only then is an account enough that cannot read all.
	Named bool
	// MaxLoad is the percentage of the time in which a statement may run, where 100 sets no limit. With 0, it
	// follows the load: it is 100 while both servers are known to be idle, and GentleLoad otherwise.
	MaxLoad int
	// Watchers are the users with which kingbus watches the servers. Their statements are no load.
	Watchers []string
	// Wait limits each wait for the replica. It is DefaultWait if it is 0.
	Wait time.Duration
	// Values adds the values of the columns that differ to the result.
	Values bool
	// Check returns an error if the roles have changed. It is called every few seconds, and before a row is
	// called different. It may be nil.
	Check func(context.Context) error
	// Progress may be nil. all is an estimate, or 0.
	Progress func(text string, done, all uint64)
	// Guide is nil unless the comparison runs without an operator.
	Guide Guide
	// After has transactions that the source must show before the comparison begins. With semi-sync, others can know
	// of a transaction before the source has committed it.
	After gtid.Set
}

// DefaultWait is the default of Config.Wait.
const DefaultWait = 5 * time.Minute

// run is one comparison.
type run struct {
	Config
	servers [2]*session
	result  Result
	// format is a binlog_format other than ROW that the source has had, or "".
	format  string
	checked time.Time         // when checkRoles has last run
	listed  []lexer.TableName // all tables that list has seen, in order
	// waiting are the tables with suspects. held is the memory that the suspects take, and room its limit.
	waiting    []*table
	held, room int
	guided     guided
	// replaced has each table whose walk has begun. It is true if another table may have taken the name since.
	replaced map[lexer.TableName]bool
	// renamed means that a server has run a statement that can rename a table.
	renamed bool
	// gauge has got a number of readings, the last one at lastReading.
	gauge       gauge
	readings    int
	lastReading time.Time
}

// Run compares the servers. It returns an error only if it cannot begin. If it has to stop later, also because ctx
// has ended, the result says why, and has the verdicts so far.
func Run(ctx context.Context, cfg Config) (Result, error) {
	cfg.Wait = cmp.Or(cfg.Wait, DefaultWait)
	if cfg.Progress == nil {
		cfg.Progress = func(string, uint64, uint64) {}
	}
	r := &run{Config: cfg, result: Result{Began: time.Now().UTC(), Tables: []Table{}}}
	r.replaced, r.room = map[lexer.TableName]bool{}, maxHeld
	if cfg.Guide != nil {
		r.room = firstHeld
	}
	if err := r.open(ctx); err != nil {
		return Result{}, err
	}
	stopped := r.awaitSource(ctx)
	if stopped == nil {
		stopped = r.catchUp(ctx)
	}
	tables, err := r.list(ctx)
	if err != nil && stopped == nil {
		return Result{}, err
	}
	if stopped == nil {
		stopped = r.compare(ctx, tables)
	}
	// A table that is gone may only have another name now.
	if stopped == nil && (r.renamed || slices.ContainsFunc(tables, func(t table) bool { return t.skipped == Gone })) {
		tables, stopped = r.repeat(ctx, tables)
	}
	if stopped != nil && ctx.Err() != nil {
		stopped = errors.New("it was interrupted")
	}
	r.conclude(tables, stopped)
	return r.result, nil
}

// open prepares the sessions, and finds the obstacles that apply to all tables.
func (r *run) open(ctx context.Context) (err error) {
	r.result.Full = r.Select == nil
	for side, conn := range []instance.Conn{r.Source, r.Replica} {
		s, err := openSession(ctx, conn, side, r.Wait)
		if err != nil {
			return fmt.Errorf("the %s: %w", roles[side], err)
		}
		r.servers[side] = s
		if g := s.state.Grants; len(g.Missing("SELECT"))+len(g.Revoked("SELECT")) == 0 {
			continue
		}
		hidden := fmt.Sprintf("%s cannot read all tables of the %s", s.state.Account, s.role())
		if !r.Named {
			return fmt.Errorf("%s. Run `GRANT SELECT ON *.* TO %s` at the source, as `kingbus server prepare "+
				"--backup-password-file` does for the backup's account. Or give another --user, or name the tables "+
				"with --table", hidden, s.state.Account)
		}
		r.result.Full = false
		r.warn("%s, so tables that it cannot see are missing from the result", hidden)
	}
	a, b := r.servers[source].state, r.servers[replica].state
	r.result.Source.UUID, r.result.Replica.UUID = a.UUID, b.UUID
	const foldsCase = "lower_case_table_names"
	switch {
	case a.UUID == b.UUID:
		return fmt.Errorf("both servers have the identity %s: check their addresses with `kingbus server list`", a.UUID)
	case a.MariaDB() != b.MariaDB(), a.Off("gtid_mode") && !a.MariaDB(), b.Off("gtid_mode") && !b.MariaDB():
		return errors.New("the servers have no common GTIDs, so it is unknown when the replica has caught up: " +
			"see `kingbus server prepare --help`")
	case a.Variables[foldsCase] != b.Variables[foldsCase]:
		return errors.New("the servers differ in " + foldsCase + ", so their tables cannot be matched: " +
			"set the replica up again with the source's value")
	}
	if filters := b.Channel.Filters(); len(filters) > 0 {
		r.warn("the replica has a replication filter, which can cause differences: %s", strings.Join(filters, "; "))
	}
	return r.checkRoles(ctx)
}

func (r *run) warn(format string, args ...any) {
	r.result.Warnings = append(r.result.Warnings, fmt.Sprintf(format, args...))
}

// list returns the selected tables of both servers in order, except those that it has returned before.
func (r *run) list(ctx context.Context) (tables []table, err error) {
	var found [2][]lexer.TableName
	err = r.both(func(s *session) (err error) {
		if err = s.limitStatements(ctx, 0); err == nil { // a schema can have very many tables
			found[s.side], err = s.tables(ctx)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list the tables: %w", err)
	}
	order := func(a, b lexer.TableName) int {
		return cmp.Or(cmp.Compare(a.Schema, b.Schema), cmp.Compare(a.Table, b.Table))
	}
	before, names := r.listed, slices.Concat(r.listed, found[source], found[replica])
	slices.SortFunc(names, order)
	names = slices.Compact(names)
	r.listed = slices.Clone(names)
	if r.Select != nil {
		names, err = r.Select(names)
	}
	for _, name := range names {
		if _, known := slices.BinarySearchFunc(before, name, order); !known {
			why := cmp.Or(r.servers[source].unreadable[name.Schema], r.servers[replica].unreadable[name.Schema])
			tables = append(tables, table{Table: Table{TableName: name}, doubt: why})
		}
	}
	return tables, err
}

// tables lists all tables except views, and those of the server's own schemas. These have rows that each server
// writes for itself, such as statistics and the times of password changes. A schema that cannot be listed
// counts as one table with the name "*".
func (s *session) tables(ctx context.Context) (names []lexer.TableName, err error) {
	schemas, err := instance.Column(ctx, s.plain, "SELECT schema_name FROM information_schema.schemata")
	if err != nil {
		return nil, err
	}
	for _, schema := range schemas {
		if strings.Contains(instance.SystemSchemas, instance.Literal(schema)) || schema == lostAndFound {
			continue
		}
		res, err := s.plain.Query(ctx, "SHOW FULL TABLES FROM "+lexer.QuoteName(schema))
		switch {
		case wire.IsCode(err, erUnknownDatabase): // it was dropped meanwhile
			continue
		case wire.IsCode(err, erCantReadDir):
			s.unreadable[schema] = fmt.Sprintf("the %s cannot list its tables: %v", s.role(), err)
			names = append(names, lexer.TableName{Schema: schema, Table: "*"})
			continue
		case err != nil:
			return nil, err
		}
		for _, row := range res.Rows {
			if len(row) == 2 && !strings.HasSuffix(string(row[1]), "VIEW") {
				names = append(names, lexer.TableName{Schema: schema, Table: string(row[0])})
			}
		}
	}
	return names, nil
}

// compare returns an error if the comparison has to stop.
func (r *run) compare(ctx context.Context, tables []table) error {
	if err := r.both(func(s *session) error { return s.limitStatements(ctx, statementLimit) }); err != nil {
		return err
	}
	if err := r.followLoad(ctx); err != nil {
		return err
	}
	r.guided = guided{tables: tables, reported: time.Now()}
	for i := range tables {
		t := &tables[i]
		if t.doubt != "" { // its schema is unreadable
			continue
		}
		if i > 0 && r.Guide != nil && r.Guide.Enough() {
			break
		}
		t.progress = fmt.Sprintf("comparing %s (table %d of %d)", ShortName(t.TableName), i+1, len(tables))
		r.replaced[t.TableName] = false
		if err := t.note(r.walk(ctx, t)); err != nil {
			return err
		}
		t.walked = true
		if err := r.finish(ctx, t); err != nil {
			return err
		}
		if err := r.between(ctx); err != nil {
			return err
		}
	}
	if err := r.rounds(ctx); err != nil {
		return err
	}
	return r.checkNames(ctx)
}

// checkNames checks the roles, and finds all tables whose verdicts may belong to other tables by now.
func (r *run) checkNames(ctx context.Context) error {
	if err := r.checkRoles(ctx); err != nil || !r.renamed {
		return err
	}
	if err := r.catchUp(ctx); err != nil { // the replica may have yet to rename its tables
		return err
	}
	return r.noteRenames(ctx)
}

// finish ends the work on a table if it has been walked, and has no suspects.
func (r *run) finish(ctx context.Context, t *table) error {
	if !t.walked || len(t.suspects) > 0 {
		return nil
	}
	if t.doubt == "" && t.skipped == "" {
		now, err := r.define(ctx, t.TableName, t.definitions)
		if err == nil && !t.definitions.same(now) {
			err = errDDL
		}
		if err := t.note(err); err != nil {
			return err
		}
	}
	t.finished, t.layout, t.definitions = true, nil, nil // there can be many tables
	return nil
}

// conclude completes the result.
func (r *run) conclude(tables []table, stopped error) {
	res := &r.result
	res.Verdict, res.Ended = Equal, time.Now().UTC()
	if stopped != nil {
		res.Verdict, res.Full, res.Stopped = Unverified, false, stopped.Error()
	}
	for _, t := range tables {
		r.add(res, t)
	}
	if len(res.Tables) == 0 && len(res.Skipped) > 0 { // no row was read, so there is no evidence
		res.Verdict, res.Full = Unverified, false
	}
}

// add adds the verdict of a table to a result.
func (r *run) add(res *Result, t table) {
	if t.skipped != "" {
		res.Skipped = append(res.Skipped, Skipped{t.TableName, t.skipped})
		return
	}
	if r.isStale(t) {
		t.doubt = replacedReason
	}
	t.conclude(r.format)
	if t.Verdict != Equal && res.Verdict != Different {
		res.Verdict = t.Verdict
	}
	res.Tables = append(res.Tables, t.Table)
}

// table is the work on one table.
type table struct {
	Table
	progress    string
	definitions *definitions
	// layout is nil if the replica lacks the table or a column, or the source the table. lacks then says so.
	layout   *layout
	lacks    string
	suspects []*suspect
	// chunk is how many rows one statement can read in chunkTime.
	chunk int
	// whole is how the table differs as a whole, once the rounds have confirmed that.
	whole string
	// doubt is why the rest of the table cannot be verified, and skipped why it has no rows to compare.
	doubt, skipped string
	// restless is the key of the first row that has never held still.
	restless         string
	walked, finished bool
	// byStatement means that the binlog has statements for the table, whatever binlog_format says.
	byStatement bool
}

// note keeps an error that concerns only this table. It returns the others.
func (t *table) note(err error) error {
	if !errors.As(err, new(unverifiedError)) {
		return err
	}
	t.doubt = cmp.Or(t.doubt, err.Error())
	return nil
}

// StoppedEarly is the reason of each table that a stopped comparison has not finished.
const StoppedEarly = "the comparison has stopped"

// conclude sets the verdict. format is that of run.
func (t *table) conclude(format string) {
	const noProof = "no difference was found, but that proves nothing "
	why := t.doubt
	switch {
	case why != "":
	case !t.finished:
		why = StoppedEarly
	case t.Unverified == 1:
		why = "the row " + t.restless + " never held still"
	case t.Unverified > 1:
		why = fmt.Sprintf("%d rows never held still, such as %s", t.Unverified, t.restless)
	}
	switch {
	case t.Different > 0:
		t.Verdict, t.Reason, t.AtLeast = Different, why, why != ""
	case t.whole != "" && t.doubt == "":
		t.Verdict, t.Reason = Different, t.whole
	case why != "":
		t.Verdict, t.Reason = Unverified, why
	case format != "":
		t.Verdict, t.Reason = Unverified, noProof+"with binlog_format="+format+": set it to ROW"
	case t.byStatement:
		t.Verdict = Unverified
		t.Reason = noProof + "for a table that is versioned by transaction ids, for which MariaDB logs statements"
	default:
		t.Verdict = Equal
	}
}
