// Package undo writes a script for the mysql client that reverses transactions of the binlog. It
// changes no data itself.
//
// It keeps the rows in a temporary file between its passes:
//
//	chooser    finds where the transactions begin
//	collector  reads from the first of them to the end of the binlog, and refuses what has no inverse
//	watcher    sums up what other transactions have done to the same rows
//	follower   chooses the later changes of those rows too, on request
//	judge      decides which changes are left out because of later ones, and keeps those of a row together
//	reverser   reads the file backwards, and passes each change with that decision to the script and the plan
//	script     groups rows into steps, rounds and stretches, and puts guards around them
//
// A guard locks rows, and compares their digests with those of the row images: before their change, and again
// after it. A step undoes whole rows, or fails. In a round, the server decides about each row. So the script finds
// the conflicts that the binlog does not show, and those that arise until it runs.
package undo

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/recovery/search"
)

// Undoer writes scripts. Its methods may be called concurrently.
type Undoer struct {
	// Search finds the transactions that pass filters. The Undoer also uses its Binlog, CatchUp and Memory.
	Search *search.Searcher
	// Define returns the present definition of a table at the source, with its foreign keys and triggers.
	// The account is empty unless the request has one.
	Define func(ctx context.Context, as Account, schema, table string) (*schema.Table, error)
	// Dir is the directory for temporary files. Room returns an error if they must not grow any more.
	Dir  string
	Room func() error
	// Origin decides which commands a refusal names.
	Origin Origin
	// SearchCommand is the command that searches the same binlog. The default is SearchAtNode.
	SearchCommand string

	// supply and surveyed are set by WithCascades.
	supply   Cascades
	surveyed Reach
}

// Origin says where the binlog is.
type Origin int

// The origins. FromFiles includes the files of a running server.
const (
	FromNode Origin = iota
	FromArchive
	FromFiles
)

// Refusal says why there is no script, and what to do instead.
type Refusal struct{ Why, Next string }

func (r *Refusal) Error() string { return r.Why }

// Offer is a Refusal with a way on that needs only further flags of the command. The first sentence of Next
// ends with them.
type Offer struct {
	Refusal
	Flags string
	// Range is that of the plan so far, or nil.
	Range *Range
}

// IgnoreCascades is Offer.Flags if cascades are the only obstacle.
const IgnoreCascades = "--ignore-cascades"

func (o *Offer) Unwrap() error { return &o.Refusal }

const (
	// pieceSize is the size of the script's pieces in the result.
	pieceSize = 192 << 10
	// progressEvery is the time between two lines with the progress.
	progressEvery = 250 * time.Millisecond
)

// Run writes a script, and passes each line of the result to emit, on the caller's goroutine. An error of
// emit or the end of ctx ends the work. The last line is the plan, unless Run returns an error. The caller
// must discard the script after an error, and unless the plan is complete. Errors: search.ErrRequest,
// *Refusal, *budget.ExceededError, and those of the binlog.
func (u *Undoer) Run(ctx context.Context, req Request, emit func(Line) error) error {
	if err := req.Check(); err != nil {
		return err
	}
	req.SkipChanged = req.SkipChanged || req.Batch > 0
	j := u.newJob(req, emit)
	err := j.run(ctx)
	if offer, ok := errors.AsType[*Offer](err); ok {
		offer.Range = j.plan.Range
	}
	return err
}

func (u *Undoer) newJob(req Request, emit func(Line) error) *job {
	j := &job{
		Undoer: u, req: req, emit: emit, reported: time.Now(), seed: maphash.MakeSeed(),
		tables: map[lexer.TableName]*table{}, void: map[string]bool{},
		plan: Plan{Tables: []TablePlan{}, ChangedRows: []ChangedRow{}, Warnings: []string{}},
	}
	j.selection, _ = req.Selection() // Check has returned the error
	return j
}

