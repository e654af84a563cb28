package upload

import (
	"slices"
	"strings"
	"testing"

	"filippo.io/age"

	"kingbus/internal/base/formats"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/keytest"
)

func newKey(t *testing.T) *age.X25519Identity {
	t.Helper()
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// withKeys returns the settings of a node that encrypts for the first key, and reads with all.
func withKeys(in store.Store, keys ...*age.X25519Identity) archive.Config {
	c := archive.Config{Store: in, Recipients: []age.Recipient{keys[0].Recipient()}}
	for _, key := range keys {
		c.Identities = append(c.Identities, key)
	}
	return c
}

// leadOnce lets a node archive a new file and the settings, and returns its status.
func (s *source) leadOnce(c archive.Config) Status {
	s.t.Helper()
	s.w.Time += 100
	s.file(3)
	n := s.node("n1", c)
	defer n.kill()
	n.await(s.t)
	n.awaitStatus("the settings", func(st Status) bool { return st.Settings == SettingsArchived })
	return n.Status()
}

// TestLeaderWithOtherKeys: whichever node leads, the saved key reads everything.
func TestLeaderWithOtherKeys(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s, in := newSource(t), newStore(t)
		saved := withKeys(in, newKey(t))
		if st := s.leadOnce(saved); st.Error != "" || len(st.Keys) != 1 || st.Newest.IsZero() {
			t.Errorf("with the key: %+v", st)
		}
		if st := s.leadOnce(archive.Config{Store: in}); !strings.Contains(st.Error, "keys of n1 differ") {
			t.Errorf("without a key: %+v", st)
		}
		st := s.leadOnce(withKeys(in, newKey(t)))
		if !strings.Contains(st.Error, "keys of n1 differ") || !st.Newest.IsZero() || st.Locked.Files != 3 {
			t.Errorf("with another key: %+v", st)
		}
		s.check(saved)
		if _, err := archive.New(saved).Settings(t.Context()); err != nil {
			t.Error(err)
		}
		for _, name := range objects(t, in, "") {
			if !strings.HasSuffix(name, ".json") && !strings.Contains(name, ".for-"+st.Keys[0]+".") {
				t.Errorf("%s is not encrypted for the cluster's key", name)
			}
		}
	})
}

// TestRotation: the nodes get a new key. Later they lose the former one.
func TestRotation(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s, in, former, next := newSource(t), newStore(t), newKey(t), newKey(t)
		s.file(3)
		first := s.leadOnce(withKeys(in, former))
		st := s.leadOnce(withKeys(in, next, former))
		if st.Error != "" || slices.Equal(st.Keys, first.Keys) || !st.Oldest.Equal(first.Oldest) {
			t.Errorf("with both keys: %+v", st)
		}
		s.check(withKeys(in, next, former))
		if _, err := archive.New(withKeys(in, next)).Settings(t.Context()); err != nil {
			t.Error(err)
		}
		if got := objects(t, in, "settings/"); len(got) != 1 {
			t.Errorf("the settings are %q", got)
		}
		st = s.leadOnce(withKeys(in, next))
		if st.Error != "" || st.Locked == nil || st.Locked.Files != 1 || !slices.Equal(st.Locked.Keys, first.Keys) ||
			st.Oldest.Unix() != int64(s.Status().Files[1].Created) {
			t.Errorf("without the former key: %+v", st)
		}
	})
}

// TestBothKinds: after the loss of a private key, the nodes encrypt for it and for a post-quantum one.
func TestBothKinds(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s, in, former, next := newSource(t), newStore(t), newKey(t), keytest.New(t)
		s.holds = true
		s.leadOnce(withKeys(in, former))
		both := withKeys(in, former)
		both.Recipients, both.Identities = append(both.Recipients, next.Recipient()), append(both.Identities, next)
		n := s.node("n1", both)
		n.awaitStatus("the refusal", func(st Status) bool { return strings.Contains(st.Error, "upgrade finish") })
		n.kill()
		s.holds = false
		if st := s.leadOnce(both); st.Error != "" || len(st.Keys) != 2 {
			t.Errorf("with both kinds: %+v", st)
		}
		for _, key := range both.Identities {
			reader := archive.New(archive.Config{Store: in, Identities: []age.Identity{key}})
			if _, err := reader.Settings(t.Context()); err != nil {
				t.Error(err)
			}
		}
	})
}

// TestKeysOfOlderRelease: the archive is encrypted, but the cluster has not recorded for whom.
func TestKeysOfOlderRelease(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s, in := newSource(t), newStore(t)
		s.leadOnce(withKeys(in, newKey(t)))
		before := objects(t, in, "")
		moved := renamed{in, "file:///moved"}
		s.transactions(3)
		n := s.node("n2", archive.Config{Store: moved})
		n.awaitError("no node has a key")
		n.kill()
		if after := objects(t, in, ""); !slices.Equal(after, before) {
			t.Errorf("a node without a key has written %q", after)
		}
		s.leadOnce(withKeys(moved, newKey(t)))
		if got := objects(t, in, "settings/"); len(got) != 2 {
			t.Errorf("a node with another key has left the settings %q", got)
		}
	})
}

func TestNextRecipients(t *testing.T) {
	node := func(recipients, identities string) Peer {
		return Peer{Own: &Own{Recipients: strings.Fields(recipients), Identities: strings.Fields(identities)}}
	}
	for name, c := range map[string]struct {
		present string
		nodes   []Peer
		all     bool
		want    string
	}{
		"no keys":                 {"", []Peer{node("", "")}, true, ""},
		"first leader has none":   {"", []Peer{node("", ""), node("b", "b"), node("a", "a")}, false, "a b"},
		"all have lost the key":   {"a", []Peer{node("", ""), node("", "")}, true, "a"},
		"all have another key":    {"a", []Peer{node("b", "b"), node("b", "b")}, true, "a"},
		"rotation":                {"a", []Peer{node("b", "a b"), node("b", "a b")}, true, "b"},
		"half of a rotation":      {"a", []Peer{node("b", "a b"), node("a", "a")}, true, "a"},
		"a node is unknown":       {"a", []Peer{node("b", "a b")}, false, "a"},
		"writers add a key":       {"a", []Peer{node("a b", "")}, true, "a b"},
		"writers drop the former": {"a b", []Peer{node("b", "")}, true, "b"},
	} {
		if got := strings.Join(nextRecipients(strings.Fields(c.present), c.nodes, c.all), " "); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// held is a stream whose cluster holds its upgrade.
type held struct{ Stream }

func (h held) Status() stream.Status {
	st := h.Stream.Status()
	st.Node.Format = formats.MixedKeys - 1
	return st
}
