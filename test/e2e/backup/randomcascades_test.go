package backup

import (
	"errors"
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
)

var mistakes = flag.Int("mistakes", 0, "random mistakes in TestRandomCascades, on each server of -flavours")

// cascadeFlavours returns the servers of -flavours. CI takes only the last one.
func cascadeFlavours(t *testing.T) []string {
	names := strings.Split(*flavours, ",")
	if *mistakes > 0 {
		return names
	}
	return need.More(t, names[len(names)-1:], names)
}

// TestRandomCascades makes mistakes in random schemas, and compares each schema with a twin that never had them.
//
// All schemas share one backup. One command undoes the mistakes of a round, so it starts one scratch server. Each
// mistake has cascaded, and the command must not refuse. Between the transactions of the mistakes, other people work on
// both twins, also on the rows that a later mistake will hit.
func TestRandomCascades(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	total := *mistakes
	if total == 0 {
		total = need.More(t, 12, 200)
	}
	for _, flavour := range cascadeFlavours(t) {
		t.Run(flavour, func(t *testing.T) {
			u := newUndoer(t, flavour)
			u.execute(u.app, "SET GLOBAL innodb_flush_log_at_trx_commit = 0, GLOBAL sync_binlog = 0")
			rounds := min(4, 1+total/20)
			webs := make([]*web, max(3, total/rounds/2))
			for i := range webs {
				webs[i] = u.newWeb(i, codeTypes[i%len(codeTypes)])
			}
			padded := make([]*web, len(paddedTypes)*(1+total/100))
			for i := range padded {
				padded[i] = u.newWeb(len(webs)+i, paddedTypes[i%len(paddedTypes)])
			}
			u.create(u.source)
			for round := range rounds {
				u.round(webs, round, (total+round)/rounds)
			}
			for _, w := range padded {
				w.exactOrRefused()
			}
		})
	}
}

// round makes n mistakes, and undoes them.
func (u *undoer) round(webs []*web, round, n int) {
	for _, w := range webs {
		if round == 2 { // t0 is an ancestor of all tables, so from now on the full replay leads up to the mistakes
			w.both("ALTER TABLE t0 ADD migrated INT DEFAULT 7")
		}
	}
	compress := "SET binlog_transaction_compression = %t"
	if u.flavour.MariaDB() {
		compress = "SET GLOBAL log_bin_compress = %t, GLOBAL log_bin_compress_min_len = 10"
	}
	u.execute(u.app, fmt.Sprintf(compress, round == 1 || round == 2))
	for _, w := range webs {
		w.hit = nil
		for range 4 {
			w.work(true)
		}
	}
	var names []string
	made, hidden := 0, 0
	for tries := 0; made < n; tries++ {
		if tries > 100*n {
			u.Fatalf("the schemas allow only %d of %d mistakes", made, n)
		}
		w := webs[u.random.IntN(len(webs))]
		if transactions, rows := w.mistake(); rows > 0 {
			names, made, hidden = append(names, transactions...), made+1, hidden+rows
		}
	}
	if round%2 == 1 {
		names = append(names, "--skip-changed")
	}
	out := u.restore(names...)
	found, _ := strconv.Atoi(regexp.MustCompile(`from the backup \S+: (\d+)`).FindStringSubmatch(out)[1])
	full := regexp.MustCompile(`full, because|full replay`).MatchString(out)
	u.Logf("round %d: %d mistakes in %d transactions, with %d row changes of cascades; full replay: %t", round, made,
		len(names)-round%2, found, full)
	if full != (round >= 2) {
		u.Errorf("only the migration needs the full replay:\n%s", out)
	}
	if found < hidden {
		u.Errorf("the first statements alone have cascaded to %d rows", hidden)
	}
	for _, w := range webs {
		w.compare()
	}
}

func (w *web) compare() {
	if wrong := difference(w.dump(w.name, w.names()...), w.dump(w.name+"_twin", w.names()...)); len(wrong) > 0 {
		w.Fatalf("%s has wrong rows: %q\n%s", w.name, wrong, strings.Join(w.log, ";\n"))
	}
}

// exactOrRefused empties the first table of a web with paddedTypes. The undo must be exact, or refuse.
func (w *web) exactOrRefused() {
	out, err := w.undo(w.commit("DELETE FROM "+w.name+".t0"), "--restore-cascades", "--out", "undo.sql")
	w.Logf("%+v: refused: %t", w.codes, err != nil)
	if err != nil {
		w.says(out, "would not be exact", "the spaces at their end")
		return
	}
	w.runScript()
	w.compare()
}

// codeType has the types of the text keys in a web.
type codeType struct {
	parent, child string
	// noPad chooses a collation in which spaces at the end count. full makes each code as long as its column.
	noPad, full bool
	// padded means that all foreign keys use codes, and that none restricts a delete.
	padded bool
}

