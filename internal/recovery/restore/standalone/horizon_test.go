package standalone

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/recovery/search"
	"kingbus/internal/recovery/undo"
	"kingbus/internal/recovery/undo/local"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/test/kit/historytest"
)

// TestArchiveBehind: a search, an undo and the latest moment claim no time for which the archive has no evidence.
func TestArchiveBehind(t *testing.T) {
	const recent, hour, minute = 20 * time.Second, time.Hour, time.Minute
	for name, tc := range map[string]struct {
		age             time.Duration // of the leader's last state
		since, until    time.Duration // ago, or 0 for the last minute
		renewed         bool          // the leader stores its next state
		node            string        // how a node responds
		final, accepted bool
		short           bool // the state names an earlier end than the archive has

		current, behind bool // the archive has all up to now; it lacks a part of the range
		waits           time.Duration
	}{
		"a running leader":     {age: recent, renewed: true, current: true, waits: 11 * time.Second},
		"a leader that stops":  {age: recent, behind: true, waits: patience - recent},
		"a node":               {age: hour, node: "uploads", current: true},
		"a copy":               {age: hour, node: "uploads more", behind: true},
		"a lost source":        {age: recent, node: "doubts", behind: true},
		"another cluster":      {age: recent, node: "is foreign", behind: true, waits: patience - recent},
		"a node that fails":    {age: 90 * time.Second, node: "fails", behind: true},
		"an open range":        {age: hour, since: 90 * minute, behind: true},
		"a range past the end": {age: hour, since: 90 * minute, until: 59 * minute, behind: true},
		"an earlier range":     {age: hour, since: 90 * minute, until: 70 * minute},

		"an end on purpose":     {age: recent, since: 90 * minute, final: true},
		"a range after leaving": {age: hour, since: 10 * minute, final: true, behind: true},
		"binlog after leaving":  {age: hour, since: 90 * minute, final: true, short: true, behind: true},
		"an accepted end":       {age: hour, since: 10 * minute, accepted: true},
	} {
		historytest.RunBubble(t, name, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Error(err)
				}
			}
			ctx, s := t.Context(), historytest.Empty(t)
			historytest.WriteTen(t, s)
			a, owner := historytest.Archived(t, s)
			end := s.Status().End
			state := archive.State{Ends: []binlog.Position{end}, Final: tc.final}
			if tc.short {
				state.Ends[0].Pos--
			}
			must(s.Close())
			time.Sleep(2 * time.Hour)
			began := time.Now()
			state.Complete = began.Add(-tc.age)
			w := archive.StateWriter{Archive: a, Writer: archive.Writer{Generation: owner.Generation, Term: 2}}
			must(w.Put(ctx, state))
			if tc.renewed {
				time.AfterFunc(10*time.Second+time.Millisecond, func() {
					state.Complete = time.Now()
					must(w.Put(ctx, state))
				})
			}
			b, err := OpenBinlog(ctx, Config{
				Archive: func(_ context.Context, wrap func(store.Store) store.Store) (*archive.Archive, error) {
					return archive.New(archive.Config{Store: wrap(a.Store), Identities: a.Identities}), nil
				},
				AcceptEnd: tc.accepted, CatchUp: CatchUp{Waits: func() {}, Upload: nodeThat(tc.node, owner, end)},
			})
			if err != nil {
				t.Fatal(err)
			}
			defer func() { must(b.Close()) }()
			if waited := time.Since(began).Truncate(time.Second); waited != tc.waits {
				t.Errorf("it has waited for %v", waited)
			}
			u, err := local.Open(ctx, local.Config{Archive: b.Catalogue, Horizon: b.Restorer().Horizon(ctx)})
			must(err)
			filter := search.Filter{Tables: []string{"shop.unseen"}, Since: ago(cmp.Or(tc.since, minute))}
			filter.Until = ago(tc.until)
			wantSearchBehind(t, u.Search.Run, filter, tc.behind)
			wantUndoWarning(t, u, undo.Request{Filter: filter}, !tc.current)
			wantUndoWarning(t, u, undo.Request{Transactions: []string{historytest.SourceUUID + ":99"}}, !tc.current)
			goal, err := b.Restorer().Locate(ctx, restore.Moment{Latest: true})
			must(err)
			plan, err := goal.From(ctx, b.Catalogue.Status().Executed, 1)
			must(err)
			doubted := !tc.current && !tc.accepted && (!tc.final || tc.short)
			if plan.ArchiveComplete.Before(began) == tc.current || (len(plan.Doubts) > 0) != doubted {
				t.Errorf("the plan is %+v", plan)
			}
		})
	}
}

// wantSearchBehind checks that a search without matches blames either the end of the archive, or the table's name.
func wantSearchBehind(
	t *testing.T, run func(context.Context, search.Request, bool, func(search.Line) error) error,
	filter search.Filter, want bool,
) {
	t.Helper()
	var notes []string
	err := run(t.Context(), search.Request{Filter: filter}, true, func(l search.Line) error {
		if l.Note != nil {
			notes = append(notes, l.Note.Code)
		}
		return nil
	})
	behind, misspelled := slices.Contains(notes, search.NoteBehind), slices.Contains(notes, search.NoteNoTable)
	if err != nil || behind != want || misspelled == want {
		t.Errorf("the notes are %q, and the error is %v", notes, err)
	}
}

// nodeThat returns CatchUp.Upload for a node whose binlog has an end.
func nodeThat(does string, owner archive.Owner, end binlog.Position) func(context.Context) (archive.Receipt, error) {
	r := archive.Receipt{ClusterID: owner.ClusterID, Generation: owner.Generation, End: end}
	var err error
	switch does {
	case "":
		return nil
	case "uploads more":
		r.End.Pos++
	case "doubts":
		r.Unconfirmed = "the source cannot be asked"
	case "is foreign":
		r.ClusterID++
	case "fails":
		r, err = archive.Receipt{}, errors.New("the archive is read-only")
	}
	return func(context.Context) (archive.Receipt, error) { return r, err }
}

// wantUndoWarning runs an undo that finds nothing. The end of the archive must be a warning after that result,
// and never the reason to refuse.
func wantUndoWarning(t *testing.T, u *undo.Undoer, req undo.Request, want bool) {
	t.Helper()
	var refusal *undo.Refusal
	if err := u.Run(t.Context(), req, func(undo.Line) error { return nil }); !errors.As(err, &refusal) {
		t.Fatalf("got %v", err)
	}
	const warning = "the newest transactions may be missing: the archive ends at"
	reason, warnings, _ := strings.Cut(refusal.Why, "; ")
	if strings.Contains(reason, warning) || strings.Contains(warnings, warning) != want {
		t.Errorf("the undo of %+v says: %v", req, refusal)
	}
}

func ago(d time.Duration) time.Time {
	if d == 0 {
		return time.Time{}
	}
	return time.Now().Add(-d)
}
