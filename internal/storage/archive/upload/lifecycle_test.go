package upload

import (
	"errors"
	"slices"
	"testing"
	"time"

	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/inspect"
	"kingbus/internal/storage/archive/store"
	"kingbus/test/kit/need"
)

// expire removes the objects of some directories, as a lifecycle rule does.
func expire(t *testing.T, in store.Store, folders ...string) {
	t.Helper()
	for _, folder := range folders {
		for _, name := range objects(t, in, folder) {
			if err := in.Delete(t.Context(), name); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// TestExpiredOwner: cluster/ is gone, while a leader runs and between two leaders. An archive of an
// older release has no state either.
func TestExpiredOwner(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s, in := newSource(t), newStore(t)
		c := archive.Config{Store: in, Written: func() bool { return Written(s.Settings(), in.String()) }}
		s.file(3)
		s.file(3)
		n := s.node("n1", c)
		n.await(t)
		want, err := n.Archive.Owner(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		expire(t, in, "cluster/")
		s.file(3)
		n.awaitFiles("binlog.000002", "binlog.000003")
		n.kill()
		if got := objects(t, in, "cluster/0"); len(got) != 1 {
			t.Errorf("the leader has written %q", got)
		}

		expire(t, in, "cluster/")
		reader := archive.New(archive.Config{Store: in})
		if got, err := reader.Owner(t.Context()); err != nil || got != want {
			t.Errorf("the owner is %+v, want %+v: %v", got, want, err)
		}
		expire(t, in, "state/")
		if _, err := reader.Owner(t.Context()); !errors.Is(err, archive.ErrOwnerLost) {
			t.Errorf("without a state: %v", err)
		}
		s.check(archive.Config{Store: in})
		s.file(3)
		s.node("n2", c).awaitFiles("binlog.000003", "binlog.000004")
		if got, err := reader.Owner(t.Context()); err != nil || got.ClusterID != want.ClusterID || got.Generation != 1 {
			t.Errorf("the next leader has written %+v: %v", got, err)
		}
	})
}

// TestExpiredSettings: verify notices that the settings are gone, and the leader stores them again.
func TestExpiredSettings(t *testing.T) {
	need.NoRace(t)
	inBubble(t, func(t *testing.T) {
		s, in := newSource(t), newStore(t)
		s.file(3)
		s.file(3)
		lead, key := s.term(in), newKey(t)
		lead.own.Recipients = archive.PublicKeys(withKeys(in, key).Recipients)
		run := func(after time.Duration) []string {
			t.Helper()
			time.Sleep(after)
			if err := errors.Join(lead.storeSettings(t.Context()), lead.storeFiles(t.Context())); err != nil {
				t.Fatal(err)
			}
			return objects(t, in, "settings/")
		}
		first := run(0)
		if got := run(checkSettingsEvery); !slices.Equal(got, first) {
			t.Errorf("the settings %q were replaced by %q", first, got)
		}
		if got := run(renewSettingsEvery); len(got) != 1 || slices.Equal(got, first) {
			t.Errorf("the old settings %q are now %q", first, got)
		}
		expire(t, in, "settings/")
		v, err := inspect.Verify(t.Context(), archive.New(withKeys(in, key)), nil, func(_, _ uint64) {})
		if err != nil || len(v.Damaged) != 1 || v.Damaged[0].File != "settings" {
			t.Errorf("%+v, %v", v, err)
		}
		if got := run(checkSettingsEvery); len(got) != 1 {
			t.Errorf("the settings are %q", got)
		}
	})
}
