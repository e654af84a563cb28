package restore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/scan"
)

// followed is what the statements of a replay mean for its result.
type followed struct {
	scan.Follower
	words fulltexts
	// xa means that the replay may prepare an XA transaction.
	xa bool
	// unread is why a part of the binlog is not followed, or nil.
	unread error
}

// follow reads the binlog after a backup, which has FULLTEXT indexes in some tables. It skips the parts of the archive
// whose lists say enough. Those have no XA transactions. It fails only if ctx ends, because the replay shows whether
// the binlog is really lost.
func (g Goal) follow(ctx context.Context, backup gtid.Set, fulltext []lexer.TableName) (*followed, error) {
	now := g.r.Binlog.Status()
	f := &followed{words: fulltexts{tables: slices.Clone(fulltext)}}
	f.Lower, f.Replaces = now.Source.Variables["lower_case_table_names"] == "1", g.r.InCluster && scan.HasReplaces(now)
	needs := func(frame *scan.Frame) bool { return f.words.needs(frame) || f.Needs(frame) }
	sieve := &scan.Sieve{Binlog: indexed{g.r.Binlog}, Needs: needs}
	report := g.reporter(ctx)
	f.unread = g.eachLackingIn(ctx, sieve, backup, func(in *scan.Reader, tx *scan.Transaction) (bool, error) {
		report(tx.Position)
		in.MaxEvent = scan.MaxFollowedEvent
		err := eachEvent(in, func(e *scan.Event) {
			f.Event(tx, e)
			if e.Statement != nil && !e.Statement.Comment {
				f.words.follow(e.Statement, tx)
			}
		})
		f.xa = f.xa || tx.Outcome == scan.Prepared
		return true, err
	})
	if f.unread != nil && ctx.Err() != nil {
		return nil, f.unread
	}
	f.xa = f.xa || f.unread != nil
	return f, nil
}

// before returns the doubts that a server shows before its replay, and the remarks: see Doubts.Split.
func (f *followed) before(ctx context.Context, c instance.Querier) (Doubts, error) {
	suspects, err := f.Before(ctx, &instance.Definitions{Server: c})
	return append(f.doubts(suspects), f.words.doubts()...), err
}

// after returns the doubts that a server shows after its replay. Most are also among those before it.
func (f *followed) after(ctx context.Context, c instance.Querier) (Doubts, error) {
	suspects, err := f.After(ctx, &instance.Definitions{Server: c})
	return f.doubts(suspects), err
}

func (f *followed) doubts(suspects scan.Suspects) (all Doubts) {
	for _, x := range suspects {
		all = append(all, doubtOf(x))
	}
	if f.unread != nil {
		all.Add("statement", "it is unknown whether statements give other results in a replay: "+f.unread.Error())
	}
	return all
}

// doubtOf returns the doubt about suspect tables.
func doubtOf(x scan.Suspect) Doubt {
	d := Doubt{Kind: "statement", GTIDs: x.GTIDs, Tables: tablesOf(x)}
	if x.Replaced {
		d.Kind, d.Text = "replace", fmt.Sprintf(
			"%s may lack rows or references, because %s has replaced a parent. MySQL 9.7 keeps the children at the "+
				"source, but a replay from a node of 0.10.0 deletes them, or sets them to NULL. Replay with "+
				"--archive, or finish the cluster's upgrade first", namesOf(x), some(x.GTIDs))
		return d
	}
	const most = 5
	shown := x.GTIDs[:min(len(x.GTIDs), most)]
	which := "a statement in " + strings.Join(shown, ", ")
	if x.Count > len(shown) {
		which = fmt.Sprintf("each of %d statements, beginning in %s,", x.Count, strings.Join(shown, ", "))
	}
	d.Text = fmt.Sprintf("%s may have other rows than at the source, because %s %s. Check the rows, or use a later "+
		"backup", namesOf(x), which, x.Why)
	return d
}

// tablesOf returns the Tables of the doubt about a suspect.
func tablesOf(x scan.Suspect) []lexer.TableName {
	if x.More {
		return nil
	}
	return x.Tables
}

// namesOf returns them for a message.
func namesOf(x scan.Suspect) string {
	var names []string
	for _, n := range tablesOf(x) {
		names = append(names, n.Quoted())
	}
	return cmp.Or(some(slices.Sorted(slices.Values(names))), "some tables")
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
