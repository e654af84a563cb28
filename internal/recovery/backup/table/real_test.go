package table

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/test/kit/columntest"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
)

func TestMain(m *testing.M) { mysqltest.Pooled(m).Run() }

// pair is a restored server and a source.
type pair struct {
	*testing.T
	old, source *mysqltest.Instance
	user        string // at the source
	progress    Progress
	later       Later
	flavour     mysqltest.Flavour
	replica     *mysqltest.Instance
	exclude     []string
	donor       string
}

func connect(i *mysqltest.Instance, user string) Source {
	s := mysqlctl.Server{Name: i.Name, Host: i.Host, Port: uint16(i.Port), User: user, Password: "secret"}
	return func(ctx context.Context, f func(mysqlctl.Conn) error) error {
		return mysqlctl.Patiently(nil).On(ctx, s, f)
	}
}

func (p pair) exec(i *mysqltest.Instance, sql string) {
	p.Helper()
	if err := i.Exec(p.Context(), "SET NAMES utf8mb4, sql_mode = 'NO_AUTO_VALUE_ON_ZERO';"+sql); err != nil {
		p.Fatal(err)
	}
}

func (p pair) query(i *mysqltest.Instance, sql string) string {
	p.Helper()
	rows, err := i.Query(p.Context(), sql)
	if err != nil {
		p.Fatal(err)
	}
	return fmt.Sprint(rows)
}

func (p pair) expect(sql, want string) {
	p.Helper()
	if got := p.query(p.source, sql); got != want {
		p.Errorf("%s:\n got %.3000s\nwant %.3000s", sql, got, want)
	}
}

func (p pair) same(queries ...string) {
	p.Helper()
	for _, sql := range queries {
		p.expect(sql, p.query(p.old, sql))
	}
}

func (p pair) try(ctx context.Context, table, as string) (plan *Plan, _ error) {
	r, err := ParseRequest(table, as)
	if err = errors.Join(err, r.Exclude(p.exclude...)); err != nil {
		return nil, err
	}
	r.Donor = p.donor
	source := connect(p.source, p.user)
	err = connect(p.old, "dba")(ctx, func(old mysqlctl.Conn) error {
		err := source(ctx, func(c mysqlctl.Conn) (err error) {
			plan, err = r.Plan(ctx, old, c, p.later)
			return err
		})
		if err != nil {
			return err
		}
		plan.Managed = func(ctx context.Context, f func(mysqlctl.Conn) error) error {
			return errors.Join(source(ctx, f), connect(p.replica, "dba")(ctx, f))
		}
		return plan.Apply(ctx, old, source, p.progress)
	})
	return plan, err
}

func (p pair) restore(table, as string) *Plan {
	p.Helper()
	plan, err := p.try(p.Context(), table, as)
	if err != nil {
		p.Fatal(err)
	}
	return plan
}

func (p pair) refused(table, as, why string) {
	p.Helper()
	if _, err := p.try(p.Context(), table, as); err == nil || !strings.Contains(err.Error(), why) {
		p.Errorf("%s: got %v, want %q", table, err, why)
	}
}

func (p pair) says(lines []string, want ...string) {
	p.Helper()
	if !slices.EqualFunc(lines, want, strings.Contains) {
		p.Errorf("got %q, want %q", lines, want)
	}
}

func start(t *testing.T, f mysqltest.Flavour, name string) *mysqltest.Instance {
	i := mysqltest.Start(t, mysqltest.Options{Flavour: f, Name: name})
	pair{T: t}.exec(i, "CREATE USER dba IDENTIFIED BY 'secret'; GRANT ALL ON *.* TO dba")
	return i
}

func newPair(t *testing.T, f mysqltest.Flavour) pair {
	return pair{
		T: t, flavour: f, old: start(t, f, "old"), source: start(t, f, "source"), user: "dba",
		progress: func(string, uint64, uint64) {},
	}
}

// TestSmoke is the part of TestRealServers that `make test` runs.
func TestSmoke(t *testing.T) {
	need.NoRace(t)
	need.Smoke(t)
	foreignKeys(newPair(t, mysqltest.MySQL97))
}

func TestRealServers(t *testing.T) {
	need.MoreVersions(t)
	for _, f := range []mysqltest.Flavour{mysqltest.MySQL97, mysqltest.MariaDB118} {
		t.Run(string(f), func(t *testing.T) {
			p := newPair(t, f)
			for name, test := range map[string]func(pair){
				"types": allTypes, "table": droppedTable, "database": droppedDatabase, "failures": failures,
				"keys": foreignKeys, "definitions": exactDefinitions, "zones": zones, "related": relatedObjects,
				"kept": keptTables, "logged": loggedZone, "old": oldTables, "stopwords": stopwords,
				"sequences": sequences, "json": documents, "grants": routineGrants,
			} {
				if name == "json" && p.flavour.MariaDB() { // it stores JSON as text, which allTypes covers
					continue
				}
				t.Run(name, func(t *testing.T) {
					p.T = t
					test(p)
				})
			}
		})
	}
}

