package undo

import (
	"fmt"
	"testing"
)

// TestWatcherSums: any number of later transactions on a row leave one record, which names the first of them.
// A transaction that may still be rolled back stays apart.
func TestWatcherSums(t *testing.T) {
	j := &job{Undoer: &Undoer{Dir: t.TempDir()}, void: map[string]bool{"t1000": true}}
	var err error
	if j.spool, err = j.newSpool(); err != nil {
		t.Fatal(err)
	}
	defer j.spool.close()
	w := j.newWatcher()
	for i := range 1001 {
		w.current[token(0).as(tokenWritten)] = count{added: 1, peak: 1, by: fmt.Sprint("t", i)}
		if err := w.end(i < 1000); err != nil {
			t.Fatal(err)
		}
	}
	var got []count
	err = j.records(t.Context(), func(r record) error {
		_, c := r.effect()
		got = append(got, c)
		return nil
	})
	if err != nil || len(got) != 1 || got[0] != (count{added: 1000, peak: 1000, by: "t0"}) {
		t.Errorf("the spool has %v, %v", got, err)
	}
}