var (
	// With codeTypes, InnoDB and SQL agree about the children of a row. With paddedTypes, they do not.
	codeTypes = []codeType{
		{parent: "CHAR", child: "VARCHAR"},
		{parent: "VARCHAR", child: "CHAR", noPad: true, full: true},
		{parent: "CHAR", child: "CHAR", noPad: true},
		{parent: "VARCHAR", child: "VARCHAR", noPad: true},
		{parent: "CHAR", child: "VARCHAR", noPad: true, full: true},
		{parent: "VARCHAR", child: "CHAR"},
		{parent: "VARCHAR", child: "VARCHAR"},
	}
	paddedTypes = []codeType{
		{parent: "CHAR", child: "VARCHAR", noPad: true, padded: true},
		{parent: "VARCHAR", child: "CHAR", noPad: true, padded: true},
	}
)

// text returns the type of a code, for CHAR or VARCHAR.
func (w *web) text(kind string) string {
	collation := "utf8mb4_general_ci"
	if w.codes.noPad && w.flavour.MariaDB() {
		collation = "utf8mb4_general_nopad_ci"
	} else if w.codes.noPad {
		collation = "utf8mb4_0900_ai_ci"
	}
	return kind + "(30) COLLATE " + collation
}

// code returns the expression for a new code.
func (w *web) code(unique string) string {
	if w.codes.full {
		return "RPAD(" + unique + ", 30, '_')"
	}
	return unique
}

// spell returns an expression by which a child can refer to a code.
func (w *web) spell(code string) string {
	code = fmt.Sprintf(w.pick("%s", "%s", "UPPER(%s)"), code)
	if w.codes.padded || !w.codes.noPad && w.random.IntN(2) == 0 {
		return "RPAD(" + code + ", 30, ' ')"
	}
	return code
}

// web is a schema with random foreign keys. Its rows are in families, which have their own ranges of IDs, and refer
// only to each other. So other people can work without conflicts with a mistake.
type web struct {
	*undoer
	name   string
	codes  codeType
	tables []webTable
	hit    []int // the families with a mistake
	step   int   // makes IDs, codes and times unique
	log    []string
}

type webTable struct {
	name    string
	keyless bool
	keys    []webKey
}

// webKey is a foreign key. Its columns in the child are the parent's ones after a prefix.
type webKey struct {
	prefix, parent string
	columns        []string
}

const familySize = 100_000

func (w *web) twins() []string {
	if w.logged {
		return []string{w.name}
	}
	return []string{w.name, w.name + "_twin"}
}

func (w *web) names() []string {
	names := []string{"audit"}
	for _, t := range w.tables {
		names = append(names, t.name)
	}
	return names
}

func (w *web) pick(list ...string) string { return list[w.random.IntN(len(list))] }

func (u *undoer) newWeb(number int, codes codeType) *web {
	w := &web{undoer: u, name: fmt.Sprint("w", number), codes: codes, tables: make([]webTable, 2+u.random.IntN(4))}
	parents := len(w.tables) - u.random.IntN(2) // the last table may have no key
	ddl := []string{"CREATE TABLE audit (step INT, id INT)"}
	for i := range w.tables {
		t := &w.tables[i]
		t.name, t.keyless = fmt.Sprint("t", i), i >= parents
		parts := []string{
			"id INT NOT NULL", "code " + w.text(codes.parent), "n INT DEFAULT 0",
			"at TIMESTAMP(3) DEFAULT NOW(3) ON UPDATE NOW(3)", "g INT AS (n + 1) " + w.pick("STORED", "VIRTUAL"),
		}
		parts = parts[:3+u.random.IntN(3)]
		if !t.keyless {
			parts = append(parts, "PRIMARY KEY (id)", "UNIQUE (code)", "UNIQUE (code, id)")
		}
		keys := min(i, 1) + u.random.IntN(3)
		if t.keyless && u.logged { // no applier can update a row without a key twice in one event
			keys = 1
		}
		for k := range keys {
			parent := u.random.IntN(parents)
			if k == 0 && i > 0 {
				parent = u.random.IntN(i)
			}
			key, definition := w.newKey(t.name, k, parent)
			t.keys, parts = append(t.keys, key), append(parts, definition...)
		}
		ddl = append(ddl, "CREATE TABLE "+t.name+" ("+strings.Join(parts, ", ")+")")
		if u.random.IntN(3) == 0 {
			ddl = append(ddl,
				fmt.Sprintf("CREATE TRIGGER %s_u BEFORE UPDATE ON %[1]s FOR EACH ROW SET NEW.n = NEW.n + 10", t.name),
				fmt.Sprintf("CREATE TRIGGER %s_d AFTER DELETE ON %[1]s FOR EACH ROW ", t.name)+
					"INSERT audit VALUES (@step, OLD.id)")
		}
	}
	for _, database := range w.twins() {
		u.execute(u.app, "CREATE DATABASE "+database, "USE "+database, "SET foreign_key_checks = 0")
		u.execute(u.app, append(ddl, "SET foreign_key_checks = 1")...)
	}
	w.log = ddl
	u.execute(u.app, "BEGIN")
	for family := range u.families {
		for i := range 4 * len(w.tables) {
			w.both(w.insert(w.tables[i%len(w.tables)], family))
		}
		for _, t := range w.tables { // this closes cycles of rows
			w.both(w.relink(t, family))
		}
	}
	u.execute(u.app, "COMMIT")
	return w
}

