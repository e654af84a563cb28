package wire

import (
	"crypto/rand"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// maxPassword is the longest password in bytes (MAX_PLAINTEXT_LENGTH).
const maxPassword = 256

// Verifier is the stored form of a password. It can check the password, but is not enough to log in
// with. The text forms are those of MySQL's mysql.user, so accounts can be copied from a real
// server without their passwords:
//
//	$A$005$<20 bytes salt><43 characters>   caching_sha2_password
//	0x244124…                               the same in hex, as SHOW CREATE USER prints it on request
//	*<40 hex digits>                        mysql_native_password: SHA1(SHA1(pw))
//	$D$<64 hex digits>                      kingbus's own: SHA256(SHA256(pw))
//
// Prefer the first form: it is salted, and slow to guess. But it can only check the password
// itself. So after each start of a node, the first login of an account must send the password, over
// TLS or encrypted with RSA. Then the node remembers a digest in memory, as MySQL does. The $D$
// form is that digest, stored. With it, a client without TLS and RSA can log in at any node at any
// time, but passwords can be guessed as fast as SHA-256 is computed.
//
// The zero Verifier accepts no password. There are no accounts without a password.
type Verifier struct {
	salted string // the $A$ form
	digest *[sha256.Size]byte
	native *[sha1.Size]byte
	second *Verifier // see Or
}

// Or returns a verifier that also accepts the password of another one, which may be nil. Both must be for the
// same plugins. Strings omits the second password.
func (v Verifier) Or(second *Verifier) Verifier {
	v.second = second
	return v
}

// equal reports whether two verifiers have the same forms of the same passwords.
func (v *Verifier) equal(other *Verifier) bool {
	if v == nil || other == nil {
		return v == other
	}
	return slices.Equal(v.Strings(), other.Strings()) && v.second.equal(other.second)
}

// VerifierForms selects what NewVerifier stores in addition to the salted form.
type VerifierForms struct {
	Digest bool // $D$
	Native bool // *…: for clients from before 5.7.23, and others that support only mysql_native_password
}

// cryptRounds is the default of MySQL's caching_sha2_password_digest_rounds.
const cryptRounds = 5000

// NewVerifier returns a verifier for a password of 1 to 256 bytes without NUL.
func NewVerifier(password []byte, also VerifierForms) (Verifier, error) {
	if len(password) == 0 || len(password) > maxPassword || strings.IndexByte(string(password), 0) >= 0 {
		return Verifier{}, fmt.Errorf("wire: a password must have 1 to %d bytes, and no NUL", maxPassword)
	}
	var salt [nonceSize]byte
	_, _ = rand.Read(salt[:])
	for i := range salt {
		salt[i] = cryptAlphabet[salt[i]&0x3f]
	}
	v := Verifier{salted: saltedText(salt[:], cryptRounds, shaCrypt(password, salt[:], cryptRounds))}
	if also.Digest {
		d := passwordDigest(password)
		v.digest = &d
	}
	if also.Native {
		h := sha1.Sum(password)
		h = sha1.Sum(h[:])
		v.native = &h
	}
	return v, nil
}

func passwordDigest(password []byte) [sha256.Size]byte {
	h := sha256.Sum256(password)
	return sha256.Sum256(h[:])
}

// ParseVerifier parses one or more text forms of the same password. Each form may appear once.
func ParseVerifier(forms ...string) (Verifier, error) {
	var v Verifier
	for _, f := range forms {
		if err := v.parse(f); err != nil {
			return Verifier{}, err
		}
	}
	if len(forms) == 0 {
		return Verifier{}, errors.New("wire: password verifier: no text given")
	}
	return v, nil
}

func (v *Verifier) parse(f string) error {
	if text, ok := strings.CutPrefix(f, "0x"); ok {
		raw, err := hex.DecodeString(text)
		if err != nil {
			return fmt.Errorf("wire: password verifier: %w", err)
		}
		f = string(raw)
	}
	twice := false
	switch {
	case strings.HasPrefix(f, "$A$"):
		twice = v.salted != ""
		if _, _, _, ok := splitSalted(f); !ok {
			return errors.New("wire: password verifier: not a caching_sha2_password authentication string " +
				"($A$, three digits, $, 20 bytes of salt, 43 characters)")
		}
		v.salted = f
	case strings.HasPrefix(f, "$D$"):
		twice = v.digest != nil
		v.digest = new([sha256.Size]byte)
		if !unhex(v.digest[:], f[3:]) {
			return errors.New("wire: password verifier: $D$ must be followed by 64 hex digits")
		}
	case strings.HasPrefix(f, "*"):
		twice = v.native != nil
		v.native = new([sha1.Size]byte)
		if !unhex(v.native[:], f[1:]) {
			return errors.New("wire: password verifier: * must be followed by 40 hex digits")
		}
	default:
		return errors.New("wire: password verifier: unknown form; it begins with $A$, 0x24, $D$ or *")
	}
	if twice {
		return errors.New("wire: password verifier: two texts of the same form")
	}
	return nil
}

// unhex decodes hex digits into b. It returns false if they do not fill b exactly.
func unhex(b []byte, text string) bool {
	raw, err := hex.DecodeString(text)
	return err == nil && len(raw) == len(b) && copy(b, raw) == len(b)
}

// Strings returns the text forms, as ParseVerifier takes them. If the salt has bytes that are not
// printable, the salted form is in hex.
func (v Verifier) Strings() []string {
	var out []string
	if v.salted != "" {
		s := v.salted
		if strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r > '~' }) {
			s = "0x" + strings.ToUpper(hex.EncodeToString([]byte(s)))
		}
		out = append(out, s)
	}
	if v.digest != nil {
		out = append(out, "$D$"+hex.EncodeToString(v.digest[:]))
	}
	if v.native != nil {
		out = append(out, "*"+strings.ToUpper(hex.EncodeToString(v.native[:])))
	}
	return out
}