func (j *job) run(ctx context.Context) error {
	ctx = schema.WithSharedScans(ctx)
	j.selection.Distinguish(ctx, j.Search)
	client := j.Search.Memory.Client()
	defer client.Close()
	client.SetAccount("(undo)")
	j.memory = newMemory(client)
	if err := j.memory.reserve(0, 0); err != nil {
		return err
	}
	beginnings, err := j.newSpool()
	if err != nil {
		return err
	}
	defer beginnings.close()
	if j.spool, err = j.newSpool(); err != nil {
		return err
	}
	defer j.spool.close()
	if err := j.choose(ctx, beginnings); err != nil {
		return err
	}
	defer j.closeNamer()
	if j.req.NewTable {
		return j.copyRows(ctx, beginnings)
	}
	j.follower = j.newFollower()
	if err := j.collect(ctx, beginnings); err != nil {
		return err
	}
	w := bufio.NewWriterSize(pieces{j}, pieceSize)
	if err := j.reverse(ctx, w); err != nil {
		return err
	}
	if err := w.Flush(); err != nil {
		return err
	}
	return j.emit(Line{Plan: &j.plan})
}

// pieces turns the script into lines of the result.
type pieces struct{ *job }

func (p pieces) Write(b []byte) (int, error) {
	if p.req.DryRun {
		return len(b), nil
	}
	for piece := range slices.Chunk(b, pieceSize) { // the script is ASCII, so it can be cut anywhere
		if err := p.emit(Line{Script: string(piece)}); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

// job is what the passes of one Run share.
type job struct {
	*Undoer
	req       Request
	selection *search.Selection
	memory    memory
	seed      maphash.Seed // of tokens
	emit      func(Line) error
	reported  time.Time
	plan      Plan

	// unasked says why the source has not confirmed the end of the binlog, or is nil.
	unasked error

	oldest binlog.Position // where the first chosen transaction begins
	namer  *search.Namer   // knows the DDL from there on; nil until it is needed
	copier *copier         // nil without Request.NewTable

	follower  *follower // nil without Request.IncludeLater
	histories histories // empty without Request.SkipChanged
	defined   uint64    // counts the calls of Define

	// restorable says that `kingbus restore` can reach that transaction. It needs GTIDs, and a node or an archive.
	restorable bool

	inversion *inversion // nil except in Invert
	reach     *Reach     // nil except in Survey

	tables map[lexer.TableName]*table
	chosen []*table // the tables with changes to undo
	shapes []*shape
	spool  *spool
	head   []byte // of a record
	// watched has the tokens that chosen changes depend on. It is nil until another change is found.
	watched filter
	// void has the transactions in the spool that have not committed.
	void map[string]bool
	// rows counts the row changes to undo. others says that the spool has changes that stay.
	rows   uint64
	others bool
	// format is the FORMAT_DESCRIPTION event of the first change, and serverID its origin.
	format   []byte
	serverID uint32
	mariaDB  bool
	signals  bool   // the script can use IF, and SIGNAL with a long message
	writer   uint32 // the server_id of the newest transaction
}

// report sends the progress if it is time for that.
func (j *job) report(p Progress) error {
	if time.Since(j.reported) < progressEvery {
		return nil
	}
	j.reported = time.Now()
	return j.emit(Line{Progress: &p})
}

// maxListed limits each list in a Plan, except that of the tables.
const maxListed = 100

func (j *job) warn(format string, args ...any) {
	if len(j.plan.Warnings) > maxListed {
		return
	}
	text := fmt.Sprintf(format, args...)
	switch {
	case slices.Contains(j.plan.Warnings, text):
	case len(j.plan.Warnings) == maxListed:
		j.plan.Warnings = append(j.plan.Warnings, "further warnings are left out")
	default:
		j.plan.Warnings = append(j.plan.Warnings, text)
	}
}

// rowsError explains an error of a rows event.
func (j *job) rowsError(transaction string, t *table, err error) error {
	if errors.Is(err, rows.ErrCut) || errors.Is(err, rows.ErrTooLarge) {
		return &TooLarge{Refusal{
			fmt.Sprintf("%s has a rows event of %s that is too large for this %s's memory", transaction, t,
				j.ifNode("node", "command")),
			j.ifNode("raise memory-limit of the node, or ", "") + j.useBackup(),
		}}
	}
	return j.refuse("the rows of %s in %s cannot be read: %v", t, transaction, err)
}
