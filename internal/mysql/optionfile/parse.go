package optionfile

import (
	"crypto/aes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"kingbus/internal/base/textfile"
)

const (
	maxSize  = 1 << 20
	maxDepth = 10 // of !include, as in the clients
)

// clientGroups are the groups that mysql or mariadb read.
var clientGroups = []string{"client", "mysql", "client-server", "client-mariadb", "mariadb-client"}

type reader struct {
	Client
	loginPath    string
	hasLoginPath bool
	depth        int
	server       *Server // nil for a client
}

func (r *reader) file(path string) error {
	if text, planned := r.server.planned()[path]; planned {
		return r.parse(path, text)
	}
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Mode()&0o002 != 0 {
		if r.server != nil {
			r.server.Ignored = append(r.server.Ignored, path)
			return nil
		}
		return fmt.Errorf("all users may write %s: run `chmod o-w` on it", path)
	}
	text, err := textfile.Read(path, maxSize)
	if err != nil {
		return err
	}
	return r.parse(path, text)
}

// parse follows search_default_file_with_ext in MySQL's mysys/my_default.cc.
func (r *reader) parse(path, text string) (err error) {
	var password *Password
	group, passwordAt := "", 0
	for i, line := range strings.Split(textfile.Trim(text), "\n") {
		switch {
		case line == "" || line[0] == '#' || line[0] == ';':
		case line[0] == '!', strings.HasPrefix(line, "?includedir"): // with ?, MariaDB skips unreadable files
			err = r.include(line[1:])
		case line[0] == '[':
			name, _, closed := strings.Cut(line[1:], "]")
			if !closed {
				return fmt.Errorf("line %d of %s lacks the ] of its group", i+1, path)
			}
			group = strings.ToLower(strings.TrimSpace(name))
			r.hasLoginPath = r.hasLoginPath || group == r.loginPath
		case r.server != nil && group != "":
			r.server.add(group, line, path, i+1)
		case r.server != nil:
			return fmt.Errorf("line %d of %s is in no group: add [mysqld] before it", i+1, path)
		case group == "":
			return fmt.Errorf("line %d of %s is in no group: add [client] before it", i+1, path)
		case group == r.loginPath || slices.Contains(clientGroups, group):
			if name, value := option(line); name == "password" || name == "skip-password" {
				password, passwordAt = &Password{File: path, Text: value}, len(r.Passwords)
			} else {
				r.Options[name] = value
			}
		}
		if err != nil {
			return err
		}
	}
	if password != nil {
		password.Options = maps.Clone(r.Options)
		r.Passwords = slices.Insert(r.Passwords, passwordAt, *password) // before those of later includes
	}
	return nil
}

// include follows !include and !includedir. Like the clients, it ignores missing files.
func (r *reader) include(directive string) error {
	var paths []string
	if dir, is := strings.CutPrefix(strings.TrimSpace(directive), "includedir"); is {
		dir = strings.TrimSpace(dir)
		entries, err := os.ReadDir(dir)
		if err != nil && !absent(err) {
			return err
		}
		for _, e := range entries {
			if filepath.Ext(e.Name()) == ".cnf" && !e.IsDir() {
				paths = append(paths, filepath.Join(dir, e.Name()))
			}
		}
		if r.server != nil {
			paths = r.server.includeDir(filepath.Clean(dir), paths)
		}
	} else if path, is := strings.CutPrefix(strings.TrimSpace(directive), "include"); is {
		paths = []string{strings.TrimSpace(path)}
	}
	r.depth++
	defer func() { r.depth-- }()
	for _, path := range paths {
		if r.depth > maxDepth {
			return fmt.Errorf("%s is included at a depth of more than %d", path, maxDepth)
		}
		if err := r.file(path); err != nil && !absent(err) {
			return err
		}
	}
	return nil
}

var escapes = strings.NewReplacer(`\n`, "\n", `\t`, "\t", `\r`, "\r", `\b`, "\b", `\s`, " ", `\"`, `"`, `\'`, `'`,
	`\\`, `\`)

// option parses a line that sets an option.
func option(line string) (name, value string) {
	l := parseLine(line)
	name = strings.ReplaceAll(strings.ToLower(l.Name), "_", "-")
	return plainSwitch(strings.TrimPrefix(name, "loose-"), l.Value)
}

func parseLine(line string) Line {
	name, value, hasValue := strings.Cut(withoutComment(line), "=")
	value = strings.TrimSpace(value)
	if last := len(value) - 1; last > 0 && (value[0] == '"' || value[0] == '\'') && value[last] == value[0] {
		value = value[1:last]
	}
	return Line{Name: strings.TrimSpace(name), Value: escapes.Replace(value), HasValue: hasValue}
}

// plainSwitch turns a prefix of ssl-verify-server-cert into its value. That is the only switch that kingbus uses.
func plainSwitch(name, value string) (plainName, plainValue string) {
	prefix, rest, _ := strings.Cut(name, "-")
	switch {
	case rest != "ssl-verify-server-cert" || !slices.Contains([]string{"skip", "disable", "enable"}, prefix):
		return name, value
	case (prefix == "enable") == (value == "0"):
		return rest, "0"
	}
	return rest, "1"
}

// withoutComment cuts a line at the first # outside of quotes.
func withoutComment(line string) string {
	var quote rune
	escaped := false
	for i, c := range line {
		switch {
		case escaped:
		case quote == 0 && c == '#':
			return line[:i]
		case quote == 0 && (c == '"' || c == '\''):
			quote = c
		case c == quote:
			quote = 0
		}
		escaped = quote != 0 && c == '\\' && !escaped
	}
	return line
}

var errLoginFile = errors.New("it is corrupt, or not from mysql_config_editor")

func (r *reader) loginFile(path string) error {
	switch info, err := os.Stat(path); {
	case err != nil:
		return err
	case !info.Mode().IsRegular() || info.Size() > maxSize:
		return errLoginFile
	case info.Mode()&0o077 != 0:
		return errors.New("other users have access to it: run `chmod 600` on it")
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	text, err := decodeLogin(data)
	if err != nil {
		return err
	}
	return r.parse(path, text)
}

// decodeLogin returns the text in a .mylogin.cnf. The file has 4 unused bytes, and 20 bytes that fold into a key.
// Each line follows with its length in 4 bytes, in AES-128-ECB with the padding of PKCS #7.
func decodeLogin(data []byte) (string, error) {
	const keyAt, linesAt = 4, 24
	if len(data) < linesAt {
		return "", errLoginFile
	}
	var key [aes.BlockSize]byte
	for i, b := range data[keyAt:linesAt] {
		key[i%len(key)] ^= b
	}
	cipher, _ := aes.NewCipher(key[:]) // the size is valid
	var text []byte
	for rest := data[linesAt:]; len(rest) > 0; {
		if len(rest) < 4 {
			return "", errLoginFile
		}
		size := int64(binary.LittleEndian.Uint32(rest))
		if size == 0 || size%aes.BlockSize != 0 || size > int64(len(rest)-4) {
			return "", errLoginFile
		}
		line := slices.Clone(rest[4 : 4+size])
		for block := range slices.Chunk(line, aes.BlockSize) {
			cipher.Decrypt(block, block)
		}
		padding := int64(line[size-1])
		if padding == 0 || padding > aes.BlockSize {
			return "", errLoginFile
		}
		text, rest = append(text, line[:size-padding]...), rest[4+size:]
	}
	return string(text), nil
}
