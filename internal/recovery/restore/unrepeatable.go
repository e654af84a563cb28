package restore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/scan"
)

// Limits of the list of statements. Further tables share one entry for each reason.
const (
	maxSuspects = 100
	maxGTIDs    = 100
	shownGTIDs  = 5
)

// suspect stands for the statements that change the same tables, and are unrepeatable for the same reason.
type suspect struct {
	why    string
	named  []lexer.TableName // by the statements
	tables []lexer.TableName // that may have their rows by now
	gtids  []string
	count  int
}

// suspects follows the statements of a replay.
type suspects []*suspect

// unrepeatable returns the doubts about the statements after a backup that can store other rows in a replay. It
// skips the parts of the archive whose lists show no such statement. Those have no XA transactions, so xa reports
// whether the replay may prepare one. numbers gets the statements that only a server can judge.
func (g Goal) unrepeatable(
	ctx context.Context,
	backup gtid.Set,
	hidden implicits,
	fulltext []lexer.TableName,
	numbers *numberings,
) (doubts Doubts, xa bool, err error) {
	var all suspects
	words := fulltexts{tables: slices.Clone(fulltext)}
	needs := func(f *scan.Frame) bool { return all.needs(f) || words.needs(f) || numbers.needs(f) }
	sieve := &scan.Sieve{Binlog: indexed{g.r.Binlog}, Needs: needs}
	report := g.reporter(ctx)
	err = g.eachLackingIn(ctx, sieve, backup, func(in *scan.Reader, tx *scan.Transaction) (bool, error) {
		report(tx.Position)
		numbered := false
		err := eachEvent(in, func(e *scan.Event) {
			const insertID = 2
			if e.Header.Type == binlog.TypeIntvar && len(e.Data) > binlog.HeaderSize {
				numbered = numbered || e.Data[binlog.HeaderSize] == insertID
			}
			if e.Statement != nil && !e.Statement.Comment {
				all.follow(e.Statement, tx.GTID, numbered, hidden)
				words.follow(e.Statement, tx.GTID)
				numbers.follow(e.Statement, tx.GTID)
				numbered = false
			}
		})
		xa = xa || tx.Outcome == scan.Prepared
		return true, err
	})
	doubts = append(all.doubts(), words.doubts()...)
	if err != nil && ctx.Err() == nil { // the replay shows whether the binlog is really lost
		doubts.Add("statement", "it is unknown whether statements give other results in a replay: "+err.Error())
		xa, err = true, nil
	}
	return doubts, xa, err
}

// reporter returns a function that reports how far a search in the binlog has come.
func (g Goal) reporter(ctx context.Context) func(binlog.Position) {
	files, far := g.r.Binlog.Status().Files, catalogue.Progress{}
	return func(at binlog.Position) {
		if far.File != at.File {
			far = catalogue.Progress{File: at.File}
			if i := files.Index(far.File); i >= 0 {
				far.Size = files[i].Size
			}
		}
		if at.Pos>>20 != far.Pos>>20 {
			far.Pos = at.Pos
			catalogue.Report(ctx, far)
		}
	}
}

// indexed is a Binlog with the lists of its archive, if it has those.
type indexed struct{ Binlog }

func (b indexed) Frames(ctx context.Context, file string) []catalogue.Frame {
	all := b.Binlog
	if past, ok := all.(pastBinlog); ok {
		all = past.Binlog
	}
	if i, ok := all.(scan.Indexed); ok {
		return i.Frames(ctx, file)
	}
	return nil
}

// needs reports whether follow has to see the statements of a frame.
func (l *suspects) needs(f *scan.Frame) bool {
	for s := range f.Statements() {
		if len(*l) > 0 || s.Unrepeatable(true) != "" {
			return true
		}
	}
	return false
}

// targetOf returns a function that reports whether a statement names a table, or its whole database.
func targetOf(e scan.Effect) func(lexer.TableName) bool {
	return func(n lexer.TableName) bool {
		return slices.Contains(e.Tables, n) || slices.Contains(e.Tables, lexer.TableName{Schema: n.Schema})
	}
}

// follow takes the next statement.
func (l *suspects) follow(s *scan.Statement, id gtid.GTID, numbered bool, hidden implicits) {
	runs := hidden.of(s)
	why := cmp.Or(runs.why, s.Unrepeatable(numbered))
	if why == "" && len(*l) == 0 {
		return
	}
	e := s.Effect()
	l.move(e)
	if why != "" {
		e.Unknown = e.Unknown || runs.trigger // a trigger can change any table
		l.add(e, id, why)
	}
}

// move ends a doubt with its table, and passes it on to a new name.
func (l *suspects) move(e scan.Effect) {
	isTarget := targetOf(e)
	*l = slices.DeleteFunc(*l, func(x *suspect) bool {
		switch {
		case !slices.ContainsFunc(x.tables, isTarget):
			return false
		case e.Drops:
			x.tables = slices.DeleteFunc(x.tables, isTarget)
		case e.Kind == scan.DDL && len(e.Tables) > 1:
			x.tables = append(slices.DeleteFunc(x.tables, isTarget), e.Tables...)
		}
		return len(x.tables) == 0
	})
}

// add adds a statement.
func (l *suspects) add(e scan.Effect, id gtid.GTID, why string) {
	isTarget := targetOf(e)
	find := func() int {
		return slices.IndexFunc(*l, func(x *suspect) bool { return x.why == why && slices.Equal(x.named, e.Tables) })
	}
	if e.Unknown || find() < 0 && len(*l) >= maxSuspects {
		e.Tables = nil
	}
	if find() < 0 {
		*l = append(*l, &suspect{why: why, named: e.Tables})
	}
	x := (*l)[find()]
	x.tables = append(slices.DeleteFunc(x.tables, isTarget), e.Tables...)
	x.count++
	if len(x.gtids) < maxGTIDs && !slices.Contains(x.gtids, id.String()) {
		x.gtids = append(x.gtids, id.String())
	}
}

// names returns the tables for a message.
func (x *suspect) names() string {
	var names []string
	for _, n := range x.tables {
		names = append(names, n.Quoted())
	}
	return cmp.Or(some(slices.Compact(slices.Sorted(slices.Values(names)))), "some tables")
}

func (l *suspects) doubts() (all Doubts) {
	for _, x := range *l {
		shown := x.gtids[:min(len(x.gtids), shownGTIDs)]
		which := "a statement in " + strings.Join(shown, ", ")
		if x.count > len(shown) {
			which = fmt.Sprintf("each of %d statements, beginning in %s,", x.count, strings.Join(shown, ", "))
		}
		all = append(all, Doubt{Kind: "statement", GTIDs: x.gtids, Tables: x.tables, Text: fmt.Sprintf(
			"%s may have other rows than at the source, because %s %s. Check the rows, or use a later backup",
			x.names(), which, x.why)})
	}
	return all
}
