package undo

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/seed"
	"kingbus/test/kit/wait"
)

// TestRowsTogether undoes random mistakes with random flags, while an application repairs and recreates rows before
// and after the command. Each row must be undone completely, or stay exactly as it was before the script. The long
// form is:
//
//	KINGBUS_TEST_TIER=all KINGBUS_TEST_SEED=random go test -v ./test/e2e/undo -run RowsTogether -undos 500
func TestRowsTogether(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	base := seed.Of(t)
	list := []mysqltest.Flavour{mysqltest.MySQL84, mysqltest.MariaDB118}
	eachFlavour(t, list, func(t *testing.T, flavour mysqltest.Flavour) {
		s := newSite(t, serverOptions("source", flavour))
		keys := []string{"INT", "utf8mb4_general_ci", "utf8mb4_turkish_ci", "utf8mb4_bin", "utf8mb4_0900_ai_ci"}
		if s.maria {
			keys[4] = "utf8mb4_uca1400_nopad_ai_ci"
		}
		on, counts := session(t, s.source), map[string]int{}
		for _, key := range keys {
			query(t, on, shopTables(key))
		}
		for number := 0; number < need.More(t, *undos, max(*undos, 500)) && counts["failed"] < maxFailures; number++ {
			passed := t.Run(fmt.Sprint(number), func(t *testing.T) {
				key := keys[number%len(keys)]
				random := rand.New(rand.NewPCG(base, uint64(number)))
				e := &example{t, s, "by_" + key}
				p := &shop{example: e, Rand: random, on: on, text: key != "INT", counts: counts}
				p.play()
			})
			if !passed {
				counts["failed"]++
			}
		}
		for _, name := range slices.Sorted(maps.Keys(counts)) {
			t.Logf("%6d  %s", counts[name], name)
		}
		s.testTogether(t)
		t.Run("several mistakes", func(t *testing.T) { s.testSeveralMistakes(t, base) })
	})
}

// shopTables returns a schema whose keys are integers, or texts with a collation. The column n tells a changed key
// from a new row.
func shopTables(key string) string {
	kind := key
	if key != "INT" {
		kind = "VARCHAR(9) CHARACTER SET utf8mb4 COLLATE " + key
	}
	return fmt.Sprintf(`SET NAMES utf8mb4; CREATE DATABASE by_%s; USE by_%[1]s;
		CREATE TABLE users (id %[2]s PRIMARY KEY, n INT, ref %[2]s UNIQUE, a INT, b INT);
		CREATE TABLE posts (id %[2]s PRIMARY KEY, n INT, ref %[2]s, a INT, b INT,
			FOREIGN KEY (ref) REFERENCES users (id))`,
		key, kind)
}

// spellings has texts that some collations take for equal, and others do not.
var spellings = []string{
	"KIR", "kir", "kır", "Maße", "MAẞE", "Masse", "rene", "René", "rene ",
	"ann", "bo", "cy", "di", "ed", "flo", "gus",
}

// place is a table and the bytes of a key. shopRow has n, ref, a and b. It is zero if there is no row.
type (
	place    struct{ table, id string }
	shopRow  [4]string
	shopRows map[place]shopRow
)

// shop is one case of TestRowsTogether.
type shop struct {
	*example
	*rand.Rand
	on     *mysqltest.Session
	text   bool
	counts map[string]int
	log    []string
	serial int
	// first has the rows before the mistake, and now the present ones.
	first, now shopRows
	// old has the places with changes to undo, with their rows before these changes. rowOf gives the same number to
	// those that a changed key has connected.
	old   shopRows
	rowOf map[place]int
}

func (p *shop) read() shopRows {
	all := shopRows{}
	const sql = "SELECT 'users', users.* FROM users UNION ALL SELECT 'posts', posts.* FROM posts"
	for _, r := range query(p.T, p.on, sql) {
		all[place{r[0], r[1]}] = shopRow(r[2:])
	}
	return all
}

func (p *shop) anyKey() string {
	if p.text {
		return spellings[p.IntN(len(spellings))]
	}
	return fmt.Sprint(p.IntN(12))
}

// anyOf returns the key of one of some rows in a table.
func (p *shop) anyOf(rows shopRows, table string) string {
	var ids []string
	for at := range rows {
		if at.table == table {
			ids = append(ids, at.id)
		}
	}
	if ids == nil {
		return p.anyKey()
	}
	slices.Sort(ids)
	return ids[p.IntN(len(ids))]
}

