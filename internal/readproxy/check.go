package readproxy

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Status is the state of the read server.
type Status struct {
	// Address is host:port of the present read server, or "" if there is none.
	Address string `json:"address,omitempty"`
	// Connections is the number of connections for sessions, and Limit is its maximum.
	Connections int `json:"connections"`
	Limit       int `json:"limit"`
	// Refused counts sessions that got no connection because of the limit.
	Refused uint64 `json:"refused"`
	// Error is the error of the last check. It is empty if the server can be used.
	Error string `json:"error,omitempty"`
	// Writes are privileges of the account that allow more than reading. The account needs none of
	// them.
	Writes []string `json:"writes,omitempty"`
	// Readable are the databases and tables that the account may SELECT from, as SHOW GRANTS names them.
	// The server's own databases are left out.
	Readable []string `json:"readable,omitempty"`
	// Differs lists settings of the server that differ from the source's, so that clients can get
	// other values or definitions. kingbus cannot make them equal for a session.
	Differs []string `json:"differs,omitempty"`
	// Checked is the time when the last check ended.
	Checked time.Time `json:"checked,omitzero"`
}

// Status returns the state of the read server, or nil if kingbus forwards no reads.
func (b *Backend) Status() *Status {
	if !b.Enabled() {
		return nil
	}
	address, _ := b.cfg.Address() // the check reports the error
	b.mu.Lock()
	defer b.mu.Unlock()
	st := b.checked
	st.Address, st.Connections, st.Limit, st.Refused = address, b.connections, b.cfg.Max, b.refused
	return &st
}

// Check connects to the read server, and stores the result for Status.
func (b *Backend) Check(ctx context.Context) {
	if !b.Enabled() {
		return
	}
	address, err := b.cfg.Address()
	st := Status{Address: address}
	if err == nil {
		err = b.check(ctx, &st)
	}
	if ctx.Err() != nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	st.Checked = time.Now().UTC()
	b.checked = st
	if err != nil {
		b.checked.Error = err.Error()
	}
}

// Moved reports whether another server answers reads than at the last check.
func (b *Backend) Moved() bool {
	address, _ := b.cfg.Address()
	b.mu.Lock()
	defer b.mu.Unlock()
	return address != b.checked.Address
}

// check adds to a status what the server at its address says.
func (b *Backend) check(ctx context.Context, st *Status) error {
	login, err := b.login(st.Address)
	if err != nil {
		return err
	}
	c, err := b.dial(ctx, login)
	if err != nil {
		return err
	}
	defer func() { _ = c.client.Quit() }() // the connection is closed anyway
	res, err := c.client.Query(ctx, "SHOW GRANTS")
	if err != nil {
		return err
	}
	for _, row := range res.Rows {
		for _, name := range writesIn(string(row[0])) {
			if !slices.Contains(st.Writes, name) {
				st.Writes = append(st.Writes, name)
			}
		}
		if on := readableIn(string(row[0])); on != "" && !slices.Contains(st.Readable, on) {
			st.Readable = append(st.Readable, on)
		}
	}
	if b.cfg.Source != nil {
		st.Differs, err = c.differs(ctx, b.cfg.Source())
	}
	return err
}

// Everything is the entry of Status.Readable for all databases.
const Everything = "*.*"

// selectGrant matches a line of SHOW GRANTS that includes SELECT, and its object.
var selectGrant = regexp.MustCompile(`^GRANT (?:ALL PRIVILEGES|(?:.*, ?)?SELECT\b.*?) ON (.+?) TO `)

// readableIn returns the object from which a line of SHOW GRANTS allows a SELECT of applications' data, or "".
func readableIn(grant string) string {
	found := selectGrant.FindStringSubmatch(grant)
	if found == nil {
		return ""
	}
	database, _, _ := strings.Cut(found[1], ".")
	if slices.Contains([]string{"mysql", "sys", "performance_schema"}, strings.Trim(database, "`\"")) {
		return ""
	}
	return found[1]
}

// harmless are the privileges that an account for reads may have.
var harmless = []string{
	"USAGE", "SELECT", "REFERENCES", "SHOW DATABASES", "SHOW VIEW", "PROCESS", "RELOAD", "LOCK TABLES",
	"REPLICATION CLIENT", "REPLICATION SLAVE", "BINLOG MONITOR", "SLAVE MONITOR", "REPLICATION SLAVE ADMIN",
	"FLUSH_TABLES", "BACKUP_ADMIN", "SHOW_ROUTINE", "SHOW CREATE ROUTINE",
}

// writesIn returns the privileges in a line of SHOW GRANTS that are not harmless.
func writesIn(grant string) (names []string) {
	list, _, ok := strings.Cut(strings.TrimPrefix(grant, "GRANT "), " ON ")
	if !ok || strings.HasPrefix(list, "`") { // a role; its privileges have lines of their own
		return nil
	}
	if strings.HasSuffix(grant, " WITH GRANT OPTION") {
		defer func() { names = append(names, "GRANT OPTION") }()
	}
	depth := 0 // inside a list of columns
	for _, name := range strings.FieldsFunc(list, func(c rune) bool {
		switch c {
		case '(':
			depth++
		case ')':
			depth--
		}
		return c == ',' && depth == 0
	}) {
		name, _, _ = strings.Cut(name, "(")
		if name = strings.TrimSpace(name); name != "" && !slices.Contains(harmless, name) {
			names = append(names, name)
		}
	}
	return names
}
