package follow

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"time"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
)

// PinnedKey is the key under which the cluster's settings store the fingerprint of the source's
// public key. It is a separate setting, because that is how stored data has it, and how 0.10.0 writes it.
const PinnedKey = "source-public-key"

// KeysPrefix begins the key of the setting with the Keys of an address.
const KeysPrefix = "server-key/"

// Keys are the fingerprints of the public keys that a server may show.
type Keys struct {
	// Key is stored only for a managed server. For the source, PinnedKey overrides it.
	Key string `json:"present,omitempty"`
	// Next replaces Key when the server first shows it.
	Next string `json:"next,omitempty"`
}

// Check returns a *KeyError unless a server with this key may get a password. "" is a server without TLS.
func (k Keys) Check(shown string) error {
	if k.Key == "" || shown == k.Key || shown != "" && shown == k.Next {
		return nil
	}
	return &KeyError{Remembered: k.Key, Shown: shown}
}

// KeyError means that a server's certificate has another public key than the one that the cluster
// remembers: see wire.TLSPinned.
type KeyError struct{ Remembered, Shown string } // fingerprints; Shown is "" without TLS

func (e *KeyError) Error() string {
	if e.Shown == "" {
		return "it offers no TLS, but the cluster remembers its public key " + e.Remembered
	}
	return fmt.Sprintf("its certificate has the public key %s, but the cluster remembers %s", e.Shown, e.Remembered)
}

// Command returns the command that accepts the new key. server is the name of a managed server, or "" for
// the source.
func (e *KeyError) Command(server string) string {
	if server == "" {
		return "kingbus source change --accept-key " + cmp.Or(e.Shown, "''")
	}
	return "kingbus server change " + input.Shell(server) + " --accept-key " + cmp.Or(e.Shown, "''")
}

// LostOptions is the first advice for a server that no longer offers TLS. It may also have lost read_only.
const LostOptions = "may no longer read its option files: `kingbus server install --dry-run` on its machine shows that"

// Advise adds the next step to a *KeyError. server is that of KeyError.Command.
func Advise(err error, server string) error {
	if key := (*KeyError)(nil); errors.As(err, &key) {
		first := ""
		if key.Shown == "" {
			first = " It " + LostOptions + "."
		}
		return fmt.Errorf("%w, so kingbus did not send the password.%s If the change was on purpose, run `%s`",
			err, first, key.Command(server))
	}
	return err
}

// Cluster is what a Store needs to know about the servers.
type Cluster interface {
	// Address returns host:port of the source with a setting, or "".
	Address(s Setting) string
	// Manages reports whether a managed server has this address.
	Manages(address string) bool
	// SharePassword is called after an operator has given the source another password.
	SharePassword(ctx context.Context) error
}

// alone is the Cluster without managed servers, and without a source in the settings of the node.
type alone struct{}

func (alone) Address(s Setting) string            { return s.Host }
func (alone) Manages(string) bool                 { return false }
func (alone) SharePassword(context.Context) error { return nil }

// pins is what the settings say about the keys at one address.
type pins struct {
	address         string
	source, managed bool
	stored          Keys
	ofSource        string // the value of PinnedKey, if source is set
}

// pinsAt reads the pins of an address. "" is the source.
func (s *Store) pinsAt(now meta.Settings, address string) (pins, error) {
	var setting Setting // a field of a later release must not keep this node from logging in
	read := func(key string, to any) error {
		if value := now.Values[key]; len(value) > 0 && json.Unmarshal(value, to) != nil {
			return fmt.Errorf("cannot read %s in the settings of the cluster", key)
		}
		return nil
	}
	err := read(Key, &setting)
	source := s.cluster.Address(setting)
	address = cmp.Or(address, source)
	p := pins{address: address, source: address == source, managed: s.cluster.Manages(address)}
	if p.source {
		err = errors.Join(err, read(PinnedKey, &p.ofSource))
	}
	err = errors.Join(err, read(KeysPrefix+address, &p.stored))
	if !p.managed { // an older node has removed the server
		p.stored.Key = ""
	}
	return p, err
}

func (p pins) keys() Keys { return Keys{Key: cmp.Or(p.ofSource, p.stored.Key), Next: p.stored.Next} }

// change returns the values that turn p into next.
func (p pins) change(next pins) map[string]json.RawMessage {
	values := map[string]json.RawMessage{}
	if p.source && next.ofSource != p.ofSource {
		values[PinnedKey] = encodeUnlessZero(next.ofSource)
	}
	if !p.managed {
		next.stored.Key = ""
	}
	if next.stored != p.stored {
		values[KeysPrefix+p.address] = encodeUnlessZero(next.stored)
	}
	return values
}

