// Package account manages the accounts of the cluster. An account defines who may log in, from
// where, and with which privileges. As in MySQL, an account has a user name and a pattern of hosts.
// Accounts are settings of the cluster, and have only hashes of their own passwords.
package account

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/hostpattern"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
)

// Privileges is a set of privileges.
type Privileges uint8

// The privileges are the ones of MySQL that a binlog server needs.
const (
	// ReplicationSlave allows reading the binlog.
	ReplicationSlave Privileges = 1 << iota
	// ReplicationClient allows reading the state of the binlog and of replication.
	ReplicationClient
	// Super allows everything that no other privilege is for, such as changing accounts.
	Super
	// References allows reading definitions of tables through kingbus.
	References
	// Select allows reading rows and definitions of tables through kingbus.
	Select
	// Reload allows locking all tables of the read server, which stops writes there.
	Reload
	// LockTables allows locking single tables for reading.
	LockTables

	// All has all privileges.
	All = ReplicationSlave | ReplicationClient | Super | Reads
	// Reads has the privileges for forwarded reads. Super does not include them.
	Reads = References | Select | Reload | LockTables
)

var privilegeNames = []string{
	"REPLICATION SLAVE", "REPLICATION CLIENT", "SUPER", "REFERENCES", "SELECT", "RELOAD", "LOCK TABLES",
}

// ParsePrivileges parses names of privileges in GRANT, up to the first unknown one. ALL and ALL
// PRIVILEGES mean all privileges, USAGE means none.
func ParsePrivileges(names ...string) (all Privileges, err error) {
	for _, name := range names {
		p, err := parsePrivilege(name)
		if err != nil {
			return all, err
		}
		all |= p
	}
	return all, nil
}

func parsePrivilege(name string) (Privileges, error) {
	name = strings.ToUpper(name)
	switch name {
	case "ALL", "ALL PRIVILEGES":
		return All, nil
	case "USAGE", "SHOW DATABASES", "SHOW VIEW": // the last two are parts of REFERENCES and SELECT
		return 0, nil
	case "REPLICATION REPLICA": // MariaDB's name
		return ReplicationSlave, nil
	case "BINLOG MONITOR": // MariaDB's name
		return ReplicationClient, nil
	}
	if i := slices.Index(privilegeNames, name); i >= 0 {
		return 1 << i, nil
	}
	return 0, fmt.Errorf("kingbus has no privilege %.64s, only %s", name, strings.Join(privilegeNames, ", "))
}

// Names returns the names of the privileges in the set.
func (p Privileges) Names() []string {
	out := []string{}
	for i, name := range privilegeNames {
		if p&(1<<i) != 0 {
			out = append(out, name)
		}
	}
	return out
}

// String returns the names in the form of GRANT, or USAGE if the set is empty.
func (p Privileges) String() string {
	if p&All == 0 {
		return "USAGE"
	}
	return strings.Join(p.Names(), ", ")
}

// Account is an account.
type Account struct {
	User string
	// Host is a pattern of addresses, as in MySQL with skip_name_resolve. % and _ are wildcards,
	// address/mask is a network, and localhost is every loopback address.
	Host string
	// Plugin is the authentication plugin for which the account was created.
	Plugin     string
	Verifier   wire.Verifier
	Privileges Privileges
	RequireTLS bool
	Locked     bool // logins with this account are refused
	// ID is a random number that the account gets when it is created. It keeps sessions of a
	// dropped account from using the privileges of a new account with the same name. It is 0 for
	// accounts in a node's own settings.
	ID uint64
	// Replay is set if a server that is restored to a moment in the past logs in with the account.
	Replay *Replay
	// Tables are the tables whose binlog the account gets, in place of ReplicationSlave: see Partial.
	Tables TableGrants
	// ReadsLogin is its own login for forwarded reads, or zero.
	ReadsLogin Login
	// Retained is an earlier password that is still valid, or nil. It has the same plugin.
	Retained *wire.Verifier
}

// Replay describes how far a server is restored, and how it was before.
type Replay struct {
	// End is the boundary at which the binlog ends for the server.
	End binlog.Position `json:"end"`
	// Executed has the transactions before End, without those that the server skips.
	Executed gtid.Set `json:"executed"`
	// Was has the variables that were changed on the server, with their previous values. Persisted
	// has those that SET PERSIST had stored.
	Was       map[string]string `json:"was,omitempty"`
	Persisted map[string]string `json:"persisted,omitempty"`
}

// Name returns 'user'@'host'.
func (a Account) Name() string { return Name(a.User, a.Host) }

// Name returns 'user'@'host'.
func Name(user, host string) string {
	quote := func(s string) string { return "'" + strings.ReplaceAll(s, "'", "''") + "'" }
	return quote(user) + "@" + quote(host)
}

// Maximum lengths of names: MaxUser in characters, MaxHost in bytes.
const (
	MaxUser = 32
	MaxHost = 255
)

