package trust

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"kingbus/internal/base/keys"
	"kingbus/internal/failover/logins"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/follow"
	"kingbus/internal/settings/variable"
)

// plainKeeper is a meta.Keeper for one goroutine.
type plainKeeper struct {
	meta.Keeper
	values map[string]json.RawMessage
}

func (k plainKeeper) Settings() meta.Settings { return meta.Settings{Values: k.values} }

func (k plainKeeper) ChangeSettings(_ context.Context, _ uint64, values map[string]json.RawMessage) error {
	maps.Copy(k.values, values)
	return nil
}

// trustFor returns the trust of a node with the source db1, and the managed servers db1 and r1.
func trustFor(mode wire.TLSMode, ca string) *Verifier {
	src := config.Source{Host: "db1", Port: 1, TLS: mode, TLSFiles: wire.TLSFiles{CA: ca}}
	l := &logins.Logins{Settings: &config.Config{Source: src}, Following: logins.NewCurrent()}
	l.TLS = func() variable.SourceTLS { return variable.SourceTLS(mode.String()) }
	l.Following.Replace(&logins.Following{Source: src})
	c := &ownCluster{logins: l}
	l.Follow = follow.NewStore(plainKeeper{values: map[string]json.RawMessage{}}, true, nil).In(c)
	c.trust = New(l, func() ([]mysqlctl.Server, error) {
		return []mysqlctl.Server{{Name: "db1", Host: "db1", Port: 1}, {Name: "r1", Host: "r1", Port: 1}}, nil
	})
	return c.trust
}

// ownCluster tells a follow.Store about the servers, as a node does.
type ownCluster struct {
	follow.Cluster
	logins *logins.Logins
	trust  *Verifier
}

func (c *ownCluster) Address(s follow.Setting) string { return c.logins.SourceOf(s).Addr() }
func (c *ownCluster) Manages(address string) bool     { return c.trust.NameAt(address) != "" }

// shows makes the checks of a login at a server with a certificate.
func shows(t *testing.T, trust *Verifier, host string, target dialer.Target, chain []*x509.Certificate) error {
	got, err := trust.Policy(host+":1", target)
	if err == nil && got.TLS != nil {
		err = got.Mode.Verify(chain, got.TLS.RootCAs, host)
		if err != nil && got.Reconsider != nil {
			err = got.Reconsider(chain, err)
		}
	}
	if err == nil && got.CheckKey != nil {
		err = got.CheckKey(t.Context(), chain)
	}
	return err
}

// TestTrust: which server gets a password. The nodes have the CA of the certificate a. "" is no TLS.
func TestTrust(t *testing.T) {
	chains, files := map[string][]*x509.Certificate{}, map[string]string{}
	for _, name := range []string{"a", "b", "c"} {
		material, err := keys.New(nil, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		chains[name], files[name] = []*x509.Certificate{material.Server.Leaf}, filepath.Join(t.TempDir(), name)
		text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: material.Server.Leaf.Raw})
		if err := os.WriteFile(files[name], text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const read, manage, reserved, visit = dialer.Read, dialer.Manage, dialer.Reserved, dialer.Visit
	for mode, logins := range map[wire.TLSMode][]struct {
		purpose         dialer.Purpose
		host, ca, shows string
		trusted         bool
	}{
		wire.TLSPreferred: {
			{manage, "r1", "", "b", true}, {manage, "r1", "", "", true}, {manage, "r1", "b", "c", false},
		},
		wire.TLSRequired: {
			{manage, "db1", "", "", false}, {manage, "r1", "", "", true}, {reserved, "r1", "", "", false},
		},
		wire.TLSPinned: {
			{read, "db1", "", "", false}, {manage, "db1", "", "", true}, {read, "db1", "", "a", true},
			{manage, "db1", "", "b", false}, {manage, "db1", "b", "b", true}, {manage, "db1", "", "", false},
			{manage, "r1", "", "b", true}, {manage, "r1", "", "c", false}, {read, "r1", "", "c", false},
			{read, "r1", "", "b", true}, {visit, "r1", "", "c", false}, {visit, "r1", "", "b", true},
			{visit, "other", "", "c", true}, {manage, "r1", "c", "c", true},
			{read, "other", "", "a", false}, {manage, "other", "", "a", true}, {manage, "other", "", "b", true},
		},
		wire.TLSVerifyCA: {
			{manage, "db1", "", "b", false}, {manage, "db1", "", "a", true},
			{manage, "r1", "", "b", true}, {manage, "r1", "", "c", false}, // its own certificate is pinned
			{manage, "r1", "", "a", true}, {manage, "r1", "", "b", false}, {manage, "r1", "", "", false},
			{manage, "r1", "c", "c", true}, {manage, "r1", "c", "a", false},
		},
		wire.TLSVerifyIdentity: {{manage, "db1", "", "a", false}, {manage, "r1", "", "a", true}},
	} {
		trust := trustFor(mode, files["a"])
		for _, l := range logins {
			err := shows(t, trust, l.host, dialer.Target{Purpose: l.purpose, CA: files[l.ca]}, chains[l.shows])
			if (err == nil) != l.trusted {
				t.Errorf("%v, %+v: %v", mode, l, err)
			}
		}
	}
}