func encodeUnlessZero[T comparable](value T) json.RawMessage {
	var zero T
	if value == zero {
		return nil
	}
	return meta.Encode(value)
}

// Keys returns the keys that the server at an address may show.
func (s *Store) Keys(address string) (Keys, error) {
	p, err := s.pinsAt(s.settings.Settings(), address)
	return p.keys(), err
}

// Shown is the key that a server has shown at a login.
type Shown struct {
	Address string
	// Key is the fingerprint, or "" without TLS.
	Key string
	// Signed means that a CA vouches for the key. It then replaces the remembered one.
	Signed bool
	// Temporary means that the server has another key after each start. Only a Link remembers such a key,
	// and only while the server is the source.
	Temporary bool
	// Link means that the login has the settings of the link to the source.
	Link bool
	// Chain has the server's certificates. If an Authority of the remembered key verifies them, they count as Signed.
	Chain []*x509.Certificate
}

// after returns the pins after a login, or why the server gets no password.
func (p pins) after(shown Shown) (pins, error) {
	if !shown.Signed {
		if !p.source && !p.managed { // a pending login can outlast a change of the source
			return p, fmt.Errorf("%s is neither the source nor a managed server", p.address)
		}
		if err := p.keys().Check(shown.Key); err != nil {
			return p, err
		}
	}
	if p.ofSource != "" || shown.Link && !p.managed || !shown.Signed && (shown.Link || !shown.Temporary) {
		p.ofSource = shown.Key
	}
	p.stored.Key = shown.Key
	if shown.Temporary {
		p.stored.Key = ""
	}
	if p.stored.Next == shown.Key {
		p.stored.Next = ""
	}
	return p, nil
}

// upkeepTime limits how long a login waits to record a key that is trusted already.
const upkeepTime = 500 * time.Millisecond

// CheckKey compares a server's key with the remembered ones. If there is none, the cluster remembers this
// key. CheckKey then returns after this node has applied the change, so no two nodes trust different
// servers. For a different key, it returns a *KeyError. A trusted key needs no majority of the nodes.
func (s *Store) CheckKey(ctx context.Context, shown Shown) error {
	trusted := false
	decide := func(now meta.Settings) (map[string]json.RawMessage, error) {
		p, err := s.pinsAt(now, shown.Address)
		shown, by := shown, Authority{}
		if pinned := p.keys().Key; shown.Key != pinned {
			by = authoritiesIn(now).Of(p.address, pinned)
		}
		renewed := by.Verifies(p.address, shown.Chain)
		shown.Signed = shown.Signed || renewed
		next, refused := p.after(shown)
		err = cmp.Or(err, refused)
		trusted = err == nil && (shown.Signed || p.keys().Key != "")
		values := p.change(next)
		if renewed { // the CA stays with the pin
			values[AuthoritiesKey] = withAuthority(now, Authority{shown.Key, wire.Names(shown.Chain[0]), by.CA})
		}
		return values, err
	}
	if values, err := decide(s.settings.Settings()); err != nil || len(values) == 0 {
		return err
	}
	if trusted {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, upkeepTime)
		defer cancel()
	}
	err := meta.Decide(meta.Automatic(ctx), s.settings, decide)
	if !trusted {
		return err
	}
	return nil // after an error, the next login records the key
}

// Accept is an operator's change of the Keys of a server. Fields that are nil stay as they are.
type Accept struct{ Key, Next *string }

// Check returns a *ValueError for a malformed fingerprint.
func (a Accept) Check() error {
	for _, key := range []*string{a.Key, a.Next} {
		if key != nil && !fingerprints.MatchString(*key) {
			return &ValueError{errors.New(
				"the key must be sha256: and 64 hexadecimal digits; copy it from the error message",
			)}
		}
	}
	return nil
}

// Accept changes the keys of the server at an address. "" is the source.
func (s *Store) Accept(ctx context.Context, address string, a Accept) error {
	if err := a.Check(); err != nil || a == (Accept{}) {
		return err
	}
	return meta.Decide(ctx, s.settings, func(now meta.Settings) (map[string]json.RawMessage, error) {
		p, _ := s.pinsAt(now, address) // the change replaces what cannot be read
		next := p
		if a.Key != nil {
			next.ofSource, next.stored.Key = *a.Key, *a.Key
		}
		if a.Next != nil {
			if p.address == "" {
				return nil, ErrNoSource
			}
			next.stored.Next = *a.Next
		}
		return p.change(next), nil
	})
}

var fingerprints = regexp.MustCompile(`^(sha256:[0-9a-f]{64})?$`)
