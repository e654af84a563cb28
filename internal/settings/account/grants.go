package account

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"kingbus/internal/mysql/lexer"
)

// TableGrant is REPLICATION SLAVE on one table, or on all tables of a database. The names are literal.
type TableGrant struct {
	Database string `json:"database"`
	// Table is "" for all tables of the database.
	Table string `json:"table,omitempty"`
}

// TableGrants is a sorted list without duplicates. Copies of an account share it, so do not change it.
type TableGrants []TableGrant

// MaxTableGrants limits the table grants of an account.
const MaxTableGrants = 500

const (
	plainName  = "[^\\s`.,*%'\"\\\\]+"
	quotedName = "`(?:[^`]|``)+`"
)

var (
	isPlain   = regexp.MustCompile("^" + plainName + "$")
	grantText = regexp.MustCompile(`^\s*(` + plainName + `|` + quotedName + `)\.(\*|` + plainName + `|` + quotedName +
		`)\s*(?:,|$)`)
)

// ParseTableGrants parses lists such as "shop.*,app.orders". Names with special characters have backticks.
func ParseTableGrants(lists ...string) (all TableGrants, err error) {
	for _, rest := range lists {
		for rest != "" {
			m := grantText.FindStringSubmatch(rest)
			if m == nil {
				return nil, fmt.Errorf("%.80q is not DATABASE.* or DATABASE.TABLE. There are no patterns. "+
					"Put a name with special characters in backticks", rest)
			}
			all, rest = append(all, TableGrant{unquote(m[1]), unquote(m[2])}), rest[len(m[0]):]
		}
	}
	return all.With(), nil
}

func unquote(name string) string {
	switch name[0] {
	case '*':
		return ""
	case '`':
		return strings.ReplaceAll(name[1:len(name)-1], "``", "`")
	}
	return name
}

// String returns the form of ParseTableGrants.
func (g TableGrant) String() string {
	return g.format(func(name string) string {
		if isPlain.MatchString(name) {
			return name
		}
		return lexer.QuoteName(name)
	})
}

// SQL returns the object as SHOW GRANTS writes it.
func (g TableGrant) SQL() string { return g.format(lexer.QuoteName) }

func (g TableGrant) format(quote func(string) string) string {
	if g.Table == "" {
		return quote(g.Database) + ".*"
	}
	return quote(g.Database) + "." + quote(g.Table)
}

func (g TableGrant) check() error {
	const maxName = 64
	for _, name := range []string{g.Database, g.Table} {
		if g.Database == "" || utf8.RuneCountInString(name) > maxName || !isText(name) {
			return fmt.Errorf("%.140q: a name must have 1 to %d characters in UTF-8, and no control characters",
				g, maxName)
		}
	}
	switch {
	case strings.EqualFold(g.Database, "mysql"):
		return errors.New("the database mysql has the accounts of the source, so only REPLICATION SLAVE ON *.* " +
			"includes it")
	case strings.Contains(g.Database, `\_`) || strings.Contains(g.Database, "%"):
		return fmt.Errorf("%s: names are literal, so write _ without a backslash, and name each database", g)
	}
	return nil
}

// isText reports whether a name is UTF-8 without control characters.
func isText(name string) bool {
	return utf8.ValidString(name) && !strings.ContainsFunc(name, func(r rune) bool { return r < ' ' || r == 0x7f })
}

// With returns a list with more grants.
func (t TableGrants) With(more ...TableGrant) TableGrants {
	all := slices.Concat(t, more)
	slices.SortFunc(all, func(a, b TableGrant) int {
		return cmp.Or(cmp.Compare(a.Database, b.Database), cmp.Compare(a.Table, b.Table))
	})
	return slices.Compact(all)
}

// Without returns a list that lacks a grant.
func (t TableGrants) Without(g TableGrant) TableGrants {
	return slices.DeleteFunc(slices.Clone(t), func(other TableGrant) bool { return other == g })
}

// Strings returns each grant in the form of ParseTableGrants.
func (t TableGrants) Strings() (out []string) {
	for _, g := range t {
		out = append(out, g.String())
	}
	return out
}

// Partial reports whether the account has table grants. It then lacks ReplicationSlave and Super, so code that
// knows only privileges refuses it.
func (a Account) Partial() bool { return len(a.Tables) > 0 }

// Listed returns the privileges, with ReplicationSlave also for table grants.
func (a Account) Listed() Privileges {
	if a.Partial() {
		return a.Privileges | ReplicationSlave
	}
	return a.Privileges
}

// SetTables replaces the table grants. The loss of the last one must not open the shared login for reads. So an
// account without a login of its own then loses the privileges in Reads, unless it gets the whole binlog.
func (a *Account) SetTables(tables TableGrants) {
	if len(tables) == 0 {
		tables = nil
		if a.Partial() && a.ReadsLogin.User == "" && a.Privileges&(ReplicationSlave|Super) == 0 {
			a.Privileges &^= Reads
		}
	}
	a.Tables = tables
}

// Login is an account at the MySQL servers.
type Login struct {
	User     string `json:"user"`
	Password string `json:"password"`
}

// String hides the password.
func (l Login) String() string { return l.User }

// Check returns an error if the table grants or the login for reads are invalid.
func (a Account) Check() error {
	const maxPassword = 256
	switch l := a.ReadsLogin; {
	case a.Partial() && a.Privileges&(ReplicationSlave|Super) != 0:
		return errors.New("an account cannot have table grants together with SUPER or REPLICATION SLAVE ON *.*: " +
			"revoke one of them first, or use `kingbus user alter` with --tables")
	case len(a.Tables) > MaxTableGrants:
		return fmt.Errorf("an account can have %d table grants: grant whole databases", MaxTableGrants)
	case l == Login{}:
	case l.User == "" || utf8.RuneCountInString(l.User) > MaxUser || !isText(l.User) || strings.Contains(l.User, "@"):
		return fmt.Errorf("the user for reads needs a name of 1 to %d characters, without a host", MaxUser)
	case l.Password == "" || len(l.Password) > maxPassword:
		return fmt.Errorf("the user for reads needs a password of 1 to %d bytes", maxPassword)
	}
	for _, g := range a.Tables {
		if err := g.check(); err != nil {
			return err
		}
	}
	return nil
}

// ReadsUsers returns the users of all logins for reads, sorted.
func (t *Table) ReadsUsers() (users []string) {
	for _, of := range t.byUser {
		for _, e := range of {
			if e.ReadsLogin.User != "" {
				users = append(users, e.ReadsLogin.User)
			}
		}
	}
	slices.Sort(users)
	return slices.Compact(users)
}