// String hides the secrets, so that they do not get into logs.
func (v Verifier) String() string { return "verifier(hidden)" }

// hasSHA2 and hasNative report whether the account can use the plugin.
func (v *Verifier) hasSHA2() bool   { return v.salted != "" || v.digest != nil }
func (v *Verifier) hasNative() bool { return v.native != nil }

// checkPassword checks a password in clear text. Even without a salted form, it takes as long as
// with one.
func (v *Verifier) checkPassword(password []byte) bool {
	salt, rounds, want, ok := splitSalted(v.salted)
	if !ok {
		salt, rounds, want = strings.Repeat(".", nonceSize), cryptRounds, strings.Repeat(".", shaCryptLen)
	}
	got := shaCrypt(password, []byte(salt), rounds)
	good := subtle.ConstantTimeCompare([]byte(got), []byte(want)) == 1 && ok
	if !ok && v.digest != nil {
		d := passwordDigest(password)
		good = subtle.ConstantTimeCompare(d[:], v.digest[:]) == 1
	}
	return good
}

func saltedText(salt []byte, rounds int, hash string) string {
	return fmt.Sprintf("$A$%03X$%s%s", rounds/1000, salt, hash)
}

// splitSalted splits the $A$ form. The rounds are three hex digits, in thousands (sha2_password.cc,
// deserialize).
func splitSalted(s string) (salt string, rounds int, hash string, ok bool) {
	const prefix = len("$A$005$")
	if len(s) != prefix+nonceSize+shaCryptLen || s[:3] != "$A$" || s[prefix-1] != '$' {
		return "", 0, "", false
	}
	n, err := strconv.ParseUint(s[3:6], 16, 12)
	if err != nil || n < 1 {
		return "", 0, "", false
	}
	return s[prefix : prefix+nonceSize], int(n) * 1000, s[prefix+nonceSize:], true
}

// digestCache remembers the digests of passwords that were proved by full authentication. The next
// login of the account is then fast and needs no encryption. The stored form of the password is
// part of the key, so after a change of the password, its old digest is not found.
type digestCache struct {
	mu struct {
		sync.Mutex
		m map[cacheKey][sha256.Size]byte
	}
}

type cacheKey struct{ user, salted string }

const maxCached = 4096 // maximum number of accounts

// get returns the digest of an account's password, and whether it is known.
func (c *digestCache) get(user string, v *Verifier) ([sha256.Size]byte, bool) {
	if v.digest != nil {
		return *v.digest, true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	d, ok := c.mu.m[cacheKey{user, v.salted}]
	return d, ok
}

func (c *digestCache) put(user string, v *Verifier, password []byte) {
	if v.salted == "" {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.m == nil {
		c.mu.m = make(map[cacheKey][sha256.Size]byte)
	}
	if len(c.mu.m) >= maxCached {
		for k := range c.mu.m { // remove any entry: its account needs one more full authentication
			delete(c.mu.m, k)
			break
		}
	}
	c.mu.m[cacheKey{user, v.salted}] = passwordDigest(password)
}