// allTypes lets the server judge the copy of each type.
func allTypes(p pair) {
	g := columntest.New(p.T, rand.New(rand.NewPCG(1, 2)), p.old)
	p.exec(p.old, "CREATE DATABASE types")
	var checks []string
	for types := range slices.Chunk(g.Types(), 12) {
		types = slices.DeleteFunc(types, func(t columntest.Type) bool { return t.Name == "JSON" })
		name := fmt.Sprint("types.t", len(checks))
		sql := "CREATE TABLE " + name + " (id INT PRIMARY KEY"
		for i, t := range types {
			sql += fmt.Sprintf(", c%d %s", i, t.SQL)
		}
		sql += "); INSERT INTO " + name + " VALUES (-1" + strings.Repeat(", NULL", len(types))
		for id := range 20 {
			sql += fmt.Sprint("), (", id)
			for _, t := range types {
				sql += ", " + t.Value()
			}
		}
		p.exec(p.old, sql+")")
		checks = append(checks, "CHECKSUM TABLE "+name)
	}
	p.exec(p.old, `USE types; CREATE TABLE docs (id SERIAL, j JSON); INSERT INTO docs (j) VALUES ('"1.50"'), ('1.5'),
		(JSON_OBJECT('price', 12345678901234567890.10, 'at', NOW(), 'it''s\\', JSON_ARRAY(TRUE, NULL, 1e0/3, '(')));
		CREATE TABLE zone (at TIMESTAMP NULL); INSERT INTO zone VALUES ('2026-01-01 23:00:00')`)
	var warnings []string
	if !p.old.Server.Flavour.MariaDB() {
		p.exec(p.old, `SET time_zone = '+05:00'; ALTER TABLE types.zone ADD day DATE AS (DATE(at)) STORED`)
		warnings = []string{"generated column of types.zone"}
	}
	p.says(p.restore("types.*", "").Warnings, warnings...)
	p.same(append(checks, "SELECT j FROM types.docs ORDER BY id")...)
}

const shop = `CREATE DATABASE shop; USE shop; CREATE TABLE stock (n INT); INSERT INTO stock VALUES (100);
	CREATE TABLE customers (id INT PRIMARY KEY); INSERT INTO customers VALUES (1), (2);
	CREATE TABLE orders (id INT AUTO_INCREMENT PRIMARY KEY, c INT, f FLOAT, note TEXT INVISIBLE COMMENT 'a,\n) b',
		twice DOUBLE AS (2 * f) STORED, previous INT, CONSTRAINT positive CHECK (f > 0),
		FOREIGN KEY (c) REFERENCES customers (id) ON DELETE CASCADE,
		CONSTRAINT chain FOREIGN KEY (previous) REFERENCES orders (id)) AUTO_INCREMENT = 50;
	CREATE TABLE items (o INT, FOREIGN KEY (o) REFERENCES orders (id));
	CREATE TRIGGER a AFTER INSERT ON orders FOR EACH ROW UPDATE stock SET n = n - 1;
	SET sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ANSI_QUOTES';
	CREATE TRIGGER shop."b" AFTER INSERT ON shop."orders" FOR EACH ROW PRECEDES a UPDATE stock SET n = 2 * "n";
	INSERT INTO orders (id, c, f, note, previous) VALUES (3, 2, 1234567, 'b', NULL), (0, 1, 151.20929, 'ä😀', 3);`

