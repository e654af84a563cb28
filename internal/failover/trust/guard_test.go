package trust

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kingbus/internal/base/keys"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/storage/archive"
	"kingbus/test/kit/bubble"
)

// identity is a self-signed certificate for localhost. The zero value is a server without TLS.
type identity struct {
	chain    []*x509.Certificate
	key, pem string
}

func newIdentity(t *testing.T) identity {
	t.Helper()
	material, err := keys.New(nil, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	leaf := material.Server.Leaf
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: leaf.Raw})
	return identity{[]*x509.Certificate{leaf}, wire.KeyFingerprint(leaf), string(text)}
}

// TestGuard: which server gets the password of a command.
func TestGuard(t *testing.T) {
	a, b, c, plain := newIdentity(t), newIdentity(t), newIdentity(t), identity{}
	known := []archive.Server{
		{Name: "db1", Address: "127.0.0.1:1", Key: a.key, NextKey: b.key},
		{Name: "signed", Address: "192.0.2.2:2", CA: a.pem},
		{Name: "renewed", Address: "192.0.2.3:3", CA: a.pem, Key: b.key},
		{Name: "named", Address: "192.0.2.4:4", CA: a.pem, VerifyHost: true},
		{Name: "new", Address: "192.0.2.5:5"},
	}
	for i, login := range []struct {
		address, accepts string
		shows            identity
		trusted          bool
	}{
		{"127.0.0.1:1", "", a, true}, {"127.0.0.1:1", "", b, true}, {"127.0.0.1:1", "", c, false},
		{"127.0.0.1:1", "", plain, false}, {"127.0.0.1:1", NoTLS, plain, true}, {"127.0.0.1:1", NoTLS, c, false},
		{"127.0.0.1:1", c.key, c, true}, {"127.0.0.1:1", c.key, plain, false},
		{"localhost:1", "", c, false}, {"localhost:1", "", a, true}, {"DB1.:1", "", c, false},
		{"[::ffff:127.0.0.1]:1", "", c, false}, {"127.0.0.1:9", "", c, true}, {"127.0.0.2:1", "", c, true},
		{"192.0.2.2:2", "", a, true}, {"192.0.2.2:2", "", b, false}, {"192.0.2.2:2", "", plain, false},
		{"192.0.2.3:3", "", a, true}, {"192.0.2.3:3", "", b, true}, {"192.0.2.3:3", "", c, false},
		{"192.0.2.4:4", "", a, false}, {"192.0.2.5:5", "", plain, true},
	} {
		err := verify(Accepting(t.Context(), []string{login.accepts}), known, login.address, login.shows.chain)
		if (err == nil) != login.trusted || err != nil && !strings.Contains(err.Error(), "add --accept-key ") {
			t.Errorf("login %d at %s: %v", i, login.address, err)
		}
	}
}

// TestGuardReadsAgain: the archive gets an accepted key a moment after the cluster. An error changes nothing.
func TestGuardReadsAgain(t *testing.T) {
	a, b := newIdentity(t), newIdentity(t)
	bubble.Test(t, func(t *testing.T) { readsAgain(t, a, b) })
}

func readsAgain(t *testing.T, a, b identity) {
	stored := []string{a.key, "", a.key, b.key, ""}
	g, err := NewGuard(t.Context(), func(context.Context) ([]archive.Server, error) {
		key := stored[0]
		if len(stored) > 1 {
			stored = stored[1:]
		}
		if key == "" {
			return nil, errors.New("the store is down")
		}
		return []archive.Server{{Address: "db1:1", Key: key}}, nil
	})
	g.lags = true
	if err = errors.Join(err, g.check(t.Context(), "db1:1", b.chain)); err != nil {
		t.Fatal(err)
	}
	g.lags = false
	if err := g.check(t.Context(), "db1:1", a.chain); !errors.Is(err, ErrRefused) {
		t.Errorf("the former key: %v", err)
	}
}

// TestKnown: commands get the keys that the nodes have pinned, and the CA without its private key.
func TestKnown(t *testing.T) {
	a, b, ca := newIdentity(t), newIdentity(t), filepath.Join(t.TempDir(), "ca.pem")
	private := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: []byte("secret")})
	if err := os.WriteFile(ca, append(private, a.pem...), 0o600); err != nil {
		t.Fatal(err)
	}
	for mode, want := range map[wire.TLSMode][2]archive.Server{
		wire.TLSRequired: {{}, {}},
		wire.TLSPinned:   {{Key: a.key}, {Key: b.key}},
		wire.TLSVerifyCA: {{Key: a.key, CA: a.pem}, {Key: b.key, CA: a.pem}},
	} {
		nodes, manage := trustFor(mode, ca), dialer.Target{Purpose: dialer.Manage}
		if err := errors.Join(
			shows(t, nodes, "db1", manage, a.chain),
			shows(t, nodes, "r1", manage, b.chain),
		); err != nil {
			t.Fatal(err)
		}
		want[0].Name, want[0].Address, want[1].Name, want[1].Address = "db1", "db1:1", "r1", "r1:1"
		if got := nodes.Known(); [2]archive.Server(got) != want {
			t.Errorf("%v: got %+v", mode, got)
		}
	}
}
