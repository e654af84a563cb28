package cdc

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/test/kit/cdctest"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// follower is a running CDC client, and all that it has printed.
type follower struct {
	*cdctest.Process
	t *testing.T

	mu    sync.Mutex
	lines []string
}

func startFollower(t *testing.T, dir, name string, cmd *exec.Cmd) *follower {
	t.Helper()
	f := &follower{t: t}
	f.Process = cdctest.Start(t, dir, name, cmd, func(line []byte) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.lines = append(f.lines, string(line))
	})
	return f
}

// await waits until a line contains text.
func (f *follower) await(text string) {
	f.t.Helper()
	wait.For(f.t, fmt.Sprintf("%s to print %q", f.Name, text), func() error {
		ended := f.Ended()
		f.mu.Lock()
		defer f.mu.Unlock()
		if hasCommitted(f.lines, text) {
			return nil
		}
		if ended {
			return wait.Abort(fmt.Errorf("it has ended; its log is %s", f.Log))
		}
		return fmt.Errorf("it has printed %d other lines; its log is %s", len(f.lines), f.Log)
	})
}

// hasCommitted reports whether a line has the text. Debezium and canal print the beginning and the end
// of each transaction. Then the end must be there too, or a client that is stopped now would lack it.
func hasCommitted(lines []string, text string) bool {
	found, open := false, false
	for _, line := range lines {
		found = found || strings.Contains(line, text)
		begins := strings.Contains(line, `"status":"BEGIN"`) || strings.HasPrefix(line, "TRANSACTIONBEGIN")
		ends := strings.Contains(line, `"status":"END"`) || strings.HasPrefix(line, "TRANSACTIONEND")
		open = (open || begins) && !ends
		if found && !open {
			return true
		}
	}
	return false
}

// stop ends the client, and returns what it has printed.
func (f *follower) stop() []string {
	f.t.Helper()
	f.End(f.t)
	return f.lines
}

// target has the options with which a client is started: the port of a server, a folder for its
// state, and a unique server id.
type target struct {
	port     int
	dir      string
	serverID int
}

// cdcRig is a source with some tables, and a cluster that follows it.
type cdcRig struct {
	t       *testing.T
	dir     string
	src     *mysqltest.Instance
	c       *rig.Cluster
	node    string // to which the clients connect
	marks   int
	clients int
}

func newCDCRig(t *testing.T, o mysqltest.Options, size int) *cdcRig {
	t.Helper()
	r := &cdcRig{t: t, dir: rig.Dir(t), node: "n1"}
	r.src = rig.StartSource(t, r.dir, o)
	if err := r.src.CreateUser(context.Background(), mysqltest.User{
		Name: cdcUser, Password: rig.Password,
		Grants: "SELECT, RELOAD, LOCK TABLES, SHOW DATABASES, REPLICATION SLAVE, REPLICATION CLIENT",
	}); err != nil {
		t.Fatal(err)
	}
	r.exec(`CREATE DATABASE shop CHARACTER SET utf8mb4;
		CREATE TABLE shop.customers (
			id INT PRIMARY KEY AUTO_INCREMENT, name VARCHAR(20) NOT NULL, level ENUM('a', 'b'));
		CREATE TABLE shop.orders (id BIGINT UNSIGNED PRIMARY KEY, customer INT, price DECIMAL(12, 3), at DATETIME(3),
			stamp TIMESTAMP(6) NULL, weight DOUBLE, paid BIT(1), options SET('x', 'y', 'z'), note TEXT, picture BLOB);
		CREATE TABLE shop.marks (name VARCHAR(20) PRIMARY KEY);
		INSERT INTO shop.customers VALUES (1, 'Ada', 'a'), (2, 'Zoë', 'b'), (3, '王', NULL);
		INSERT INTO shop.orders VALUES
			(1, 1, 12.5, '2026-01-02 03:04:05.678', '2026-01-02 03:04:05.678901', 0.25, b'1', 'x,z', 'first', x'00ff'),
			(18446744073709551615, 3, -0.001, NULL, NULL, -1e100, b'0', '', 'größer', NULL)`)
	r.mark()
	r.c = rig.NewCluster(t, r.dir, r.src, size, rig.ReadsAccounts(t, r.dir, r.src)...)
	add := []string{
		"user", "add", cdcUser, "--privileges", "replication slave,replication client,select,reload,lock tables",
		"--password-file", filepath.Join(r.dir, "n1.password"),
		"--require-tls=false", // for canal and Maxwell; some other clients are also tested without TLS
	}
	if o.Flavour == mysqltest.MySQL56 || o.Flavour.MariaDB() { // its clients are also old, or MariaDB's
		add = append(add, "--native")
	}
	r.c.Nodes["n1"].Insist(add...)
	r.awaitBinlog()
	return r
}

