package server

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/sql"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/audittest"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/wait"
)

const cardNumber = "4111111111111111"

// markBinlog gives a rig a row and a statement with the card number.
func (r *rig) markBinlog(t *testing.T) {
	u, err := gtid.ParseUUID(sourceUUID)
	if err != nil {
		t.Fatal(err)
	}
	w := &binlogtest.Writer{UUID: u, ServerID: 7, Time: 1700000000, Checksum: binlog.ChecksumCRC32}
	w.Transaction(w.Transaction(nil, 100), 100) // the source has purged these
	r.follow(laggingSource(t, "ON"))
	r.begin(w, 1)
	r.appendMade(w.Execute(w.Change(nil, "t", binlog.TypeWriteRows, []byte(cardNumber)), "DROP TABLE t"+cardNumber))
	r.awaitEnd()
}

// declared returns what the group of a pattern matches in a file with code.
func declared(t *testing.T, file, pattern string) (names []string) {
	code, err := os.ReadFile(file)
	for _, m := range regexp.MustCompile(pattern).FindAllSubmatch(code, -1) {
		names = append(names, string(m[1]))
	}
	if len(names) < 10 {
		t.Fatalf("%s has only %v: %v", file, names, err)
	}
	return names
}

// auditedStatements returns statements with the action of their lines. "" means no line.
func auditedStatements() [][2]string {
	return [][2]string{
		{"/* */", ""}, {"SELECT 1", ""}, {"DO 1", ""}, {"USE mysql", ""}, {"BEGIN", ""}, {"SET @a = 1", ""},
		{"SHOW REPLICA STATUS", ""}, {"SHOW GLOBAL STATUS", ""}, {"INSERT INTO t VALUES (1)", ""},
		{"PREPARE p FROM 'SHOW BINLOG EVENTS'", ""}, {"EXECUTE p", "SHOW BINLOG EVENTS"}, {"DEALLOCATE PREPARE p", ""},
		{"CREATE USER u IDENTIFIED BY '$'", "CREATE USER.*result=ok.*names=u@%"},
		{"SET PASSWORD FOR u = '$'", "ALTER USER"}, {"GRANT SUPER ON *.* TO u", "GRANT.*SUPER.*u@%"},
		{"DROP USER '$'", "DROP USER.*result=failed.*code=1396"},
		{"CHANGE MASTER TO MASTER_PASSWORD='$'", "CHANGE REPLICATION SOURCE TO"},
		{"START REPLICA USER='u' PASSWORD='$'", "START REPLICA"}, {"RESET REPLICA", "RESET REPLICA"},
		{"SET @a = 1, GLOBAL read_only = '$'", "SET GLOBAL"}, {"RESET PERSIST", "RESET PERSIST"},
		{"KILL $", "KILL"}, {"FLUSH BINARY LOGS", "FLUSH"}, {"START NEW HISTORY", "START NEW HISTORY"},
		{"CREATE SLOT s FOR u", "CREATE SLOT"}, {"DROP SLOT s", "DROP SLOT"},
		{"PURGE BINARY LOGS TO '$'", "PURGE BINARY LOGS"}, {"UNINSTALL PLUGIN p", "UNINSTALL PLUGIN"},
	}
}

// TestEveryStatementIsAudited runs each kind of statement, each SHOW and a SELECT of each table. It takes their
// lists from the code. A result with the card number needs an audit line, and no line may have the number.
func TestEveryStatementIsAudited(t *testing.T) { virtual(t, testEveryStatementIsAudited) }

func testEveryStatementIsAudited(t *testing.T) {
	log := audittest.New()
	r := newUsersRig(t, func(c *Config) { c.Audit = log.Audit })
	r.markBinlog(t)
	c := dial(t, r.addr, "root", testPassword, wire.TLSRequired)
	synctest.Wait()
	log.Want(t, `action=login who="account root@%"`, "tls=true")
	kinds, handed := map[string]bool{}, 0
	run := func(text string) (lines string) {
		st, _ := r.server.list()[0].sql.Parse(text) // the session is idle
		kinds[fmt.Sprintf("%T", st)] = true
		columns, rows := answerText(t, c, text)
		synctest.Wait()
		lines = log.Take()
		hands := columns != "" && strings.Contains(rows, cardNumber)
		if hands {
			handed++
		}
		if hands && lines == "" || strings.Contains(lines, cardNumber) {
			t.Errorf("%s returns %q, and the audit log has %q", text, rows, lines)
		}
		return lines
	}
	const ast = "../../mysql/sql/ast.go"
	for _, what := range declared(t, ast, `ShowWhat = "(.*)"`) {
		run("SHOW " + what)
	}
	for what := range shows() {
		run("SHOW " + string(what))
	}
	for _, table := range declared(t, "tables.go", `"(\w+\.\w+)":`) {
		run("SELECT * FROM " + table)
	}
	for _, tc := range auditedStatements() {
		lines := run(strings.ReplaceAll(tc[0], "$", cardNumber))
		if (lines == "") != (tc[1] == "") || !regexp.MustCompile(tc[1]).MatchString(lines) {
			t.Errorf("%s: the audit log has %q, want %q", tc[0], lines, tc[1])
		}
	}
	for _, kind := range declared(t, ast, `func \(\*(\w+)\) statement`) {
		if !kinds["*sql."+kind] {
			t.Errorf("add a statement of the type %s to auditedStatements", kind)
		}
	}
	if handed < 2 || unaudited(&sql.Show{What: "LATER"}) {
		t.Errorf("%d statements have returned the number, or a new SHOW has no line", handed)
	}
}