func droppedTable(p pair) {
	p.exec(p.old, shop)
	p.exec(p.source, shop)
	p.refused("shop.orders", "", "never replaces a table. --as shop.orders_old")
	p.refused("shop.Orders", "", "did not exist")
	beside := p.restore("shop.orders", "orders_old").Tables[0]
	if beside.Rows != 2 || len(beside.Triggers)+len(beside.ForeignKeys) > 0 {
		p.Errorf("the copy is %+v", beside)
	}
	p.exec(p.source, "USE shop; SET foreign_key_checks = 0; DROP TABLE orders; DELETE FROM customers WHERE id = 2;"+
		"CREATE USER few IDENTIFIED BY 'secret'; GRANT SELECT ON shop.* TO few")
	p.user = "few"
	p.refused("shop.orders", "", "lacks INSERT, CREATE, ALTER, DROP ON `shop`.*")
	p.exec(p.source, "GRANT ALL ON shop.* TO few")
	p.refused("shop.orders", "", "to create the triggers")
	p.restore("shop.orders", "orders_few")
	p.user = "dba"
	p.says(p.restore("shop.orders", "").Warnings, "without their parent in shop.customers: 1.")
	p.same("SHOW CREATE TABLE shop.orders", "SELECT id, c, f * 1e0, HEX(note), twice FROM shop.orders ORDER BY id",
		"SELECT n FROM shop.stock")
	for _, i := range []*mysqltest.Instance{p.old, p.source} {
		p.exec(i, "USE shop; INSERT INTO orders (c, previous) VALUES (1, 0); INSERT INTO items VALUES (50)")
	}
	p.same("SELECT n FROM shop.stock")
	for _, orphan := range []string{"items VALUES (7)", "orders (c) VALUES (7)", "orders (previous) VALUES (7)"} {
		var refused *mysqltest.SQLError
		if err := p.source.Exec(
			p.Context(),
			"INSERT INTO shop."+orphan,
		); !errors.As(err, &refused) ||
			refused.Code != 1452 {
			p.Errorf("%s: %v", orphan, err)
		}
	}
}

func droppedDatabase(p pair) {
	p.exec(p.old, "CREATE DATABASE `a.ö` CHARSET latin1; USE `a.ö`;"+`
		CREATE TABLE z (id INT PRIMARY KEY); INSERT INTO z VALUES (1);
		CREATE TABLE child (z INT, FOREIGN KEY (z) REFERENCES z (id) ON DELETE CASCADE);
		INSERT INTO child VALUES (1), (1);
		CREATE TABLE parts (n INT) PARTITION BY HASH (n) PARTITIONS 2; INSERT INTO parts VALUES (1), (2);
		CREATE TABLE isam (n INT) ENGINE = MyISAM; INSERT INTO isam VALUES (1);
		CREATE TABLE merged (n INT) ENGINE = MERGE UNION = (isam) INSERT_METHOD = LAST;
		CREATE FUNCTION f() RETURNS TEXT DETERMINISTIC RETURN 'ä'; CREATE PROCEDURE f() DO 1;
		CREATE VIEW v2 AS SELECT f() AS f FROM z; CREATE VIEW v1 AS SELECT f FROM v2;
		CREATE TABLE gone (n INT); CREATE VIEW broken AS SELECT n FROM gone; DROP TABLE gone;
		CREATE EVENT enable ON SCHEDULE EVERY 1 DAY STARTS NOW() + INTERVAL 1 DAY DO DELETE FROM z`)
	checks := []string{
		"SHOW CREATE DATABASE `a.ö`", "SELECT HEX(f) FROM `a.ö`.v1", "SHOW CREATE TABLE `a.ö`.parts",
		"CHECKSUM TABLE `a.ö`.child, `a.ö`.parts, `a.ö`.isam", "CALL `a.ö`.f()",
	}
	if p.old.Server.Flavour.MariaDB() {
		p.exec(p.old, "USE `a.ö`;"+`CREATE SEQUENCE s NOCACHE;
			CREATE TABLE h (id INT PRIMARY KEY DEFAULT NEXTVAL(s), n INT, b BLOB UNIQUE) WITH SYSTEM VERSIONING;
			CREATE TABLE named (n INT REFERENCES h (id), b TIMESTAMP(6) AS ROW START, e TIMESTAMP(6) AS ROW END,
				PERIOD FOR SYSTEM_TIME (b, e)) WITH SYSTEM VERSIONING;
			INSERT INTO h (n) VALUES (1), (2); UPDATE h SET n = 3; INSERT INTO named (n) VALUES (1); DELETE FROM named`)
		checks = append(checks, "SELECT *, row_start, row_end FROM `a.ö`.h FOR SYSTEM_TIME ALL ORDER BY id, n",
			"SELECT * FROM `a.ö`.named FOR SYSTEM_TIME ALL", "SELECT NEXTVAL(`a.ö`.s)")
	}
	plan := p.restore("`a.ö`.*", "")
	p.says(plan.Missing, "merged, because its engine", "view a.ö.broken")
	p.says(plan.Warnings, "event a.ö.enable is disabled: ALTER DEFINER=")
	p.same(checks...)
	p.expect("SELECT STATUS FROM information_schema.EVENTS", "[[DISABLED]]")
	p.exec(p.source, "USE `a.ö`; DELETE FROM z; DROP TABLE parts")
	if again := p.restore("`a.ö`.*", ""); len(again.Tables) != 1 || !slices.Contains(again.Existing, "a.ö.z") {
		p.Errorf("the second plan is %+v", again)
	}
	p.expect("SELECT COUNT(*) FROM `a.ö`.child", "[[0]]")
	p.restore("`a.ö`.*", "older.*")
	p.expect("SELECT COUNT(*) FROM older.child", "[[2]]")
	p.refused("`a.ö`.*", "older.*", "never replaces")
}