// statement returns a random write. It prefers the keys and the unique values from before the mistake.
func (p *shop) statement(kind int, table string) string {
	p.serial++
	id, other, ref := p.anyOf(p.now, table), p.anyKey(), p.anyKey()
	if p.IntN(2) == 0 {
		other = p.anyOf(p.first, table)
	}
	if table == "posts" {
		ref = p.anyOf(p.now, "users")
	} else if old := p.old[place{table, p.anyOf(p.old, table)}]; old != (shopRow{}) && p.IntN(3) > 0 {
		ref = old[1]
	}
	where := " WHERE id = '" + id + "'"
	return []string{
		fmt.Sprintf("INSERT INTO %s VALUES ('%s', %d, '%s', %[3]d, %[3]d)", table, other, p.serial, ref),
		"DELETE FROM " + table + where,
		"UPDATE " + table + " SET ref = '" + ref + "'" + where,
		"UPDATE " + table + " SET id = '" + other + "'" + where,
		fmt.Sprintf("UPDATE %s SET %c = %d%s", table, "ab"[p.IntN(2)], p.serial, where),
		fmt.Sprintf("UPDATE %s SET a = %d WHERE n %% 2 = %d", table, p.serial, p.IntN(2)),
		fmt.Sprintf("DELETE FROM posts WHERE ref = '%s'; DELETE FROM users WHERE id = '%[1]s'",
			p.anyOf(p.now, "users")),
	}[kind]
}

// try runs statements that the keys may forbid.
func (p *shop) try(sql string) {
	err := p.on.Exec(p.Context(), sql)
	if e := (*mysqltest.SQLError)(nil); errors.As(err, &e) &&
		slices.Contains([]int{errDuplicate, errHasChild, errNoParent}, e.Code) {
		return
	}
	must(p.T, err)
	p.log = append(p.log, sql)
}

// Which changes of some writes are to be undone.
const (
	chooseNone = iota
	chooseFollowed
	chooseAll
)

// work runs random writes, and adds the chosen changes to the ledger.
func (p *shop) work(title string, writes, choose int) {
	p.log = append(p.log, "-- "+title)
	for range writes {
		kind := []int{0, 0, 0, 0, 1, 2, 2, 2, 3, 4, 4, 5, 6}[p.IntN(13)]
		p.try(p.statement(kind, []string{"users", "users", "posts"}[p.IntN(3)]))
		before := p.now
		p.now = p.read()
		changed := map[string][]place{} // by n
		for _, rows := range []shopRows{before, p.now} {
			for at, row := range rows {
				if before[at] != p.now[at] {
					changed[row[0]] = append(changed[row[0]], at)
				}
			}
		}
		for _, places := range changed {
			followed := slices.ContainsFunc(places, func(at place) bool { return p.rowOf[at] != 0 })
			if choose == chooseAll || choose == chooseFollowed && followed {
				p.choose(places, before)
			}
		}
	}
}

func (p *shop) choose(places []place, before shopRows) {
	for _, at := range places {
		if p.rowOf[at] == 0 {
			p.old[at], p.rowOf[at] = before[at], len(p.rowOf)+1
		}
	}
	from, to := p.rowOf[places[0]], p.rowOf[places[len(places)-1]]
	for at, row := range p.rowOf {
		if row == from {
			p.rowOf[at] = to
		}
	}
}

func (p *shop) play() {
	defer func() {
		if p.Failed() {
			p.Logf("the SQL of this case:\n%s", strings.Join(p.log, ";\n"))
		}
	}()
	p.old, p.rowOf = shopRows{}, map[place]int{}
	p.try("USE " + p.schema + "; DELETE FROM posts; DELETE FROM users; DROP TABLE IF EXISTS kingbus_undo")
	for _, table := range []string{"users", "users", "users", "posts"} {
		p.try(strings.ReplaceAll(p.statement(0, table)+";"+p.statement(0, table)+";"+p.statement(0, table),
			"INSERT", "INSERT IGNORE"))
		p.now = p.read()
	}
	p.first = p.now
	var mistake []transaction
	for len(p.old) == 0 {
		begin := []string{"BEGIN", "DO 0"}[p.IntN(2)]
		mistake = p.record(p.T, func() {
			p.try(begin)
			p.work("the mistake", 2+p.IntN(9), chooseAll)
			p.try("COMMIT")
		})
	}
	flags := strings.Fields([]string{"", "--skip-changed", "--skip-changed", "--skip-changed", "--batch=2"}[p.IntN(5)])
	skips, later := len(flags) > 0, []int{chooseNone, chooseFollowed, chooseFollowed, chooseAll}[p.IntN(4)]
	undone := p.now // the rows after the last chosen change
	repair := func() { p.work("before the command", p.IntN(16), later) }
	switch later {
	case chooseNone:
		repair()
	case chooseFollowed:
		repair()
		flags, undone = append(flags, "--include-later"), p.now
	case chooseAll:
		mistake = append(mistake, p.record(p.T, repair)...)
		undone = p.now
	}
	c := client{via: []string{viaStdin, viaForce}[p.IntN(2)], plain: p.IntN(3) == 0}
	if p.IntN(4) == 0 {
		flags = append(flags, "--whole-rows")
	}
	p.log = append(p.log, fmt.Sprintf("-- kingbus undo %q", c.args(mistake, flags...)))
	ctx, cancel := context.WithTimeout(p.Context(), wait.Limit())
	defer cancel()
	cmd, script := p.undoCommand(ctx, p.T, c.args(mistake, flags...)...)
	r := finish(p.T, cmd)
	if r.code != 0 {
		names(p.T, r, "no script was written", "changed later")
		p.counts["undos that the command has refused"]++
		return
	}
	p.work("before the script", p.IntN(10), chooseNone)
	r = p.runScript(c, script, undone)
	switch {
	case strings.Contains(r.output, committedLine):
		p.counts["undos that were committed"]++
	case skips:
		names(p.T, r, "all were changed later")
		fallthrough
	default:
		p.counts["undos that the script has refused"]++
	}
}

