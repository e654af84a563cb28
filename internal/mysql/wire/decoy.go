package wire

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha1"
	"crypto/sha256"
	"strings"
)

// Decoys invents verifiers for user names that do not exist, so that clients cannot tell them from
// existing names. A client sees which plugins an account can use, and how long its password takes
// to check. So a decoy copies both from a real account. The choice depends only on the user name
// and on secrets of the accounts, so all nodes of a cluster choose the same account, also after a
// restart.
//
// MySQL does the same (decoy_user in sql_authentication.cc), but each server chooses at random.
//
// The zero Decoys makes up accounts for caching_sha2_password.
type Decoys struct{ kinds map[decoyKind][]byte } // a secret for each kind of verifier

// decoyKind is the part of a verifier that a client can observe.
type decoyKind struct {
	sha2, native bool
	rounds       int
	dual         bool // it has two passwords
}

// NewDecoys returns decoys that look like these verifiers.
func NewDecoys(verifiers []Verifier) Decoys {
	kinds := map[decoyKind][]byte{}
	for i := range verifiers {
		v := &verifiers[i]
		_, rounds, _, ok := splitSalted(v.salted)
		if !ok {
			rounds = cryptRounds
		}
		kind := decoyKind{v.hasSHA2(), v.hasNative(), rounds, v.second != nil}
		// Keep the smallest secret. It usually stays the same when accounts are created or dropped.
		if secret := v.secret(); kinds[kind] == nil || bytes.Compare(secret, kinds[kind]) < 0 {
			kinds[kind] = secret
		}
	}
	return Decoys{kinds}
}

// secret returns a value that cannot be computed without the verifier. It prefers the forms without
// a salt, because they are equal if several nodes have the same password in their settings.
func (v *Verifier) secret() []byte {
	text := []byte(v.salted)
	switch {
	case v.digest != nil:
		text = v.digest[:]
	case v.native != nil:
		text = v.native[:]
	}
	sum := sha256.Sum256(append([]byte("kingbus decoy "), text...))
	return sum[:]
}

// Verifier returns the verifier for a user name. No password matches it.
func (d Decoys) Verifier(user string) Verifier {
	kind, best := decoyKind{sha2: true, rounds: cryptRounds}, []byte(nil)
	for k, secret := range d.kinds {
		mac := hmac.New(sha256.New, secret)
		mac.Write([]byte(user))
		if sum := mac.Sum(nil); best == nil || bytes.Compare(sum, best) > 0 {
			kind, best = k, sum
		}
	}
	var v Verifier
	if kind.native {
		v.native = new([sha1.Size]byte) // no known password has this hash
	}
	if kind.sha2 {
		v.salted = saltedText([]byte(strings.Repeat(".", nonceSize)), kind.rounds, strings.Repeat(".", shaCryptLen))
	}
	if kind.dual {
		return v.Or(new(v))
	}
	return v
}