// failures disturbs a copy. No table may appear, and none may be replaced.
func failures(p pair) {
	p.exec(
		p.old,
		"CREATE DATABASE d; CREATE TABLE d.t (n INT); INSERT INTO d.t VALUES (1)"+strings.Repeat(", (1)", 2500),
	)
	during := func(f func()) {
		p.progress = func(step string, done, _ uint64) {
			if step == "copying d.t" && done == batchRows {
				f()
			}
		}
	}
	other := p
	ctx, interrupt := context.WithCancel(p.Context())
	defer interrupt()
	during(func() {
		other.refused("d.t", "", "another restore writes into d")
		interrupt()
	})
	if _, err := p.try(ctx, "d.t", ""); !errors.Is(err, context.Canceled) {
		p.Errorf("after an interruption: %v", err)
	}
	p.expect("SHOW TABLES IN d", "[]")

	during(func() {
		p.exec(p.source, "UPDATE d."+strings.Trim(p.query(p.source, "SHOW TABLES IN d"), "[]")+" SET n = 2 LIMIT 1")
	})
	p.refused("d.t", "", "copied rows differ")
	p.expect("SHOW TABLES IN d", "[]")

	fence := "SET GLOBAL super_read_only = ON"
	if p.source.Server.Flavour.MariaDB() {
		fence = "SET GLOBAL read_only = ON"
	}
	during(func() { p.exec(p.source, fence) })
	p.refused("d.t", "", "remain until you drop them")
	p.expect("SELECT COUNT(*) FROM d."+strings.Trim(p.query(p.source, "SHOW TABLES IN d"), "[]"), "[[1000]]")
	p.exec(p.source, "SET GLOBAL read_only = OFF")

	during(func() { p.exec(p.source, "CREATE TABLE d.t (new INT)") })
	p.refused("d.t", "", "already exists")
	p.expect("SHOW TABLES IN d", "[[t]]")
	p.expect("SELECT COUNT(new) FROM d.t", "[[0]]")
}

// foreignKeys has children before and after their parent, a cycle, a self-reference, and a parent and a child in
// another database. Each key must work at once, in both directions.
func foreignKeys(p pair) {
	const tables = `CREATE DATABASE k; CREATE DATABASE other; USE k; SET foreign_key_checks = 0;
		CREATE TABLE other.teams (id INT PRIMARY KEY); INSERT INTO other.teams VALUES (1), (2);
		CREATE TABLE users (id INT PRIMARY KEY, cart INT, boss INT, team INT,
			FOREIGN KEY (cart) REFERENCES carts (id) ON DELETE SET NULL,
			FOREIGN KEY (boss) REFERENCES users (id) ON DELETE SET NULL,
			FOREIGN KEY (team) REFERENCES other.teams (id) ON DELETE CASCADE);
		CREATE TABLE carts (id INT PRIMARY KEY, u INT, FOREIGN KEY (u) REFERENCES users (id) ON DELETE CASCADE);
		CREATE TABLE visits (u INT, FOREIGN KEY (u) REFERENCES users (id) ON DELETE CASCADE);
		CREATE TABLE other.logins (u INT, FOREIGN KEY (u) REFERENCES k.users (id) ON DELETE CASCADE);
		INSERT INTO users VALUES (1, NULL, NULL, 1), (2, 1, 1, 1), (3, NULL, NULL, 2);
		INSERT INTO carts VALUES (1, 1), (2, 2), (3, 3); INSERT INTO visits VALUES (1), (2), (3);
		INSERT INTO other.logins VALUES (1), (2), (3)`
	p.exec(p.old, tables)
	p.exec(p.source, tables+"; DROP DATABASE k")
	p.says(p.restore("k.*", "").Warnings)
	for _, i := range []*mysqltest.Instance{p.old, p.source} {
		p.exec(i, "DELETE FROM k.users WHERE id = 1; DELETE FROM other.teams WHERE id = 2")
	}
	for _, name := range []string{"k.users", "k.carts", "k.visits", "other.logins"} {
		p.same("SELECT * FROM "+name+" ORDER BY 1", "SHOW CREATE TABLE "+name)
	}
}