// newKey returns a foreign key and its part of CREATE TABLE. Mistakes change codes, so those do not cascade.
func (w *web) newKey(table string, number, parent int) (webKey, []string) {
	key := webKey{fmt.Sprint("k", number, "_"), fmt.Sprint("t", parent), []string{"id"}}
	onUpdate := w.pick("CASCADE", "SET NULL")
	if w.codes.padded || w.random.IntN(2) == 0 {
		key.columns, onUpdate = []string{"code", "id"}[:1+w.random.IntN(2)], w.pick("SET NULL", "SET NULL", "RESTRICT")
	}
	var parts, own []string
	for _, c := range key.columns {
		kind := " INT"
		if c == "code" {
			kind = " " + w.text(w.codes.child)
		}
		own, parts = append(own, key.prefix+c), append(parts, key.prefix+c+kind)
	}
	onDelete := w.pick("CASCADE", "CASCADE", "CASCADE", "CASCADE", "SET NULL", "SET NULL", "RESTRICT")
	if w.codes.padded && onDelete == "RESTRICT" {
		onDelete = "CASCADE"
	}
	constraint := fmt.Sprintf("CONSTRAINT %s_%d FOREIGN KEY (%s) REFERENCES %s (%s) ON DELETE %s ON UPDATE %s",
		table, number, strings.Join(own, ", "), key.parent, strings.Join(key.columns, ", "), onDelete, onUpdate)
	return key, append(parts, constraint)
}

// try runs a statement in a database, and reports whether the server has accepted it.
func (w *web) try(database, sql string) bool {
	err := w.app.Exec(w.Context(),
		fmt.Sprintf("USE %s; SET @step = %d, timestamp = %d; %s", database, w.step, 1_700_000_000+w.step, sql))
	var refusal *mysqltest.SQLError
	const duplicate, hasChild, noParent, duplicateChild = 1062, 1451, 1452, 1761
	if err != nil && (!errors.As(err, &refusal) ||
		!slices.Contains([]int{duplicate, hasChild, noParent, duplicateChild}, refusal.Code)) {
		w.Fatalf("%s: %v", sql, err)
	}
	w.execute(w.app, "SET timestamp = DEFAULT, foreign_key_checks = 1") // the commit must have the real time
	return err == nil
}

func (w *web) both(sql string) {
	w.log = append(w.log, sql)
	if accepted := w.try(w.name, sql); !w.logged && accepted != w.try(w.name+"_twin", sql) {
		w.Fatalf("the twins of %s differ at the end of:\n%s", w.name, strings.Join(w.log, ";\n"))
	}
}

func inFamily(family int) string { return fmt.Sprintf("id DIV %d = %d", familySize, family) }

// some returns the condition for some rows of a family.
func (w *web) some(family int) string {
	every := 1 + w.random.IntN(4)
	return fmt.Sprintf("%s AND CRC32(id) %% %d = %d", inFamily(family), every, w.random.IntN(every))
}

// refer returns assignments that give the foreign keys of a table random parents, or none.
func (w *web) refer(keys []webKey, family int) (list []string) {
	for _, key := range keys {
		parents := w.rows(fmt.Sprintf("SELECT QUOTE(%s) FROM %s.%s WHERE %s ORDER BY id",
			strings.Join(key.columns, "), QUOTE("), w.name, key.parent, inFamily(family)))
		if len(parents) == 0 || w.random.IntN(6) == 0 {
			continue
		}
		for i, value := range parents[w.random.IntN(len(parents))] {
			if key.columns[i] == "code" {
				value = w.spell(value)
			}
			list = append(list, key.prefix+key.columns[i]+" = "+value)
		}
	}
	return list
}

func (w *web) insert(t webTable, family int) string {
	w.step++
	own := fmt.Sprintf("id = %d, code = %s", family*familySize+w.step, w.code(fmt.Sprintf("'c%d'", w.step)))
	return "INSERT INTO " + t.name + " SET " + strings.Join(append(w.refer(t.keys, family), own), ", ")
}

