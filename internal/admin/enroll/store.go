package enroll

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/raftlog/meta"
)

// keyPrefix begins the key of a token in the settings of the cluster. The token's hash follows.
const keyPrefix = "token/"

// Limits of tokens.
const (
	DefaultLifetime = time.Hour
	MaxLifetime     = 7 * 24 * time.Hour
	// remembered is how long the record of a token stays after its end, for a precise error.
	remembered = 24 * time.Hour
	maxTokens  = 1000
)

// record is what the cluster knows about a token.
type record struct {
	Expires time.Time `json:"expires"`
	// Node and Claim are set once the token is used. Claim is the hash of Request.Claim.
	Node  string `json:"node,omitempty"`
	Claim string `json:"claim,omitempty"`
}

// The refusals of a Store.
var (
	ErrUnknown = errors.New("this cluster does not know the token; it was revoked, or has expired long ago")
	ErrExpired = errors.New("the token has expired")
	ErrUsed    = errors.New("the token was used already")
	ErrTooMany = errors.New("the cluster has too many tokens")
)

// Request is what a machine sends to join.
type Request struct {
	// Token is from `kingbus node token`.
	Token string `json:"token"`
	// Name is the name of the new node.
	Name string `json:"name"`
	// Claim is a random text of at least 16 characters that only this machine knows. With the same name
	// and claim, the request can be repeated until the token expires.
	Claim string `json:"claim"`
}

// MinClaim is the least length of Request.Claim.
const MinClaim = 16

// Store keeps the tokens in the settings of the cluster, so that every node accepts each token, and
// only once. It is safe for concurrent use.
type Store struct{ settings meta.Keeper }

// NewStore returns a Store.
func NewStore(settings meta.Keeper) *Store { return &Store{settings} }

// Create returns a new token for the cluster with a CA, and its end. It removes the records of old
// tokens. The errors are ErrTooMany, and those of meta.Decide.
func (s *Store) Create(ctx context.Context, ca *x509.Certificate, lifetime time.Duration) (Token, time.Time, error) {
	t, now := newToken(ca), time.Now()
	expires := now.Add(lifetime).UTC().Truncate(time.Second)
	err := meta.Decide(ctx, s.settings, func(have meta.Settings) (map[string]json.RawMessage, error) {
		values, kept := map[string]json.RawMessage{keyPrefix + t.hash(): meta.Encode(record{Expires: expires})}, 0
		for key, value := range have.Values {
			var r record
			switch {
			case !strings.HasPrefix(key, keyPrefix):
			case json.Unmarshal(value, &r) == nil && now.Sub(r.Expires) > remembered:
				values[key] = nil
			default:
				kept++
			}
		}
		if kept >= maxTokens {
			return nil, ErrTooMany
		}
		return values, nil
	})
	return t, expires, err
}

// Redeem uses a token up. If the token is valid, it first calls admit, whose error leaves the token as
// it is. The other errors are those of ParseToken and meta.Decide, ErrUnknown, ErrExpired and ErrUsed.
func (s *Store) Redeem(ctx context.Context, q Request, admit func() error) error {
	t, err := ParseToken(q.Token)
	if err != nil {
		return err
	}
	key, claim := keyPrefix+t.hash(), hashOf([]byte(q.Claim))
	return meta.Decide(ctx, s.settings, func(have meta.Settings) (map[string]json.RawMessage, error) {
		value, known := have.Values[key]
		if !known {
			return nil, ErrUnknown
		}
		var r record
		if err := meta.Decode(value, &r); err != nil {
			return nil, fmt.Errorf("the token in the settings of the cluster: %w", err)
		}
		used := r.Node != ""
		switch {
		case used && (r.Node != q.Name || r.Claim != claim):
			return nil, fmt.Errorf("%w, for the node %s", ErrUsed, r.Node)
		case !time.Now().Before(r.Expires):
			return nil, fmt.Errorf("%w, at %s", ErrExpired, r.Expires.Format(time.RFC3339))
		}
		if err := admit(); err != nil || used {
			return nil, err
		}
		return map[string]json.RawMessage{key: meta.Encode(record{r.Expires, q.Name, claim})}, nil
	})
}

// Joining returns the node that has redeemed a token with a claim, or "". A node may need hours to copy the log,
// so its claim counts for a day after the token's end.
func (s *Store) Joining(claim string) (node string) {
	hash := hashOf([]byte(claim))
	for key, value := range s.settings.Settings().Values {
		var r record
		if idOf(key) != "" && meta.Decode(value, &r) == nil && r.Claim == hash && time.Since(r.Expires) < remembered {
			return r.Node
		}
	}
	return ""
}

// Listed describes a token without its secret.
type Listed struct {
	ID string `json:"id"`
	// State is "valid", "used" or "expired".
	State   string    `json:"state"`
	Expires time.Time `json:"expires"`
	// Node is the node that has used the token.
	Node string `json:"node,omitempty"`
}

// idOf returns the ID of the token with a key, or "" for another setting.
func idOf(key string) string {
	if hash, is := strings.CutPrefix(key, keyPrefix); is && len(hash) >= idLength {
		return hash[:idLength]
	}
	return ""
}

// List returns the tokens, in the order of their ends. It is never nil without an error.
func (s *Store) List() ([]Listed, error) {
	list := []Listed{}
	for key, value := range s.settings.Settings().Values {
		if idOf(key) == "" {
			continue
		}
		var r record
		if err := meta.Decode(value, &r); err != nil {
			return nil, fmt.Errorf("the token %s in the settings of the cluster: %w", idOf(key), err)
		}
		l := Listed{ID: idOf(key), State: "valid", Expires: r.Expires, Node: r.Node}
		if r.Node != "" {
			l.State = "used"
		} else if !time.Now().Before(r.Expires) {
			l.State = "expired"
		}
		list = append(list, l)
	}
	slices.SortFunc(list, func(a, b Listed) int {
		return cmp.Or(a.Expires.Compare(b.Expires), cmp.Compare(a.ID, b.ID))
	})
	return list, nil
}

// Revoke removes the record of a token, so that nodes of all releases refuse it. The errors are ErrUnknown,
// and those of meta.Decide.
func (s *Store) Revoke(ctx context.Context, id string) error {
	return meta.Decide(ctx, s.settings, func(have meta.Settings) (map[string]json.RawMessage, error) {
		for key := range have.Values {
			if id != "" && idOf(key) == id {
				return map[string]json.RawMessage{key: nil}, nil
			}
		}
		return nil, ErrUnknown
	})
}

// Refused reports whether an error of Redeem means that the token is not valid.
func Refused(err error) bool {
	return slices.ContainsFunc([]error{ErrNoToken, ErrMistyped, ErrNewer, ErrUnknown, ErrExpired, ErrUsed},
		func(kind error) bool { return errors.Is(err, kind) })
}
