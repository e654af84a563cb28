package undo

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"fmt"
	"slices"

	"kingbus/internal/mysql/lexer"
)

// progressTable has a row for each script with batches, or with a table without a key. Each batch updates that row in
// its own transaction, so it runs once. The rows alone cannot tell: the application may have deleted a restored row
// again, and without a key, equal rows may have been there before.
const progressTable = "kingbus_undo"

// maxOverrun is how many row changes a batch takes beyond Request.Batch to keep those of a row together.
const maxOverrun = 10_000

// batch is the state of a script for Request.Batch.
type batch struct {
	table, id string // of the row with the progress, as SQL
	number    int
	// rows counts the changes of the batch, and own those among them of the present transaction.
	rows, own   int
	transaction string
	// awaited has the values of the foreign keys that are checked before the commit.
	awaited []token
}

func (s *script) await(t token) {
	if s.req.Batch > 0 {
		s.batch.awaited = append(s.batch.awaited, t)
	}
}

// createProgress returns the statement that creates the table for the progress.
func (s *script) createProgress() string {
	schema := s.chosen[0].Schema
	s.plan.ProgressTable = schema + "." + progressTable
	s.batch.table, s.batch.id = lexer.QuoteName(schema)+"."+progressTable, literal(s.progressID())
	return safe("CREATE TABLE IF NOT EXISTS " + s.batch.table + " (script VARBINARY(64) PRIMARY KEY, " +
		"batches BIGINT NOT NULL, skipped BIGINT NOT NULL, split BIGINT NOT NULL, part INT NOT NULL) ENGINE = InnoDB")
}

// progressID returns the key of the script's row in progressTable. Two scripts for the same changes share it, so that
// only one of them runs. A script with batches has its own, because another one may count its batches differently.
func (s *script) progressID() string {
	if s.req.Batch > 0 {
		return rand.Text()
	}
	p := s.plan
	changes := fmt.Appendln(nil, p.First.Name, p.First.Committed.UnixMicro(), p.Last.Name, p.Transactions, s.rows)
	for _, t := range s.chosen {
		changes = fmt.Appendln(changes, t.Quoted())
	}
	if slices.Contains(s.req.Despite, DoubtSplit) { // other filters can select as many other rows
		changes = fmt.Appendf(changes, "%q %q %q", s.req.Where, s.req.Kinds, s.req.Statement)
	}
	sum := sha256.Sum256(changes)
	return base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString(sum[:16])
}

// loadProgress returns the statements that lock and read the progress.
func (s *script) loadProgress() []string {
	b := &s.batch
	return []string{
		safe("INSERT INTO " + b.table + " VALUES (" + b.id + ", 0, 0, 0, 0) ON DUPLICATE KEY UPDATE part = part"),
		safe(fmt.Sprintf("SELECT batches, IF(batches = %d, ~0, 0), skipped, split, part INTO @kingbus_batches, "+
			"@kingbus_todo, @kingbus_skipped, @kingbus_split, @kingbus_part FROM %s WHERE script = %s "+
			"LIMIT 1 FOR UPDATE",
			b.number, b.table, b.id)),
		s.failUnless(fmt.Sprintf("@kingbus_batches >= %d", b.number),
			"the progress in the table "+progressTable+" is lost"),
	}
}

// save returns the statement that records the batch.
func (b *batch) save() string {
	return safe("UPDATE " + b.table + " SET batches = batches + 1, skipped = @kingbus_skipped, " +
		"split = @kingbus_split, part = @kingbus_part WHERE @kingbus_todo AND script = " + b.id)
}

// remember returns the statements that keep @kingbus_skip and @kingbus_lost of a round in a row of its own, or that
// restore them if an earlier run has committed the batch. Later batches depend on them: see script.chains.
func (b *batch) remember(round int) []string {
	id := fmt.Sprintf("CONCAT(%s,':%d')", b.id, round)
	return []string{
		safe("INSERT INTO " + b.table + " SELECT " + id + ", 0, @kingbus_skip, @kingbus_lost, 0 FROM DUAL " +
			"WHERE @kingbus_todo AND @kingbus_skip"),
		safe("SELECT BIT_OR(skipped), BIT_OR(split) INTO @kingbus_skip, @kingbus_lost FROM " + b.table +
			" WHERE script = " + id + " LIMIT 1"),
	}
}

// nextInBatch counts a change, and first commits the batch if it is full. A batch ends inside a transaction only
// if that transaction fills it alone, and never between a child row and its parent. It also waits for the other
// changes of its rows, up to maxOverrun.
func (s *script) nextInBatch(ctx context.Context, transaction string) {
	b := &s.batch
	if transaction != b.transaction {
		b.transaction, b.own = transaction, 0
		for len(b.awaited) > 0 && !s.survey.returns(b.awaited[0]) {
			b.awaited = b.awaited[1:]
		}
	}
	full := len(b.awaited) == 0 && (b.own == 0 && b.rows >= s.req.Batch || b.own >= s.req.Batch)
	if open := s.histories.open > 0; full && (!open || b.rows-maxOverrun >= s.req.Batch) {
		s.endTransaction(ctx)
		if open && s.err == nil {
			s.err = s.splitRows("the changes of some rows are too far apart for one batch",
				"give --skip-changed instead of --batch")
		}
		s.guard("COMMIT AND NO CHAIN NO RELEASE")
		b.number, b.rows, b.own = b.number+1, 0, 0
		s.startTransaction()
	}
	b.rows++
	b.own++
}