// TestEveryCommandIsAudited sends each command of the protocol with the arguments of both dumps.
func TestEveryCommandIsAudited(t *testing.T) { virtual(t, testEveryCommandIsAudited) }

func testEveryCommandIsAudited(t *testing.T) {
	log, handed := audittest.New(), 0
	r := newRig(t, func(c *Config) { c.Audit, c.IdleTimeout = log.Audit, 50*time.Millisecond })
	r.markBinlog(t)
	for start, payload := range map[string][]byte{
		"start=binlog.000001:4":     dumpPayload("binlog.000001", 4, flagNonBlock, 9),
		"after_gtids=" + sourceUUID: dumpGTIDPayload("", 4, flagNonBlock, 9, encodeSet(t, sourceUUID+":1-2")),
	} {
		for cmd := range byte(64) {
			c := r.dialPlain()
			play(t, c, []step{{setCRC, "OK"}})
			log.Take()
			var got, p []byte
			for err := c.Command(append([]byte{cmd}, payload[1:]...)); err == nil; got = append(got, p...) {
				p, err = c.Conn().ReadPacket(1 << 20)
			}
			synctest.Wait()
			if strings.Contains(string(got), cardNumber) {
				handed++
				log.Want(t, "action=dump", "result=running", "result=ok", start, "end=binlog.000001:")
			}
		}
	}
	if handed != 2 {
		t.Errorf("%d commands have returned the number", handed)
	}
}

// TestAuditOfRefusals: refused logins, statements and dumps have lines. An unknown name is left out.
func TestAuditOfRefusals(t *testing.T) { virtual(t, testAuditOfRefusals) }

func testAuditOfRefusals(t *testing.T) {
	log := audittest.New()
	r := newUsersRig(t, func(c *Config) { c.Audit = log.Audit })
	answerText(t, dial(t, r.addr, "root", testPassword, wire.TLSRequired), "CREATE USER u IDENTIFIED BY 'p'")
	for user, who := range map[string]string{"u": `who="account u@%"`, cardNumber: "who=unknown"} {
		_, err := tryLogin(t,
			wire.ClientConfig{Address: r.addr, User: user, Password: []byte(cardNumber), TLSMode: wire.TLSRequired})
		if lines := log.Want(t, who, "result=denied", "code=1045"); err == nil || strings.Contains(lines, cardNumber) {
			t.Errorf("%v: %s", err, lines)
		}
	}
	c := dial(t, r.addr, "u", "p", wire.TLSRequired)
	answerText(t, c, "SHOW BINLOG EVENTS")
	log.Want(t, "SHOW BINLOG EVENTS", "result=denied", "code=1227")
	packets(t, c, dumpPayload("", 4, flagNonBlock, 9))
	log.Want(t, "action=dump", "result=denied", "code=1227")
	packets(t, c, []byte{wire.ComProcessKill, 1, 0, 0, 0})
	log.Want(t, "action=KILL", "result=denied")
}

// TestAuditOfForwardedReads: each way to a table is in the sum of its session.
func TestAuditOfForwardedReads(t *testing.T) {
	log := audittest.New()
	r := newReadsRigWith(t, func(t testing.TB, change ...func(*Config)) *rig {
		return newRig(t, append(change, func(c *Config) { c.Audit = log.Audit })...)
	})
	const query = "SELECT MIN(name) FROM shop.customers WHERE name <> " + cardNumber
	check := func(c *wire.Client, want string) {
		_ = c.Close()
		lines, end := "", regexp.MustCompile(`action=forwardedReads .* result=ok session=\d+ `+want+"\n")
		wait.For(t, want, func() error {
			lines += log.Take()
			return wait.That(end.MatchString(lines) && !strings.Contains(lines, cardNumber), "%s", lines)
		})
	}
	for statements, want := range map[string]string{
		"SET @a = (" + query + ")":                 "statements=1 tables=shop.customers",
		"PREPARE p FROM '" + query + "';EXECUTE p": `statements=\d tables=shop.customers`,
		query + ";USE shop;SELECT 1 FROM orders;SELECT x" + cardNumber + " FROM orders": "statements=3 " +
			"tables=shop.customers,shop.orders failed=1",
	} {
		c := r.dial()
		for text := range strings.SplitSeq(statements, ";") {
			answerText(t, c, text)
		}
		check(c, want)
	}
	c := r.dial()
	s, err := prepare(t, c, query)
	if err != nil {
		t.Fatal(err)
	}
	packets(t, c, append(s.head(wire.ComStmtExecute), 0, 1, 0, 0, 0))
	check(c, "statements=2 tables=shop.customers")
}