// CheckName checks the name of a new account.
func CheckName(user, host string) error {
	switch {
	case user == "":
		return errors.New("kingbus has no anonymous accounts: an account needs a user name")
	case len([]rune(user)) > MaxUser:
		return &NameError{user, "user name", MaxUser}
	case len(host) > MaxHost:
		return &NameError{host, "host name", MaxHost}
	case !utf8.ValidString(user), !utf8.ValidString(host):
		return errors.New("the name of an account is not UTF-8: SET NAMES utf8mb4")
	case strings.ContainsRune(host, '@'):
		return errors.New("the host of an account must not contain @")
	case !isText(user + host):
		return errors.New("the name of an account must not contain control characters")
	case host == "":
		return errors.New("an account needs a host; '%' is any")
	}
	if _, err := hostpattern.Parse(host); err != nil {
		return err
	}
	return nil
}

// NameError is a name that is too long.
type NameError struct {
	Name, What string
	Max        int
}

func (e *NameError) Error() string {
	return fmt.Sprintf("String '%.70s' is too long for %s (should be no longer than %d)", e.Name, e.What, e.Max)
}

// KeyPrefix is the prefix of all keys of accounts in the settings of the cluster.
const KeyPrefix = "account/"

// Key returns the key under which the cluster's settings store an account.
func Key(user, host string) string { return KeyPrefix + user + "@" + host }

// stored is the JSON form of an account.
type stored struct {
	User       string   `json:"user"`
	Host       string   `json:"host"`
	Plugin     string   `json:"plugin"`
	Verifier   []string `json:"verifier"` // as returned by wire.Verifier's Strings
	Privileges []string `json:"privileges"`
	RequireTLS bool     `json:"require_tls,omitempty"`
	Locked     bool     `json:"locked,omitempty"`
	ID         uint64   `json:"id,string"`
	// Replay is not known to nodes of an older version. They refuse the whole account, because they
	// would send more than the server may get.
	Replay *Replay `json:"replay,omitempty"`
	// The same holds for these fields.
	Tables     TableGrants `json:"tables,omitempty"`
	ReadsLogin Login       `json:"reads_login,omitzero"`
	Retained   []string    `json:"retained,omitempty"`
}

// Encode returns the account in the form in which the settings store it, without the
// privileges in Reads.
func (a Account) Encode() json.RawMessage {
	names := (a.Privileges &^ Reads).Names()
	var retained []string
	if a.Retained != nil {
		retained = a.Retained.Strings()
	}
	return meta.Encode(stored{
		a.User, a.Host, a.Plugin, a.Verifier.Strings(), names, a.RequireTLS, a.Locked, a.ID, a.Replay,
		a.Tables, a.ReadsLogin, retained,
	})
}

// ReadsPrefix is the prefix of the settings with the privileges in Reads. Each account has such a
// setting of its own, because that is how stored data has them, and how 0.10.0 writes them.
const ReadsPrefix = "reads/"

// ReadsKey returns the key of an account's privileges in Reads.
func ReadsKey(user, host string) string { return ReadsPrefix + user + "@" + host }

// storedReads is the value of a setting with the privileges in Reads. In old data, it can have outlived its
// account. So the ID prevents that a later account with the same name gets the privileges.
type storedReads struct {
	ID         uint64   `json:"id,string"`
	Privileges []string `json:"privileges"`
}

// EncodeReads returns the account's privileges in Reads as the value of a setting, or nil if it has
// none.
func (a Account) EncodeReads() json.RawMessage {
	if a.Privileges&Reads == 0 {
		return nil
	}
	return meta.Encode(storedReads{a.ID, (a.Privileges & Reads).Names()})
}

// addReads adds the privileges that EncodeReads has stored.
func (a *Account) addReads(b json.RawMessage) error {
	if len(b) == 0 {
		return nil
	}
	var s storedReads
	if err := json.Unmarshal(b, &s); err != nil {
		return fmt.Errorf("privileges of account %s for reads: %w", a.Name(), err)
	}
	if s.ID != a.ID {
		return nil
	}
	p, err := ParsePrivileges(s.Privileges...)
	a.Privileges |= p & Reads
	if err != nil {
		return fmt.Errorf("privileges of account %s for reads: %w", a.Name(), err)
	}
	return nil
}

// Decode parses an account from the settings.
func Decode(b json.RawMessage) (Account, error) {
	var s stored
	if err := meta.Decode(b, &s); err != nil {
		return Account{}, fmt.Errorf("account: %w", err)
	}
	a := Account{
		User: s.User, Host: s.Host, Plugin: s.Plugin, RequireTLS: s.RequireTLS, Locked: s.Locked, ID: s.ID,
		Replay: s.Replay, Tables: s.Tables, ReadsLogin: s.ReadsLogin,
	}
	var err error
	if a.Verifier, err = wire.ParseVerifier(s.Verifier...); err != nil {
		return Account{}, fmt.Errorf("account %s: %w", a.Name(), err)
	}
	if a.Privileges, err = ParsePrivileges(s.Privileges...); err != nil {
		return Account{}, fmt.Errorf("account %s: %w", a.Name(), err)
	}
	if s.Retained != nil {
		a.Retained = new(wire.Verifier)
		*a.Retained, err = wire.ParseVerifier(s.Retained...)
	}
	if err := cmp.Or(err, CheckName(a.User, a.Host), a.Check()); err != nil {
		return Account{}, fmt.Errorf("account %s: %w", a.Name(), err)
	}
	return a, nil
}

