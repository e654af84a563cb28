package follow

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"

	"kingbus/internal/meta"
)

// PinnedKey is the key under which the cluster's settings store the fingerprint of the source's
// public key. The fingerprint is a separate setting, so that older nodes continue to work when it
// changes.
const PinnedKey = "source-public-key"

// KeyError means that the source's certificate has another public key than the one that the cluster
// remembers: see wire.TLSPinned.
type KeyError struct{ Remembered, Shown string } // fingerprints

func (e *KeyError) Error() string {
	return fmt.Sprintf("its certificate has the public key %s, but the cluster remembers %s", e.Shown, e.Remembered)
}

func pinned(now meta.Settings) (fingerprint string, err error) {
	if value := now.Values[PinnedKey]; len(value) > 0 {
		if err = json.Unmarshal(value, &fingerprint); err != nil {
			err = fmt.Errorf("the public key of the source in the settings of the cluster: %w", err)
		}
	}
	return fingerprint, err
}

// CheckKey compares the public key in the source's certificate with the remembered key. If there is
// none, the cluster remembers this key. CheckKey returns after this node has applied the change, so
// no two nodes trust different sources. For a different key, it returns a *KeyError.
func (s *Store) CheckKey(ctx context.Context, fingerprint string) error {
	return meta.Decide(ctx, s.settings, func(now meta.Settings) (map[string]json.RawMessage, error) {
		switch known, err := pinned(now); {
		case err != nil:
			return nil, err
		case known == "":
			return pin(fingerprint), nil
		case known != fingerprint:
			return nil, &KeyError{Remembered: known, Shown: fingerprint}
		}
		return nil, nil
	})
}

// acceptKey makes the cluster remember another key, or none.
func (s *Store) acceptKey(ctx context.Context, fingerprint string) error {
	return meta.Decide(ctx, s.settings, func(now meta.Settings) (map[string]json.RawMessage, error) {
		if known, err := pinned(now); err == nil && known == fingerprint {
			return nil, nil
		}
		return pin(fingerprint), nil
	})
}

func pin(fingerprint string) map[string]json.RawMessage {
	if fingerprint == "" {
		return map[string]json.RawMessage{PinnedKey: nil}
	}
	return map[string]json.RawMessage{PinnedKey: meta.Encode(fingerprint)}
}

var fingerprints = regexp.MustCompile(`^(sha256:[0-9a-f]{64})?$`)

func checkKey(fingerprint string) error {
	if !fingerprints.MatchString(fingerprint) {
		return &ValueError{errors.New(
			"the key must be sha256: and 64 hexadecimal digits; copy it from the error message",
		)}
	}
	return nil
}
