// Package trust decides how a MySQL server must prove who it is: by a CA, by a pinned key, or not at all.
// A node has a Verifier. A command has a Guard, which gets what the Verifier knows from a node or from the archive.
package trust

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"

	"kingbus/internal/failover/logins"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/follow"
	"kingbus/internal/storage/archive"
)

// Verifier decides how each MySQL server proves who it is, before it gets a password.
//
// At the source's address, all accounts are protected as the link is. Any other managed server is verified
// as the source that it would become. If it has never passed that check, its first key is pinned instead:
// kingbus must still be able to fence such a server. A server's own CA always applies to the managing account.
// The link accepts that CA in addition to its own rule, so a renewed certificate needs no change of the link.
// Wherever a key is pinned, the site's CA may renew it: see follow.Authority.
type Verifier struct {
	follow *follow.Store
	// link returns the settings of the link, for a login at an address.
	link     func(address string) *logins.Following
	sourceOf func(follow.Setting) config.Source
	servers  func() ([]mysqlctl.Server, error)
	pins     func(address string) bool // see logins.Logins.Pins

	loaded     sync.Map // the last usable *tls.Config, by wire.TLSFiles
	unverified sync.Map // by address, why a link would have refused a server at its last login
	ends       sync.Map // by address, the time.Time at which a verified certificate expires
	chains     sync.Map // by address, the certificates at the last login of the managing account
	wrongKeys  sync.Map // by address, the *follow.KeyError of the last login, or a nil one
}

// New returns the Verifier of a node. servers returns the managed servers.
func New(l *logins.Logins, servers func() ([]mysqlctl.Server, error)) *Verifier {
	return &Verifier{
		follow: l.Follow, link: l.LinkFor, sourceOf: l.SourceOf, servers: servers, pins: l.Pins,
	}
}

// NameAt returns the name of the managed server at an address, or "".
func (t *Verifier) NameAt(address string) string { return t.serverAt(address).Name }

// serverAt returns the managed server at an address, or the zero value.
func (t *Verifier) serverAt(address string) mysqlctl.Server {
	servers, _ := t.servers() // then nothing has their passwords either
	if i := slices.IndexFunc(servers, func(s mysqlctl.Server) bool { return s.Address() == address }); i >= 0 {
		return servers[i]
	}
	return mysqlctl.Server{}
}

// Load reads TLS files. While they are unusable, as in the middle of a renewal, the previous ones apply.
func (t *Verifier) Load(files wire.TLSFiles) (*tls.Config, error) {
	cfg, err := wire.LoadClientTLS(files)
	if err == nil {
		t.loaded.Store(files, cfg)
		return cfg, nil
	}
	last, _ := t.loaded.Load(files)
	if cfg, ok := last.(*tls.Config); ok {
		return cfg, nil
	}
	return nil, err
}

// Policy is the dialer.Policy of a node.
func (t *Verifier) Policy(address string, target dialer.Target) (dialer.Trust, error) {
	f := t.link(address)
	known := address == f.Source.Addr() || t.NameAt(address) != ""
	switch {
	case target.Purpose == dialer.Read && !known && f.Source.TLS == wire.TLSPinned:
		return dialer.Trust{}, fmt.Errorf("the key of %s is not known, and --source-tls=pinned works only for the "+
			"source and for managed servers: use `kingbus server add`, verify-ca or verify-identity", address)
	case target.Purpose == dialer.Read:
		return t.reading(address, f)
	case target.Purpose == dialer.Next:
		return t.reading(address, &logins.Following{Setting: f.Setting, Source: t.asSource(address, target, f)})
	case target.Purpose == dialer.Visit:
		guard := &Guard{read: func(context.Context) ([]archive.Server, error) { return t.Known(), nil }}
		return guard.Policy(address, target)
	case !known:
		return dialer.Stranger(address, target)
	}
	return t.managing(address, target, f)
}

// reading returns the Trust for a login with the settings of the link.
func (t *Verifier) reading(address string, f *logins.Following) (dialer.Trust, error) {
	cfg, err := t.Load(f.Source.TLSFiles)
	out := dialer.Trust{Mode: f.Source.TLS, TLS: cfg, GetPublicKey: f.GetPublicKeyOf(address)}
	server := t.serverAt(address)
	out.Reconsider = func(chain []*x509.Certificate, refusal error) error {
		if signedByCA(f, server.CA, address, chain) {
			return nil
		}
		return t.excuseExpiry(address, chain, refusal)
	}
	out.CheckKey = func(ctx context.Context, chain []*x509.Certificate) error {
		if server.Name == "" { // otherwise, the logins of the managing account do that
			t.noteEnd(address, out.Mode > wire.TLSPinned, chain, cfg.RootCAs)
		}
		renews := server.Name == "" && t.pins(address) && out.Mode > wire.TLSPinned // excuseExpiry needs the last key
		if out.Mode != wire.TLSPinned && !renews {
			return nil
		}
		shown := follow.Shown{Address: address, Link: true, Signed: renews || signedByCA(f, server.CA, address, chain)}
		return t.checkKey(ctx, shown, chain)
	}
	return out, err
}

// signedByCA reports whether the link accepts a certificate because of the server's own CA.
func signedByCA(f *logins.Following, ca, address string, chain []*x509.Certificate) bool {
	mode := f.Source.TLS
	if mode == wire.TLSPinned && f.Source.PasswordCommand != "" {
		mode = wire.TLSVerifyIdentity // a pinned key gets the password in clear text: see wire.ClientConfig
	}
	return dialer.Signed(ca, mode, address, chain)
}