// awaitBinlog waits until the node of the clients has the source's binlog. A node is ready before it
// has reached the source, and some clients end after their first error.
func (r *cdcRig) awaitBinlog() {
	r.t.Helper()
	files, err := r.src.BinlogFiles(r.t.Context())
	if err != nil {
		r.t.Fatal(err)
	}
	last := files[len(files)-1]
	r.c.Nodes[r.node].Await("the binlog of the source", func(s api.Status) bool {
		return s.Stream.End.File == last.Name && s.Stream.End.Pos >= uint64(last.Size)
	})
}

// in returns the rig for a subtest.
func (r *cdcRig) in(t *testing.T) *cdcRig {
	r.t = t
	return r
}

func (r *cdcRig) exec(sql string) {
	r.t.Helper()
	if err := r.src.Exec(context.Background(), sql); err != nil {
		r.t.Fatal(err)
	}
}

// mark writes a row that no client has seen yet, and returns its text.
func (r *cdcRig) mark() string {
	r.t.Helper()
	r.marks++
	mark := fmt.Sprintf("mark-%d.", r.marks)
	r.exec("INSERT INTO shop.marks VALUES ('" + mark + "')")
	return mark
}

// both runs the same client twice, with the source itself and with kingbus.
type both struct {
	r               *cdcRig
	direct, through *follower
}

// start starts both clients. Clients with the same name use the same folders, one after the other.
func (r *cdcRig) start(name string, command func(target) *exec.Cmd) *both {
	r.t.Helper()
	run := func(name string, port int) *follower {
		dir := filepath.Join(r.dir, name)
		if err := os.MkdirAll(dir, 0o755); err != nil {
			r.t.Fatal(err)
		}
		r.clients++
		return startFollower(r.t, dir, name, command(target{port, dir, 1000 + r.clients}))
	}
	return &both{r, run(name+"-direct", r.src.Port), run(name+"-through", r.c.Nodes[r.node].MySQLPort)}
}

func (b *both) await(text string) {
	b.r.t.Helper()
	b.direct.await(text)
	b.through.await(text)
}

// step runs statements on the source, and waits until both clients have received the last change.
// Clients that read the definition of a table get the newest one. So they must receive each change
// of a table before the next one.
func (b *both) step(sql string) {
	b.r.t.Helper()
	b.r.exec(sql)
	b.await(b.r.mark())
}

// stop ends both clients, and compares their records. comparable removes the parts that may differ.
func (b *both) stop(comparable func(lines []string)) {
	b.r.t.Helper()
	direct, through := b.direct.stop(), b.through.stop()
	if comparable != nil {
		comparable(direct)
		comparable(through)
	}
	for f, lines := range map[*follower][]string{b.direct: direct, b.through: through} { // kept if the test fails
		if err := os.WriteFile(f.Log+".records", []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
			b.r.t.Fatal(err)
		}
	}
	b.r.t.Logf("%s: %d records", b.through.Name, len(through))
	for i := range max(len(direct), len(through)) {
		if i >= len(direct) || i >= len(through) || direct[i] != through[i] {
			b.r.t.Fatalf("%d records, of MySQL itself %d; record %d is\n%s\nand of MySQL itself\n%s",
				len(through), len(direct), i, at(through, i), at(direct, i))
		}
	}
}

func at(lines []string, i int) string {
	if i < len(lines) {
		return lines[i]
	}
	return "missing"
}

// changes are statements for one step each: rows of all kinds, and changes of the tables.
var changes = []string{
	`BEGIN; INSERT INTO shop.orders (id, customer, price) VALUES (2, 2, 7);
		UPDATE shop.orders SET note = 'new', paid = b'1' WHERE id = 2; DELETE FROM shop.orders WHERE id = 1; COMMIT`,
	`ALTER TABLE shop.customers ADD COLUMN city VARCHAR(30) DEFAULT 'Oslo' AFTER name, MODIFY level ENUM('a', 'b', 'c');
		INSERT INTO shop.customers VALUES (4, 'Bo', 'Bern', 'c'); UPDATE shop.customers SET city = 'Rome' WHERE id = 1`,
	`CREATE TABLE shop.items (id INT PRIMARY KEY, what CHAR(10) CHARACTER SET latin1, number TINYINT UNSIGNED);
		INSERT INTO shop.items VALUES (1, 'käse', 255); ALTER TABLE shop.orders CHANGE note remark TEXT`,
	`INSERT INTO shop.orders (id, remark) VALUES (3, 'remarked'); RENAME TABLE shop.items TO shop.goods`,
	`INSERT INTO shop.goods VALUES (2, 'bread', 0); ALTER TABLE shop.customers DROP COLUMN city`,
	`INSERT INTO shop.customers VALUES (5, 'Cy', 'a'); TRUNCATE TABLE shop.goods; DROP TABLE shop.goods`,
}

// lastRow is a text in the last row of the tables, in the order in which clients read them.
const lastRow = "größer"

// undo restores the tables to their state before changes.
const undo = `DELETE FROM shop.orders WHERE id IN (2, 3); ALTER TABLE shop.orders CHANGE remark note TEXT;
	DELETE FROM shop.customers WHERE id > 3`
