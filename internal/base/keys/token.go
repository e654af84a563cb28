package keys

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"kingbus/internal/base/machine"
	"kingbus/internal/base/textfile"
)

// TokenFile is the name of the file with the token for the HTTP API. It is in the same folder as
// the keys.
const TokenFile = "admin-token"

// ReadTokenFile is the name of the file with the read-only token for the HTTP API.
const ReadTokenFile = "admin-read-token"

// LocalTokenFile is the name of the file with the token that works only on its node's machine, also while the
// shared tokens are turned off. It is always in the data directory.
const LocalTokenFile = "local-token"

// MySQLPasswordFile is the name of the file with the password of kingbus's account at the MySQL servers.
// It is beside the token.
const MySQLPasswordFile = "mysql.pw"

// minToken is the minimum length of a token, in characters.
const minToken = 16

// EnsureToken returns the token in dir. If there is none, it generates one.
func EnsureToken(dir, name string) (string, error) {
	path := filepath.Join(dir, name)
	token, err := ReadToken(path)
	if !errors.Is(err, fs.ErrNotExist) {
		return token, err
	}
	var b [32]byte
	_, _ = rand.Read(b[:]) // never fails
	token = hex.EncodeToString(b[:])
	if err := (machine.File{Path: path, Text: token + "\n", Mode: 0o600}).Write(); err != nil {
		return "", fmt.Errorf("make a token for the HTTP API: %w", err)
	}
	return token, nil
}

// Token is a token that follows its file. It is safe for concurrent use.
type Token struct {
	path string
	told func(error)

	mu   sync.Mutex
	now  string
	seen fs.FileInfo // state of the file when it was last read; nil if the file was missing
}

// OpenToken reads a token from a file. After each later change of the file, it calls told with nil,
// or with the reason why the new token cannot be used. In that case, the old token stays valid.
func OpenToken(path string, told func(error)) (*Token, error) {
	t := &Token{path: path, told: told}
	t.seen, _ = os.Stat(path) // taken before reading, so a change during the read is noticed
	var err error
	t.now, err = ReadToken(path)
	return t, err
}

// Value returns the current token.
func (t *Token) Value() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	st, err := os.Stat(t.path)
	if err != nil {
		st = nil
	}
	same := (st == nil) == (t.seen == nil)
	if st != nil && t.seen != nil {
		same = os.SameFile(st, t.seen) && st.Size() == t.seen.Size() && st.ModTime().Equal(t.seen.ModTime())
	}
	if same {
		return t.now
	}
	t.seen = st
	token, err := ReadToken(t.path)
	if err == nil {
		t.now = token
	}
	t.told(err)
	return t.now
}

// ReadToken reads a token from a file with one line. If the file is missing, the error is
// fs.ErrNotExist.
func ReadToken(path string) (string, error) {
	text, err := textfile.ReadTrimmed(path)
	if err != nil {
		return "", fmt.Errorf("token for the HTTP API: %w", err)
	}
	token := strings.TrimSpace(text)
	if len(token) < minToken || len(token) > 1024 ||
		strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return "", fmt.Errorf(
			"token for the HTTP API: %s must contain one line of at least %d characters (letters, digits, signs)",
			path,
			minToken,
		)
	}
	return token, nil
}
