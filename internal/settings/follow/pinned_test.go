package follow

import (
	"errors"
	"strings"
	"testing"
)

// TestPinnedKey: the first key is remembered. Another key is refused until an administrator accepts
// it, which is possible during replication.
func TestPinnedKey(t *testing.T) {
	k := &keeper{}
	s := NewStore(k, true, func() bool { return true })
	first, second := "sha256:"+strings.Repeat("1", 64), "sha256:"+strings.Repeat("2", 64)
	accept := func(key string) {
		t.Helper()
		if err := s.Change(t.Context(), Change{AcceptKey: &key}); err != nil {
			t.Error(err)
		}
	}
	for range 2 {
		if err := s.CheckKey(t.Context(), Shown{Key: first, Link: true}); err != nil || k.now.Revision != 1 {
			t.Fatalf("revision %d, %v", k.now.Revision, err)
		}
	}
	var key *KeyError
	err := s.CheckKey(t.Context(), Shown{Key: second, Link: true})
	if !errors.As(err, &key) || *key != (KeyError{Remembered: first, Shown: second}) {
		t.Errorf("another key: %v", err)
	}
	accept(second)
	accept(second)
	if err := s.CheckKey(t.Context(), Shown{Key: second, Link: true}); err != nil || k.now.Revision != 2 {
		t.Errorf("revision %d, %v", k.now.Revision, err)
	}
	accept("")
	if err := s.CheckKey(t.Context(), Shown{Key: first, Link: true}); err != nil {
		t.Error(err)
	}
	var value *ValueError
	for _, bad := range []string{"1", first + "1", strings.ToUpper(first)} {
		if err := s.Change(t.Context(), Change{AcceptKey: &bad}); !errors.As(err, &value) {
			t.Errorf("%s: %v", bad, err)
		}
	}
	// Another server has another key, so the remembered one is dropped.
	if err := s.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	host := "db2"
	if err := s.Change(t.Context(), Change{Host: &host}); err != nil {
		t.Fatal(err)
	}
	if err := s.CheckKey(t.Context(), Shown{Key: second, Link: true}); err != nil {
		t.Error(err)
	}
}

// allManaged is a Cluster that manages every server.
type allManaged struct{ alone }

func (allManaged) Manages(string) bool { return true }

// TestKeysOfManagedServers: a key stays with its server, whichever server is the source.
func TestKeysOfManagedServers(t *testing.T) {
	s := NewStore(&keeper{}, true, func() bool { return true }).In(allManaged{})
	key := func(digit string) string { return "sha256:" + strings.Repeat(digit, 64) }
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	promote := func(host string) { must(s.Replace(t.Context(), Change{Host: &host})) }
	login := func(trusted bool, shown Shown) {
		t.Helper()
		if err := s.CheckKey(t.Context(), shown); trusted && err != nil || !trusted && !errors.As(err, new(*KeyError)) {
			t.Errorf("%+v: %v", shown, err)
		}
	}
	promote("db1")
	login(true, Shown{Address: "db1", Key: key("1"), Link: true})
	login(true, Shown{Address: "r1"}) // it has no TLS yet
	login(true, Shown{Address: "r1", Key: key("2")})
	for _, source := range []string{"r1", "db1"} {
		promote(source)
		for _, address := range []string{"db1", "r1"} {
			login(false, Shown{Address: address, Key: key("3"), Link: address == source})
			login(false, Shown{Address: address, Key: key("3"), Temporary: true})
			login(false, Shown{Address: address})
		}
	}
	for address, old := range map[string]string{"db1": key("1"), "r1": key("2")} {
		must(s.Accept(t.Context(), address, Accept{Next: new(key("4"))}))
		login(true, Shown{Address: address, Key: old})
		login(true, Shown{Address: address, Key: key("4")})
		login(false, Shown{Address: address, Key: old})
		must(s.Accept(t.Context(), address, Accept{Key: new("")}))
		login(true, Shown{Address: address, Key: old})
	}
	login(true, Shown{Address: "r1", Key: key("5"), Signed: true})
	login(false, Shown{Address: "r1", Key: key("2")})

	// A temporary key is pinned only while its server is the source.
	login(true, Shown{Address: "maria", Key: key("6"), Temporary: true})
	promote("maria")
	login(true, Shown{Address: "maria", Key: key("7"), Temporary: true, Link: true})
	login(false, Shown{Address: "maria", Key: key("8"), Temporary: true})
	promote("db1")
	login(true, Shown{Address: "maria", Key: key("8"), Temporary: true})
}
