package standalone

import (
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

// TestArchiveBehind: a search and the latest moment claim no time that the archive lacks, beyond its usual lag.
func TestArchiveBehind(t *testing.T) {
	for name, tc := range map[string]struct {
		age             time.Duration // of the leader's last state
		since, until    time.Duration // ago, or 0
		renewed, behind bool
		final, accepted bool
		short           bool // the state names an earlier end than the archive has
	}{
		"the usual lag":         {age: 30 * time.Second, since: 10 * time.Minute},
		"an idle source":        {age: 20 * time.Second, since: 10 * time.Second, renewed: true},
		"nothing of the range":  {age: 20 * time.Second, since: 10 * time.Second, behind: true},
		"an open range":         {age: time.Hour, since: 90 * time.Minute, behind: true},
		"a range after the end": {age: time.Hour, since: 90 * time.Minute, until: 10 * time.Minute, behind: true},
		"an earlier range":      {age: time.Hour, since: 90 * time.Minute, until: 70 * time.Minute},

		"an end on purpose":     {age: time.Hour, since: 90 * time.Minute, final: true},
		"a range after leaving": {age: time.Hour, since: 10 * time.Minute, final: true, behind: true},
		"binlog after leaving":  {age: time.Hour, since: 90 * time.Minute, final: true, short: true, behind: true},
		"an accepted end":       {age: time.Hour, since: 10 * time.Minute, accepted: true},
	} {
		historytest.RunBubble(t, name, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			ctx, s := t.Context(), historytest.Empty(t)
			historytest.WriteTen(t, s)
			a, owner := historytest.Archived(t, s)
			state := archive.State{Ends: []binlog.Position{s.Status().End}, Final: tc.final}
			if tc.short {
				state.Ends[0].Pos--
			}
			old := tc.age == time.Hour && !tc.accepted && (!tc.final || tc.short)
			must(s.Close())
			time.Sleep(2 * time.Hour)
			complete := time.Now().Add(-tc.age)
			state.Complete = complete
			w := archive.StateWriter{Archive: a, Writer: archive.Writer{Generation: owner.Generation, Term: 2}}
			must(w.Put(ctx, state))
			b, err := OpenBinlog(ctx, Config{
				Archive: func(_ context.Context, wrap func(store.Store) store.Store) (*archive.Archive, error) {
					return archive.New(archive.Config{Store: wrap(a.Store), Identities: a.Identities}), nil
				},
				AcceptEnd: tc.accepted,
			})
			must(err)
			defer func() { must(b.Close()) }()
			if tc.renewed {
				state.Complete = time.Now()
				must(w.Put(ctx, state))
			}
			u, err := local.Open(ctx, local.Config{Archive: b.Catalogue, Horizon: b.Restorer().Horizon(ctx)})
			must(err)
			var notes []string
			filter := search.Filter{Tables: []string{"shop.unseen"}, Since: ago(tc.since), Until: ago(tc.until)}
			must(u.Search.Run(ctx, search.Request{Filter: filter}, true, func(l search.Line) error {
				if l.Note != nil {
					notes = append(notes, l.Note.Code)
				}
				return nil
			}))
			behind, misspelled := slices.Contains(notes, search.NoteBehind), slices.Contains(notes, search.NoteNoTable)
			if behind != tc.behind || misspelled == tc.behind {
				t.Errorf("the notes are %q", notes)
			}
			wantUndoWarning(t, u, undo.Request{Filter: filter}, old || tc.behind)
			later := undo.Request{Transactions: []string{historytest.SourceUUID + ":99"}}
			wantUndoWarning(t, u, later, old)
			goal, err := b.Restorer().Locate(ctx, restore.Moment{Latest: true})
			must(err)
			plan, err := goal.From(ctx, b.Catalogue.Status().Executed, 1)
			must(err)
			if !plan.ArchiveComplete.Equal(complete) || (len(plan.Doubts) > 0) != old {
				t.Errorf("the plan is %+v", plan)
			}
		})
	}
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
