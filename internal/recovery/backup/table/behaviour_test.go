package table

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/schema"
	"kingbus/test/kit/mysqltest"
)

// The functions in this file are parts of TestRealServers.

func (p pair) both(sql string) {
	p.Helper()
	p.exec(p.old, sql)
	p.exec(p.source, sql)
}

// exactDefinitions has what SHOW CREATE TABLE loses. The foreign key causes an ALTER TABLE, which loses it again.
func exactDefinitions(p pair) {
	p.exec(p.old, `CREATE DATABASE x CHARSET utf8mb4 COLLATE utf8mb4_bin; CREATE TABLE x.t (id INT PRIMARY KEY,
		icon VARCHAR(9) NOT NULL DEFAULT '👍''\\', wide CHAR(2) CHARSET utf16 DEFAULT '👍', note TEXT DEFAULT ('👍é'),
		mood ENUM('ok', '😀', '?', '😢') DEFAULT '😢', tags SET('b', '😀', 'a?') DEFAULT '😀,b',
		raw ENUM(x'ff', x'41') CHARSET binary, w FLOAT DEFAULT 1234567, n FLOAT NOT NULL DEFAULT -151.20929,
		v VARCHAR(20) AS (CONCAT(icon, '𐍈')) VIRTUAL, CHECK (icon <> '💩'), up INT, FOREIGN KEY (up) REFERENCES t (id))`)
	p.says(p.restore("x.t", "").Warnings)
	p.both("INSERT INTO x.t (id) VALUES (1); INSERT INTO x.t (id, icon, mood, tags, raw) VALUES (2, '????', 2, 7, 1)")
	p.same("SELECT HEX(icon), HEX(wide), HEX(note), HEX(mood), HEX(tags), HEX(raw), w * 1e0, n * 1e0, HEX(v) " +
		"FROM x.t ORDER BY id")
}

// zones has a source outside of UTC. In UTC, the two orders would be on the same day.
func zones(p pair) {
	p.exec(p.old, `CREATE DATABASE z; USE z; SET time_zone = '+08:00';
		CREATE TABLE orders (at TIMESTAMP NULL, day DATE AS (DATE(at)) VIRTUAL, hour INT AS (HOUR(at)) STORED,
			w FLOAT DEFAULT 1234567, UNIQUE (day), KEY (hour), CONSTRAINT early CHECK (HOUR(at) <> 17));
		INSERT INTO orders (at) VALUES ('2026-03-10 23:00'), ('2026-03-11 01:00'); SET time_zone = '+00:00';
		CREATE TABLE in_utc (at TIMESTAMP NULL, hour INT AS (HOUR(at)) STORED);
		INSERT INTO in_utc (at) VALUES ('2026-03-10 23:00');
		CREATE TABLE once (at TIMESTAMP NULL, day DATE AS (DATE(at)) VIRTUAL, UNIQUE (day));
		INSERT INTO once (at) VALUES ('2026-03-10 23:00'), ('2026-03-11 01:00')`+
		strings.Repeat(", (NULL)", 2*batchRows))
	err := connect(p.old, "dba")(p.Context(), func(c mysqlctl.Conn) error { // as after the replay of a whole server
		tables, err := schema.ZonedIndexes(p.Context(), c)
		slices.Sort(tables)
		p.says(tables, "`z`.`once`", "`z`.`orders`")
		return err
	})
	if err != nil {
		p.Error(err)
	}
	p.exec(p.source, "SET GLOBAL time_zone = '+08:00'")
	defer p.exec(p.source, "SET GLOBAL time_zone = DEFAULT")
	p.says(p.restore("z.*", "").Warnings, "z.in_utc do not fit", "z.once do not fit", "built in the zone +00:00",
		"of z.orders depends on the time zone, and was built in the zone +08:00")
	p.expect("SELECT hour, DEFAULT(w) DIV 1 FROM z.orders FORCE INDEX (day) WHERE day = '2026-03-11'", "[[1 1234567]]")
	p.expect("SELECT hour FROM z.in_utc", "[[23]]")
	p.same("SHOW CREATE TABLE z.orders")
	p.expect("DELETE FROM z.orders WHERE hour = 1; CHECK TABLE z.orders", "[[z.orders check status OK]]")
}