// Table is a set of accounts.
type Table struct {
	byUser map[string][]entry // sorted, with the most specific host first
	decoys wire.Decoys
}

type entry struct {
	Account
	host hostpattern.Pattern
}

// NewTable returns a Table. If two accounts have the same name, the last one counts.
func NewTable(accounts ...Account) *Table {
	t := &Table{byUser: map[string][]entry{}}
	for _, a := range accounts {
		h, err := hostpattern.Parse(a.Host)
		if err != nil {
			continue // CheckName has refused such names
		}
		of := slices.DeleteFunc(t.byUser[a.User], func(e entry) bool { return e.Host == a.Host })
		t.byUser[a.User] = append(of, entry{a, h})
	}
	var verifiers []wire.Verifier
	for _, of := range t.byUser {
		slices.SortStableFunc(of, func(a, b entry) int { return a.host.Compare(b.host) })
		for _, e := range of {
			verifiers = append(verifiers, e.Verifier.Or(e.Retained))
		}
	}
	t.decoys = wire.NewDecoys(verifiers)
	return t
}

// Find returns the account of a user who connects from an address. If several match, the account
// with the most specific host counts.
func (t *Table) Find(user, address string) (Account, bool) {
	for _, e := range t.byUser[user] {
		if e.host.Matches(address) {
			return e.Account, true
		}
	}
	return Account{}, false
}

// Get returns the account with a name.
func (t *Table) Get(user, host string) (Account, bool) {
	for _, e := range t.byUser[user] {
		if e.Host == host {
			return e.Account, true
		}
	}
	return Account{}, false
}

// All returns all accounts, sorted by name.
func (t *Table) All() []Account {
	var out []Account
	for _, of := range t.byUser {
		for _, e := range of {
			out = append(out, e.Account)
		}
	}
	slices.SortFunc(
		out,
		func(a, b Account) int { return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Host, b.Host)) },
	)
	return out
}

// NewID returns the ID of a new account.
func NewID() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return binary.LittleEndian.Uint64(b[:]) | 1
}

// Errors of NewIdentity.
var (
	ErrPlugin   = errors.New("there is no such authentication plugin")
	ErrPassword = errors.New("the password cannot be used")
	ErrHash     = errors.New("the hash does not have the format of the plugin")
)

// Identity is how an account logs in.
type Identity struct {
	Plugin   string
	Verifier wire.Verifier
}

// NewIdentity returns an Identity for a password, or for a hash in MySQL's format for the plugin.
// Without a plugin, a hash is one of caching_sha2_password, and a password suits the plugin that the
// account has: see On.
func NewIdentity(plugin, password, hash string) (Identity, error) {
	if plugin != "" && plugin != wire.PluginCachingSHA2 && plugin != wire.PluginNative {
		return Identity{}, fmt.Errorf("%w: %.64q; use %s or %s", ErrPlugin, plugin, wire.PluginCachingSHA2,
			wire.PluginNative)
	}
	forms := []string{hash}
	if hash == "" {
		v, err := wire.NewVerifier([]byte(password), wire.VerifierForms{Native: true})
		if err != nil {
			return Identity{}, fmt.Errorf("%w: it must have 1 to 256 bytes, and no NUL", ErrPassword)
		}
		if plugin == "" {
			return Identity{"", v}, nil
		}
		forms = v.Strings()
	}
	plugin = strings.Clone(cmp.Or(plugin, wire.PluginCachingSHA2))
	v, err := verifierFor(plugin, forms)
	if err != nil {
		return Identity{}, fmt.Errorf("%w: %w", ErrHash, err)
	}
	return Identity{plugin, v}, nil
}

// On sets the identity of an account. If no plugin was named, the account keeps its plugin, as in
// MySQL. A retained password ends only with a change of the plugin.
func (i Identity) On(a *Account) {
	if i.Plugin != "" {
		if i.Plugin != a.Plugin {
			a.Retained = nil
		}
		a.Plugin, a.Verifier = i.Plugin, i.Verifier
		return
	}
	a.Plugin = cmp.Or(a.Plugin, wire.PluginCachingSHA2)
	a.Verifier, _ = verifierFor(a.Plugin, i.Verifier.Strings()) // it has the forms for both plugins
}

// Beside is On, but the current password stays valid. It replaces a retained one.
func (i Identity) Beside(a *Account) error {
	if i.Plugin != "" && i.Plugin != a.Plugin {
		return errors.New("the current password cannot be retained, because the authentication plugin changes")
	}
	a.Retained = new(a.Verifier)
	i.On(a)
	return nil
}

// verifierFor returns a verifier with only those text forms that belong to the plugin.
func verifierFor(plugin string, forms []string) (wire.Verifier, error) {
	return wire.ParseVerifier(slices.DeleteFunc(forms, func(f string) bool {
		return strings.HasPrefix(f, "*") != (plugin == wire.PluginNative)
	})...)
}