// asSource returns the settings of a link to the server at an address: see fleet.Host.Follow.
func (t *Verifier) asSource(address string, target dialer.Target, f *logins.Following) config.Source {
	if address == f.Source.Addr() {
		return f.Source
	}
	setting := f.Setting
	setting.CA = target.CA
	setting.Host, _, _ = net.SplitHostPort(address) // the default of source-tls depends on the host
	return t.sourceOf(setting)
}

// managing returns the Trust for the managing account.
func (t *Verifier) managing(address string, target dialer.Target, f *logins.Following) (dialer.Trust, error) {
	out, err := dialer.Stranger(address, target)
	if err != nil {
		return out, err
	}
	src, isSource := t.asSource(address, target, f), address == f.Source.Addr()
	files := wire.TLSFiles{CA: src.TLSFiles.CA}
	if isSource || target.Purpose == dialer.Reserved { // another server may refuse the link's own certificate
		files, out.GetPublicKey = src.TLSFiles, f.GetPublicKeyOf(address)
	}
	link, err := t.Load(files)
	if err != nil {
		return out, err
	}
	own := out.TLS
	out.TLS = link.Clone()
	if own != nil {
		out.TLS.RootCAs = own.RootCAs
	}
	if target.Purpose == dialer.Reserved && f.Source.TLS >= wire.TLSRequired {
		out.Mode = max(out.Mode, wire.TLSRequired)
	}
	host, _, _ := net.SplitHostPort(address) // a malformed address gets no connection
	out.Reconsider = func(chain []*x509.Certificate, err error) error { return t.excuseExpiry(address, chain, err) }
	check := func(ctx context.Context, chain []*x509.Certificate) error {
		err := src.TLS.Verify(chain, link.RootCAs, host)
		signed := err == nil && src.TLS > wire.TLSPinned || isSource && signedByCA(f, target.CA, address, chain)
		err = t.excuseExpiry(address, chain, err)
		if signed {
			err = nil
		}
		t.noteEnd(address, own != nil || err == nil && src.TLS > wire.TLSPinned, chain, out.TLS.RootCAs)
		t.unverified.Store(address, err)
		switch {
		case err != nil && isSource && src.TLS != wire.TLSPinned: // a MariaDB is added before it gets a key to pin
			return err
		case src.TLS < wire.TLSPinned:
			return nil
		}
		return t.checkKey(ctx, follow.Shown{Address: address, Signed: signed}, chain)
	}
	out.CheckKey = func(ctx context.Context, chain []*x509.Certificate) error {
		err := check(ctx, chain)
		if err == nil {
			t.chains.Store(address, chain)
		}
		return err
	}
	return out, nil
}

// Chain returns the certificates that a managed server has shown at its last login. It is empty without TLS.
func (t *Verifier) Chain(address string) (chain []*x509.Certificate, known bool) {
	last, _ := t.chains.Load(address)
	chain, known = last.([]*x509.Certificate)
	return chain, known
}

// authority returns the record whose CA may renew the pinned key at an address, or the zero value.
func (t *Verifier) authority(address string) follow.Authority {
	keys, _ := t.follow.Keys(address) // the logins report the error
	return t.follow.Authorities().Of(address, keys.Key)
}

// RefusalOfLink returns why a link would have refused a managed server at its last login, or nil.
func (t *Verifier) RefusalOfLink(address string) error {
	last, _ := t.unverified.Load(address)
	err, _ := last.(error)
	return err
}

// checkKey completes shown, and compares it with the keys that the cluster remembers.
func (t *Verifier) checkKey(ctx context.Context, shown follow.Shown, chain []*x509.Certificate) error {
	if len(chain) > 0 {
		shown.Key, shown.Temporary = wire.KeyFingerprint(chain[0]), isTemporary(chain[0])
		shown.Chain = chain
	}
	err := t.follow.CheckKey(ctx, shown)
	wrong, _ := errors.AsType[*follow.KeyError](err)
	t.wrongKeys.Store(shown.Address, wrong)
	return follow.Advise(err, t.NameAt(shown.Address))
}

// WrongKey reports whether the last login of this node at an address has refused the server's key. That result
// lapses when the cluster accepts that key, or remembers another one than it did then.
func (t *Verifier) WrongKey(address string) bool {
	last, _ := t.wrongKeys.Load(address)
	wrong, _ := last.(*follow.KeyError)
	if wrong == nil {
		return false
	}
	keys, _ := t.follow.Keys(address) // the logins report the error
	return keys.Key == wrong.Remembered && keys.Check(wrong.Shown) != nil
}

// isTemporary reports whether a MariaDB without ssl_cert has made a certificate at its start.
func isTemporary(cert *x509.Certificate) bool {
	return cert.Subject.String() == "CN=MariaDB Server" && wire.SelfSigned(cert)
}

// Keys returns the remembered keys that apply, by address.
func (t *Verifier) Keys() map[string]follow.Keys {
	f, out := t.link(""), map[string]follow.Keys{}
	add := func(address string) {
		if keys, err := t.follow.Keys(address); err == nil && keys != (follow.Keys{}) {
			out[address] = keys
		}
	}
	if f.Configured() && f.Source.TLS == wire.TLSPinned {
		add(f.Source.Addr())
	}
	servers, _ := t.servers() // the list of servers reports the error
	for _, s := range servers {
		at := s.Address()
		if at != f.Source.Addr() && t.asSource(at, dialer.Target{CA: s.CA}, f).TLS >= wire.TLSPinned {
			add(at)
		}
	}
	return out
}
