// Package token keeps the named tokens of the HTTP API in the settings of the cluster, and whether the shared
// tokens are valid. A token has 256 random bits, so the settings have only its SHA-256, without a salt.
//
// A node decides by its own copy of the settings. So tokens work without a majority, and a node that is cut
// off does not learn of a revocation.
package token

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/base/input"
	"kingbus/internal/raftlog/meta"
)

const (
	// prefix begins each named token, so that people and scanners recognize one.
	prefix      = "kingbus_api_"
	secretBytes = 32
	maxTokens   = 1000
)

// The refusals of a Store.
var (
	ErrName = errors.New("the name of a token has 1 to 48 lower-case letters, digits and the signs . _ @ -, " +
		"and begins with a letter or a digit")
	ErrExists  = errors.New("there is a token with this name already")
	ErrUnknown = errors.New("there is no token with this name")
	ErrTooMany = fmt.Errorf("the cluster has %d tokens already", maxTokens)
	ErrSharing = errors.New("the shared tokens can be on, read-only or off")
)

var validName = input.Pattern(`^[a-z0-9][a-z0-9._@-]{0,47}$`)

// CheckName returns ErrName for a name that no token can have.
func CheckName(name string) error {
	if !validName().MatchString(name) {
		return ErrName
	}
	return nil
}

// NamedToken describes a token without its secret.
type NamedToken struct {
	Name string `json:"name"`
	// ReadOnly allows only the status, metrics and lists. Otherwise, the token allows everything.
	ReadOnly bool      `json:"read_only"`
	Created  time.Time `json:"created"`
	// CreatedBy is the token or certificate that has created it, with the client's address.
	CreatedBy string `json:"created_by"`
	// Expires is missing for a token that is valid until it is revoked.
	Expires time.Time `json:"expires,omitzero"`
}

// Expired reports whether the time of the token is over.
func (t NamedToken) Expired(now time.Time) bool { return !t.Expires.IsZero() && !now.Before(t.Expires) }

// record is a token in the settings.
type record struct {
	NamedToken
	Hash string `json:"hash"`
}

// Sharing says which of the two shared tokens are valid.
type Sharing string

// The values of Sharing.
const (
	SharingOn       Sharing = "on"
	SharingReadOnly Sharing = "read-only"
	SharingOff      Sharing = "off"
)

// Check returns ErrSharing for an unknown value.
func (s Sharing) Check() error {
	if s != SharingOn && s != SharingReadOnly && s != SharingOff {
		return ErrSharing
	}
	return nil
}

// IsNamed reports whether a secret has the form of a named token.
func IsNamed(secret string) bool {
	return strings.HasPrefix(secret, prefix) && len(secret) == len(prefix)+2*secretBytes
}

// Hash is the SHA-256 of a secret.
type Hash [sha256.Size]byte

// HashOf returns the hash of a secret.
func HashOf(secret string) Hash { return sha256.Sum256([]byte(secret)) }

func (h Hash) text() string { return hex.EncodeToString(h[:]) }

// Table has the tokens of one revision of the settings.
type Table struct {
	Sharing Sharing
	byHash  map[string]NamedToken
}

// tableOf reads the settings. What it cannot read gives no access.
func tableOf(settings meta.Settings) Table {
	t := Table{SharingOn, map[string]NamedToken{}}
	if value := settings.Values[formats.SharedTokensKey]; value != nil &&
		(meta.Decode(value, &t.Sharing) != nil || t.Sharing.Check() != nil) {
		t.Sharing = SharingOff
	}
	for key, value := range settings.Values {
		var r record
		if strings.HasPrefix(key, formats.TokenPrefix) && meta.Decode(value, &r) == nil {
			t.byHash[r.Hash] = r.NamedToken
		}
	}
	return t
}

// Find returns the token with a hash. It may have expired.
func (t Table) Find(h Hash) (NamedToken, bool) {
	found, ok := t.byHash[h.text()]
	return found, ok
}

// List returns the tokens by name. It is never nil.
func (t Table) List() []NamedToken {
	list := []NamedToken{}
	for _, named := range t.byHash {
		list = append(list, named)
	}
	slices.SortFunc(list, func(a, b NamedToken) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// Store reads and changes the tokens. It is safe for concurrent use. Changes can also fail with the errors of
// meta.Decide.
type Store struct {
	settings meta.Keeper
	view     *meta.View[Table]
}

// NewStore returns a Store.
func NewStore(settings meta.Keeper) *Store { return &Store{settings, meta.NewView(settings, tableOf)} }

// Table returns the tokens that this node knows.
func (s *Store) Table() Table { return s.view.Now() }

// Create stores a token, and returns its secret. It replaces an expired token with the same name.
func (s *Store) Create(ctx context.Context, t NamedToken) (secret string, err error) {
	if err := CheckName(t.Name); err != nil {
		return "", err
	}
	var random [secretBytes]byte
	_, _ = rand.Read(random[:]) // never fails
	secret = prefix + hex.EncodeToString(random[:])
	key, hash := formats.TokenPrefix+t.Name, HashOf(secret).text()
	return secret, meta.Decide(ctx, s.settings, func(have meta.Settings) (map[string]json.RawMessage, error) {
		var old record
		switch value := have.Values[key]; {
		case value == nil && len(tableOf(have).byHash) >= maxTokens:
			return nil, ErrTooMany
		case value != nil && (meta.Decode(value, &old) != nil || !old.Expired(t.Created)):
			return nil, ErrExists
		}
		return map[string]json.RawMessage{key: meta.Encode(record{t, hash})}, nil
	})
}

// Revoke removes a token.
func (s *Store) Revoke(ctx context.Context, name string) error {
	if CheckName(name) != nil {
		return ErrUnknown
	}
	return meta.Decide(ctx, s.settings, func(have meta.Settings) (map[string]json.RawMessage, error) {
		if have.Values[formats.TokenPrefix+name] == nil {
			return nil, ErrUnknown
		}
		return map[string]json.RawMessage{formats.TokenPrefix + name: nil}, nil
	})
}

// Share sets which shared tokens are valid. check may refuse the change.
func (s *Store) Share(ctx context.Context, sharing Sharing, check func(Table) error) error {
	if err := sharing.Check(); err != nil {
		return err
	}
	return meta.Decide(ctx, s.settings, func(have meta.Settings) (map[string]json.RawMessage, error) {
		t := tableOf(have)
		if t.Sharing == sharing {
			return nil, nil
		}
		return map[string]json.RawMessage{formats.SharedTokensKey: meta.Encode(sharing)}, check(t)
	})
}

// Off reports whether no shared token is valid.
func Off(now meta.Settings) bool {
	var sharing Sharing
	return json.Unmarshal(now.Values[formats.SharedTokensKey], &sharing) == nil && sharing == SharingOff
}
