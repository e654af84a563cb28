package past

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// site has the servers, the node and the applications of a case.
type site struct {
	dialect
	t       *testing.T
	past    past
	servers []*server
	current atomic.Pointer[server] // where applications connect
	node    *rig.Process
	secret  string   // the file with the password of the administrator
	through []string // see mysqltest.Options

	book   *rig.Book
	tables []string // of the ledger
	busy   []string // those that applications write to
	// exempt has the tables whose trait a claim has named.
	exempt  map[string]bool
	outcome []string
}

// pace is the time between two commits of an application. Many cases run at once, so commits must be few.
const pace = 150 * time.Millisecond

func (x *site) source() *server { return x.current.Load() }

// standby returns the one of the first two servers that is not the source.
func (x *site) standby() *server {
	if x.source() == x.servers[0] {
		return x.servers[1]
	}
	return x.servers[0]
}

// setUp starts servers that replicate without kingbus, their applications, and a node without a source.
func (x *site) setUp(flavour mysqltest.Flavour) {
	dir := rig.Dir(x.t)
	x.secret = rig.PasswordFile(x.t, dir)
	x.book = rig.NewBook(x.t) // before the servers, so that their end releases a commit that hangs
	x.current.Store(x.startServer("db1", source, flavour))
	x.startServer("db2", replica, flavour)
	if slices.ContainsFunc(x.past, func(tr trait) bool { return tr.on == third }) {
		x.startServer("db3", third, flavour)
	}
	for _, s := range x.servers[1:] {
		s.query(x.pick("SET PERSIST super_read_only = ON", "SET GLOBAL read_only = ON"))
		s.follow(x.source())
	}
	x.fillTables()
	x.apply(func(tr trait) func(*server) { return tr.before })
	for _, table := range x.busy {
		x.book.StartWriter(func(ctx context.Context) { x.write(ctx, table) })
	}
	x.verify("the set-up, without kingbus")

	x.node = rig.NewProcess(x.t, dir, "n1", x.source().Instance)
	i := slices.Index(x.node.Args, "--source")
	x.node.Args = slices.Delete(x.node.Args, i, i+4) // and its password
	x.node.Start()
	x.node.Await("it leads", func(s api.Status) bool { return s.Node.Leader })
}

func (x *site) startServer(name string, role place, flavour mysqltest.Flavour) *server {
	s := &server{dialect: x.dialect, t: x.t, site: x, past: x.past.at(role), had: map[string]rows{}}
	s.Instance = mysqltest.Start(x.t, mysqltest.Options{
		Name: name, Flavour: flavour, Args: s.options(""), Persist: true, Own: true, Through: x.through,
	})
	s.query("SET sql_log_bin = 0; " + schema)
	for _, tr := range s.past {
		if tr.local != "" {
			s.query("SET sql_log_bin = 0; " + tr.local)
		}
	}
	x.servers = append(x.servers, s)
	return s
}

// fillTables gives each table of the ledger its first row.
func (x *site) fillTables() {
	x.busy = []string{"d.t", "shop.orders", invoices}
	for _, tr := range x.past {
		if tr.still {
			x.tables = append(x.tables, tr.table)
		} else if tr.table != "" {
			x.busy = append(x.busy, tr.table)
		}
	}
	x.tables = append(x.tables, x.busy...)
	for _, table := range x.tables {
		must(x.t, x.connected(x.t.Context(), table, func(insert func() error) error { return insert() }))
	}
	x.compare("the first rows, without kingbus")
	for _, s := range x.servers {
		s.query("FLUSH LOCAL TABLES")
	}
}

// apply runs one of the functions of each trait at its servers.
func (x *site) apply(of func(trait) func(*server)) {
	for _, s := range x.servers {
		for _, tr := range s.past {
			if change := of(tr); change != nil {
				change(s)
			}
		}
	}
}

// write is an application. It stays at a server until it gets an error there.
func (x *site) write(ctx context.Context, table string) {
	for ; ctx.Err() == nil; rig.Pause(ctx, 2*pace) {
		_ = x.connected(ctx, table, func(insert func() error) (err error) { // verify notices if errors last
			for ; err == nil && ctx.Err() == nil; rig.Pause(ctx, pace) {
				err = insert()
			}
			return err
		})
	}
}

// connected connects to the source, and gives use a function that inserts a row.
func (x *site) connected(ctx context.Context, table string, use func(insert func() error) error) error {
	s := x.source()
	c, err := wire.Dial(ctx, wire.ClientConfig{
		Address: s.Addr(), User: "app", Password: []byte("app"), TLSMode: wire.TLSPreferred,
		ConnectTimeout: wait.Limit(), ReadTimeout: wait.Limit(), WriteTimeout: wait.Limit(),
	})
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	database, _, _ := strings.Cut(table, ".") // filters of statements go by the default database
	for _, sql := range []string{"SET NAMES utf8mb4, autocommit = 1", "USE " + database} {
		if _, err := c.Exec(ctx, sql); err != nil {
			return err
		}
	}
	return use(func() error { return x.book.InsertInto(ctx, c, table, s.Name) })
}