func (w *web) relink(t webTable, family int) string {
	keys := slices.DeleteFunc(slices.Clone(t.keys), func(webKey) bool { return w.random.IntN(2) == 0 })
	if w.logged && w.inCycle(t.name) { // MySQL 9.7.4 logs the deletion of a row twice if its own cascade reaches it
		keys = nil
	}
	return "UPDATE " + t.name + " SET " + strings.Join(append(w.refer(keys, family), "n = n + 1"), ", ") +
		" WHERE " + w.some(family)
}

// cause returns a statement that may cascade.
func (w *web) cause(family int) string {
	w.step++
	t := w.tables[w.random.IntN(len(w.tables))]
	if w.random.IntN(5) == 0 {
		code := w.code(fmt.Sprintf("CONCAT(id, '-%d')", w.step))
		return fmt.Sprintf("UPDATE %s SET code = %s WHERE %s", t.name, code, w.some(family))
	}
	return "DELETE FROM " + t.name + " WHERE " + w.some(family) + w.pick("", "", " ORDER BY id DESC", " ORDER BY n, id")
}

// statement returns any statement for a family.
func (w *web) statement(family int) string {
	t := w.tables[w.random.IntN(len(w.tables))]
	switch w.random.IntN(7) {
	case 0, 1:
		return w.insert(t, family)
	case 2, 3:
		return w.relink(t, family)
	case 4:
		w.step++
		for _, row := range w.rows(fmt.Sprintf("SELECT id FROM %s.%s WHERE %s", w.name, t.name, w.some(family))) {
			code := w.code(fmt.Sprintf("'r%d'", w.step))
			return fmt.Sprintf("REPLACE INTO %s SET id = %s, code = %s", t.name, row[0], code)
		}
	}
	return w.cause(family)
}

// free returns a family without a mistake, or -1.
func (w *web) free() int {
	for _, family := range w.random.Perm(w.families) {
		if !slices.Contains(w.hit, family) {
			return family
		}
	}
	return -1
}

// work commits a transaction of other people in both twins. With fill, it only adds rows.
func (w *web) work(fill bool) {
	family := w.free()
	if family < 0 {
		return
	}
	w.execute(w.app, "BEGIN")
	for _, t := range w.tables {
		switch {
		case fill || w.random.IntN(3) > 0:
			w.both(w.insert(t, family))
		case w.random.IntN(5) == 0:
			w.step++
			w.both(fmt.Sprintf("UPDATE %s SET id = %d WHERE %s ORDER BY id LIMIT 1", t.name, family*familySize+w.step,
				w.some(family)))
		default:
			w.both(w.statement(family))
		}
	}
	w.execute(w.app, "COMMIT")
}

// cascade runs a statement if it cascades, and returns a lower limit of the rows that the binlog lacks.
func (w *web) cascade(sql string) (hidden int) {
	tables := w.names()[1:]
	before := w.dump(w.name, tables...)
	w.execute(w.app, "SAVEPOINT s")
	if w.try(w.name, sql+"; SET @rows = ROW_COUNT()") {
		changes := difference(w.dump(w.name, tables...), before)
		gone := slices.DeleteFunc(changes, func(d string) bool { return d[0] == '+' })
		own, _ := strconv.Atoi(w.rows("SELECT @rows")[0][0])
		hidden = len(gone) - own
	}
	if hidden == 0 {
		w.execute(w.app, "ROLLBACK TO s")
	} else {
		w.log = append(w.log, "/* mistake */ "+sql)
	}
	return hidden
}

// mistake commits up to three transactions in one family, of which the first has cascaded. It may fail to find one.
func (w *web) mistake() (transactions []string, hidden int) {
	family := w.free()
	if family < 0 {
		return nil, 0
	}
	wrong := func(most int) {
		for range w.random.IntN(most + 1) {
			sql := w.statement(family)
			if strings.HasPrefix(sql, "DELETE") && w.random.IntN(6) == 0 {
				sql = "SET foreign_key_checks = 0; " + sql
			}
			w.log = append(w.log, "/* mistake */ "+sql)
			w.try(w.name, sql)
		}
	}
	for i := range 1 + w.random.IntN(3) {
		before := w.executed(w.source)
		w.execute(w.app, "BEGIN")
		wrong(2)
		for tries := 0; hidden == 0 && tries < 5; tries++ {
			hidden = w.cascade(w.cause(family))
		}
		if hidden == 0 {
			w.execute(w.app, "ROLLBACK")
			w.log = append(w.log, "/* mistake */ ROLLBACK")
			return nil, 0
		}
		wrong(1 + i)
		w.execute(w.app, "COMMIT")
		if logged := w.executed(w.source).Subtract(before); w.flavour.MariaDB() && !logged.IsEmpty() {
			transactions = append(transactions, w.rows("SELECT @@last_gtid")[0][0])
		} else if !logged.IsEmpty() {
			transactions = append(transactions, logged.Line())
		}
		w.hit = append(w.hit, family)
		w.work(false)
	}
	return transactions, hidden
}
