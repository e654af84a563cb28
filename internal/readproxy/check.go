package readproxy

import (
	"context"
	"slices"
	"time"

	"kingbus/internal/mysql/instance"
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
	grants, err := instance.ReadGrants(ctx, c.client)
	if err != nil {
		return err
	}
	st.Writes, st.Readable = writesIn(grants), readableIn(grants)
	if b.cfg.Source != nil {
		st.Differs, err = c.differs(ctx, b.cfg.Source())
	}
	return err
}

// Everything is the entry of Status.Readable for all databases.
const Everything = "*.*"

// readableIn returns the objects from which an account may SELECT the data of applications.
func readableIn(grants instance.Grants) (objects []string) {
	for _, g := range grants {
		selects := g.Has("SELECT") || slices.Contains(g.Narrow, "SELECT")
		if selects && !g.Revoked && !g.OfSystem() && !slices.Contains(objects, g.On) {
			objects = append(objects, g.On)
		}
	}
	return objects
}

// harmless are the privileges that an account for reads may have.
var harmless = []string{
	"USAGE", "SELECT", "REFERENCES", "SHOW DATABASES", "SHOW VIEW", "PROCESS", "RELOAD", "LOCK TABLES",
	"REPLICATION CLIENT", "REPLICATION SLAVE", "BINLOG MONITOR", "SLAVE MONITOR", "REPLICATION SLAVE ADMIN",
	"FLUSH_TABLES", "BACKUP_ADMIN", "SHOW_ROUTINE", "SHOW CREATE ROUTINE",
}

// writesIn returns the privileges of an account that are not harmless.
func writesIn(grants instance.Grants) (names []string) {
	for _, g := range grants {
		list := slices.Concat(g.Privileges, g.Narrow)
		if g.Grantable {
			list = append(list, "GRANT OPTION")
		}
		for _, name := range list {
			if !g.Revoked && !slices.Contains(harmless, name) && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}