// committedLine begins the last line of a script that has succeeded.
const committedLine = "\nCOMMITTED: "

// leaveAdvice matches the option that a script prints if it would undo a row only in part.
var leaveAdvice = regexp.MustCompile(`run the script again with (--init-command=)"(.*)"`)

// runScript runs a script, and checks the rows. If it prints an option for a further run, it follows that advice.
func (p *shop) runScript(c client, script string, undone shopRows) result {
	var output string
	for leaves := false; ; leaves = true {
		r := p.run(p.T, c, script)
		output += r.output
		committed := strings.Contains(r.output, committedLine)
		final := p.read()
		if strings.Contains(r.output, "NOTHING IS CHANGED") && !maps.Equal(final, p.now) {
			p.Fatalf("the script has changed rows, but ended with %v", r)
		}
		p.checkRows(undone, final, output, committed)
		if committed && leaves && !strings.Contains(r.output, "another change of this row cannot be undone") {
			p.Errorf("the script with %q does not say why it has left these rows: %v", c.options, r)
		}
		advice := leaveAdvice.FindStringSubmatch(r.output)
		if advice == nil {
			return r
		}
		option := []string{advice[1] + advice[2]}
		if committed || slices.Equal(c.options, option) {
			p.Fatalf("the script with %q ended with %v", c.options, r)
		}
		output = p.committedSkips(output, strings.Contains(r.output, "ONLY EARLIER BATCHES"))
		c.options = option
		p.counts["further runs with @kingbus_leave"]++
	}
}

var skippedLine = regexp.MustCompile(`(?m)^skipped\t.*\n`)

// committedSkips returns the lines of the changes that committed batches have skipped. What a script has skipped in
// a transaction that it then rolled back may have no conflict in the next run.
func (p *shop) committedSkips(output string, batches bool) string {
	if !batches {
		return ""
	}
	n, err := strconv.Atoi(query(p.T, p.on, "SELECT IFNULL(SUM(skipped), 0) FROM kingbus_undo WHERE batches > 0")[0][0])
	must(p.T, err)
	return strings.Join(skippedLine.FindAllString(output, n), "")
}

// checkRows checks the rule. A script that has committed must also have printed each row that it has not undone.
func (p *shop) checkRows(undone, final shopRows, output string, committed bool) {
	output = strings.ReplaceAll(output, "'", "")
	touched, incomplete, printed := map[int]bool{}, map[int]bool{}, map[int]bool{}
	for _, rows := range []shopRows{p.old, p.now, final} {
		for at := range rows {
			row := p.rowOf[at]
			want, possible := withoutChanges(p.old[at], undone[at], p.now[at])
			touched[row] = touched[row] || final[at] != p.now[at]
			incomplete[row] = incomplete[row] || row == 0 || !possible || final[at] != want
			line := "skipped\t" + p.schema + "." + at.table + "\tid=" + at.id + "\t"
			printed[row] = printed[row] || strings.Contains(output, line)
		}
	}
	for row := range touched {
		var problem string
		switch {
		case touched[row] && row == 0:
			problem = "has changed a row that is not chosen"
		case touched[row] && incomplete[row]:
			problem = "has undone a row in part"
		case !committed || row == 0:
		case printed[row] && !touched[row]:
			p.counts["rows that were skipped"]++
		case incomplete[row] || printed[row]:
			problem = "has not printed just the rows that it has skipped"
		default:
			p.counts["rows that were undone"]++
		}
		if problem != "" {
			p.Fatalf("the script %s: the row %d of %v.\nwanted: %q\nbefore: %q\nafter:  %q\nIt printed:\n%s",
				problem, row, p.rowOf, p.old, p.now, final, output)
		}
	}
}

// withoutChanges returns the present row without the changes from old to changed. That is impossible if a later
// write has overwritten one of them.
func withoutChanges(old, changed, present shopRow) (want shopRow, possible bool) {
	if old != changed && changed != present && slices.Contains([]shopRow{old, changed, present}, shopRow{}) {
		return want, false
	}
	for i := range want {
		switch {
		case old[i] == changed[i]:
			want[i] = present[i]
		case present[i] == changed[i]:
			want[i] = old[i]
		default:
			return want, false
		}
	}
	return want, true
}