// loggedZone has a source with summer time. The hour after 02:00 occurs twice there on 25 October 2026. A replica
// would keep any other zone that it finds in the binlog.
func loggedZone(p pair) {
	p.exec(p.old, `CREATE DATABASE l; USE l; SET time_zone = '+00:00';
		CREATE TABLE t (id INT PRIMARY KEY, at TIMESTAMP(3) NULL DEFAULT '2026-07-01 12:00:00.5',
			zero TIMESTAMP NULL DEFAULT 0, up INT, FOREIGN KEY (up) REFERENCES t (id),
			hour INT AS (HOUR(at)) VIRTUAL, KEY (hour));
		INSERT INTO t (id, at) VALUES (1, '2026-10-25 00:30:00.25'), (2, '2026-10-25 01:30:00.25'), (3, 0), (4, NULL),
			(5, '1970-01-01 00:00:01'), (6, '2038-01-19 03:14:07');
		CREATE TABLE isam (id INT, at TIMESTAMP(3) NULL) ENGINE = MyISAM; INSERT INTO isam SELECT id, at FROM t;
		CREATE TABLE checked (at TIMESTAMP NULL, CHECK (HOUR(at) <> 20)); INSERT INTO checked SELECT at FROM t;
		CREATE VIEW v AS SELECT HOUR(at) AS h FROM t`)
	names := []string{"t", "isam", "checked"}
	if p.old.Server.Flavour.MariaDB() {
		names = append(names, "history")
		p.exec(p.source, "SET GLOBAL binlog_format = MIXED")
		defer p.exec(p.source, "SET GLOBAL binlog_format = ROW")
		p.exec(p.old, "CREATE TABLE l.history (n INT) WITH SYSTEM VERSIONING PARTITION BY SYSTEM_TIME "+
			"INTERVAL 1 YEAR STARTS '2020-01-01' PARTITIONS 2; INSERT INTO l.history VALUES (1)")
	}
	p.exec(p.source, `USE mysql; INSERT INTO time_zone VALUES (9001, 'N');
		INSERT INTO time_zone_name VALUES ('Summer/Time', 9001);
		INSERT INTO time_zone_transition_type VALUES (9001, 0, 3600, 0, 'W'), (9001, 1, 7200, 1, 'S');
		INSERT INTO time_zone_transition VALUES (9001, 1774746000, 1), (9001, 1792890000, 0);
		SET GLOBAL time_zone = 'Summer/Time'; FLUSH BINARY LOGS`)
	defer p.exec(p.source, "SET GLOBAL time_zone = DEFAULT; USE mysql; DELETE FROM time_zone; "+
		"DELETE FROM time_zone_name; DELETE FROM time_zone_transition_type; DELETE FROM time_zone_transition")
	defer p.both("DROP DATABASE l")
	p.says(p.restore("l.*", "").Warnings, "an index of l.t")
	p.expect("SELECT id FROM l.t FORCE INDEX (hour) WHERE hour = 2 ORDER BY id", "[[1] [2]]")
	for _, name := range names {
		p.same("SET time_zone = '+00:00'; SHOW CREATE TABLE l." + name + "; SELECT * FROM l." + name + " ORDER BY 1")
	}
	files, err := p.source.BinlogFiles(p.Context())
	if err != nil {
		p.Fatal(err)
	}
	logged, err := os.ReadFile(filepath.Join(p.source.DataDir, files[len(files)-1].Name))
	const timeZoneCode = "\x05" // of a Query event. The length follows
	if err != nil || !bytes.Contains(logged, []byte(timeZoneCode+"\x0bSummer/Time")) {
		p.Fatalf("the binlog lacks the zone of the source: %v", err)
	}
	if _, rest, found := bytes.Cut(logged, []byte(timeZoneCode+"\x06"+utc)); found {
		p.Errorf("the binlog has a statement in UTC: %.200q", rest)
	}
}

// relatedObjects restores a table whose surroundings have changed.
func relatedObjects(p pair) {
	p.both(`CREATE DATABASE r; CREATE DATABASE rr; USE r; CREATE TABLE users (id INT PRIMARY KEY);
		CREATE TABLE log (n INT); CREATE TABLE stock (n INT, reserved INT);
		CREATE TABLE orders (id INT PRIMARY KEY, u INT, FOREIGN KEY (u) REFERENCES users (id));
		CREATE TABLE rr.items (o INT, FOREIGN KEY (o) REFERENCES r.orders (id));
		CREATE TABLE bills (o INT, CONSTRAINT billed FOREIGN KEY (o) REFERENCES orders (id));
		CREATE DEFINER = gone@nowhere TRIGGER logs AFTER INSERT ON orders FOR EACH ROW INSERT INTO log VALUES (1);
		CREATE TRIGGER counts AFTER UPDATE ON orders FOR EACH ROW UPDATE stock SET reserved = 1;
		CREATE VIEW rr.recent AS SELECT id FROM r.orders; CREATE VIEW open AS SELECT id FROM orders;
		CREATE PROCEDURE unrelated() DO 1`)
	p.exec(p.source, `USE r; SET foreign_key_checks = 0; INSERT INTO rr.items VALUES (7); DROP VIEW rr.recent;
		ALTER TABLE orders ADD late INT; ALTER VIEW open AS SELECT late FROM orders; DROP PROCEDURE unrelated;
		ALTER TABLE bills DROP FOREIGN KEY billed; ALTER TABLE stock DROP reserved; DROP TABLE orders, users, log`)
	plan := p.restore("r.orders", "")
	p.says(plan.Doubts.Texts(), "trigger r.logs fails until you create its definer", "r.stock has no more: reserved",
		"r.logs names the table r.log.", "view rr.recent has used r.orders",
		"lacks its parent r.users", "rows of rr.items without their parent in r.orders: 1", "foreign key billed",
		"view r.open cannot be read")
	p.runScript(p.source, plan)
	p.same("SHOW CREATE VIEW rr.recent", "SHOW CREATE TABLE r.bills")
}

// keptTables restores a database of which an application has created some objects again. The source refuses a
// function, so the script has to create it.
func keptTables(p pair) {
	p.exec(p.old, `CREATE DATABASE e; USE e; CREATE TABLE orders (n INT); CREATE TABLE users (n INT);
		CREATE TABLE jobs (n INT); INSERT INTO orders VALUES (1); INSERT INTO jobs VALUES (1);
		CREATE TRIGGER t BEFORE INSERT ON orders FOR EACH ROW SET NEW.n = 2; CREATE PROCEDURE p() DO 1;
		SET GLOBAL log_bin_trust_function_creators = 1;`+
		"CREATE FUNCTION f() RETURNS TEXT CHARSET utf8mb4\nBEGIN -- why;\n\tRETURN '$$?\r\n😀\\\\';\nEND")
	p.exec(p.source, `CREATE DATABASE e; USE e; CREATE TABLE orders (n INT); INSERT INTO orders VALUES (5);
		CREATE TABLE jobs (n INT); SET GLOBAL log_bin_trust_function_creators = 0`)
	p.later = Later{tables: map[string]string{temporaryName("orders"): "A:7"}}
	plan := p.restore("e.*", "")
	p.says(plan.Missing, "rows of e.orders, because A:7 has removed them", "trigger e.t,", "function e.f, because")
	p.says(plan.Doubts.Texts(), "e.jobs had rows, and stays empty")
	p.exec(p.source, "SET GLOBAL log_bin_trust_function_creators = 1")
	p.runScript(p.source, plan)
	p.same("SHOW CREATE FUNCTION e.f", "SELECT HEX(e.f())",
		"INSERT INTO e.orders VALUES (0); SELECT n FROM e.orders WHERE n = 2")
}

// runScript runs the script of a plan as its first lines say.
func (p pair) runScript(i *mysqltest.Instance, plan *Plan) {
	p.Helper()
	client := i.Tool(p.Context(), "mysql", "--socket", i.Socket, "--user", "root", "--binary-mode", "--comments")
	client.Stdin = strings.NewReader(plan.Script())
	if out, err := client.CombinedOutput(); err != nil {
		p.Fatalf("%v: %s\n%s", err, out, plan.Script())
	}
}
