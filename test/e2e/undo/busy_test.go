package undo

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// busyRow is a row that existed before or after the mistake, with the ledger of the writers.
type busyRow struct {
	storedRow
	visited bool // a writer counts up its column hits, which no mistake updates
	hits    int
	// write conflicts with the undo, and runs once in a phase. written says that it has changed the row.
	write   string
	phase   int
	written bool
}

// The phases of a busy case.
const (
	beforeTheCommand = iota
	beforeTheScript
	duringTheScript
	phases
)

// laterValue is what conflicting writes store in the column v.
const laterValue = -7

// application marks a session in which triggers may fire.
const application = sessionSettings + ", @application = 1; SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED"

// playBusy undoes a mistake while writers change its rows, and after an ALTER. Each row must be restored or
// reported, no later write may be lost, no trigger may fire, and the replica must equal the source.
func (c *trial) playBusy() {
	p := c.plan
	p.conflict, p.selection, p.hostile, p.whole, p.schema = skipChanged, byGTID, false, true, quoteName(p.prefix)
	p.kinds = map[string]bool{"concurrent writers": true}
	c.onSource = session(c.T, c.source)
	for _, sql := range slices.Concat([]string{application, p.logSettings()}, p.createBusyTables(), p.fill()) {
		c.onlySource(sql)
	}
	original := p.snapshot(c.T, c.onSource)
	args := append(c.makeMistake(), gtids(c.record(c.T, func() { c.onlySource("UPDATE quiet SET v = 1") }))...)
	mode := pick(p, "", "--skip-changed", "--skip-changed", "--batch=3", "--batch=40")
	if mode == "" && !c.onlyByColumn() {
		mode = "--skip-changed"
	}
	p.has(strings.TrimSpace("kingbus undo " + mode))
	if p.plain && p.has("--plain-sql") {
		args = append(args, "--plain-sql")
	}
	list := p.busyRows(slices.Concat(original, p.snapshot(c.T, c.onSource)), mode != "")
	output := c.undoBusy(append(args, strings.Fields(mode)...), list)
	final := p.snapshot(c.T, c.onSource)
	for _, r := range list {
		c.checkBusyRow(r, original.filter(r.sameNumber), final.filter(r.sameNumber), output)
	}
	for _, r := range final {
		if !slices.ContainsFunc(list, func(b *busyRow) bool { return b.sameNumber(r) }) {
			c.Errorf("the undo has left the row %v", snapshot{r})
		}
	}
	if sum := query(c.T, c.onSource, "SELECT SUM(v) FROM quiet")[0][0]; sum != "0" {
		c.Errorf("%s rows of the quiet table are not restored", sum)
	}
	c.awaitReplica(c.T)
	onReplica := session(c.T, c.replica)
	query(c.T, onReplica, sessionSettings)
	sameRows(c.T, "the replica", p.snapshot(c.T, onReplica), final)
	c.onlySource("DROP DATABASE " + p.schema)
}

// createBusyTables returns random tables whose keys end with n, so that the script prints that number.
func (p *plan) createBusyTables() []string {
	out := []string{p.createTables()[0], "USE " + p.schema, "CREATE TABLE quiet (id INT PRIMARY KEY, v INT)"}
	values := make([]string, 10+p.g.IntN(20))
	for i := range values {
		values[i] = fmt.Sprintf("(%d, 0)", i)
	}
	out = append(out, "INSERT INTO quiet VALUES "+strings.Join(values, ", "))
	for i, t := range p.tables {
		t.add("hits", "INT NOT NULL DEFAULT 0", nil)
		key := &t.clauses[len(t.clauses)-1]
		*key = strings.TrimSuffix(*key, ")") + ", n)"
		out = append(out, t.create())
		if !p.plain && p.oneIn(2) && p.has("triggers") {
			out = append(out, fmt.Sprintf("CREATE TRIGGER fails%d BEFORE %s ON %s FOR EACH ROW "+
				"IF @application IS NULL THEN SIGNAL SQLSTATE '45000'; END IF",
				i, pick(p, "UPDATE", "UPDATE", "INSERT", "DELETE"), t.name))
		}
	}
	return out
}

// onlyByColumn reports whether a write to a different column of the first rows can never be a conflict.
func (c *trial) onlyByColumn() bool {
	p := c.plan
	whole := p.maria && (p.kinds["stored column"] || p.kinds["virtual column"] && !c.source.Server.AtLeast(11, 8)) ||
		p.kinds["prefix key"] && p.kinds["unique key instead of a primary key"]
	// An update of a JSON document can change nothing but the timestamp.
	onlyStamp := p.kinds["ON UPDATE timestamp"] && p.kinds["UPDATE of a part of a JSON document"]
	return (p.plain || !whole) && !onlyStamp && !p.kinds["ON DUPLICATE KEY UPDATE"]
}

// busyRows decides what the writers do to each row.
func (p *plan) busyRows(all snapshot, conflicts bool) (list []*busyRow) {
	for _, stored := range all {
		if slices.ContainsFunc(list, func(r *busyRow) bool { return r.sameNumber(stored) }) {
			continue
		}
		r, t := &busyRow{storedRow: stored, phase: p.g.IntN(phases)}, stored.table
		n, _ := strconv.Atoi(r.n)
		switch role := p.g.IntN(8); {
		case role < 3:
			r.visited = conflicts || n < firstMistaken
		case !conflicts:
		case role == 3:
			r.write = fmt.Sprintf("UPDATE %s SET v = %d WHERE n = %d LIMIT 1", t.name, laterValue, n)
		case role == 4 && (r.phase != duringTheScript || !p.kinds["unique key instead of a primary key"]):
			// Without a primary key, it could deadlock with the script.
			r.write = fmt.Sprintf("DELETE FROM %s WHERE n = %d LIMIT 1", t.name, n)
		case role == 5 && r.phase != duringTheScript: // a key that is taken at the last moment fails the script
			r.write = fmt.Sprintf("INSERT IGNORE INTO %s (%s, n, z, v) VALUES (%s, %d, %d, %d)",
				t.name, t.key, t.keyType.value(n), n, victims, laterValue)
		}
		list = append(list, r)
	}
	return list
}

// changes runs a statement on any goroutine, and reports whether it has changed a row.
func (c *trial) changes(on *mysqltest.Session, sql string) bool {
	count, err := on.Query(c.Context(), sql+"; SELECT ROW_COUNT()")
	if err != nil {
		c.Errorf("%s: %v", sql, err)
	}
	return err == nil && count[0][0] == "1"
}

// alterChangesValues reports whether a row has a -0, which MariaDB turns into 0 when it copies the table. The
// script would then skip that row.
func (c *trial) alterChangesValues() bool {
	for _, t := range c.plan.tables {
		for _, col := range t.columns {
			float := strings.HasPrefix(col.sql, "FLOAT") || strings.HasPrefix(col.sql, "DOUBLE")
			sql := "SELECT 1 FROM " + t.name + " WHERE HEX(POINT(0, " + col.name + ")) LIKE '%0000000000000080'"
			if c.plan.maria && float && len(query(c.T, c.onSource, sql)) > 0 {
				return true
			}
		}
	}
	return false
}

// undoBusy runs the writers, an ALTER, the command and the script. It returns the output of the script.
func (c *trial) undoBusy(args []string, list []*busyRow) string {
	p, visitor := c.plan, session(c.T, c.source)
	query(c.T, visitor, application)
	ctx, stop := context.WithTimeout(c.Context(), wait.Limit())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	visit := func() {
		for _, r := range list {
			sql := "UPDATE " + r.table.name + " SET hits = hits + 1 WHERE n = " + r.n + " LIMIT 1"
			if r.visited && c.changes(visitor, sql) {
				r.hits++
			}
		}
	}
	conflict := func(phase int, pause time.Duration) {
		for _, r := range list {
			if r.write != "" && r.phase == phase {
				rig.Pause(ctx, pause)
				r.written = c.changes(c.onSource, r.write)
			}
		}
	}
	keepVisiting := sync.OnceFunc(func() {
		visit()
		writers.Go(func() {
			for ; ctx.Err() == nil && !c.Failed(); rig.Pause(ctx, 5*time.Millisecond) {
				visit()
			}
		})
	})
	early := p.oneIn(2) // otherwise, only the script can find the visits
	if early {
		visit()
	}
	if p.oneIn(2) && !c.alterChangesValues() && p.has("later ALTER") {
		c.onlySource("ALTER TABLE " + pick(p, p.tables...).name + pick(p, " ADD KEY (s)", " ENGINE = InnoDB",
			" COMMENT 'later'", " ADD added INT NOT NULL DEFAULT 7", " ADD added TEXT FIRST",
			" ADD added DATE AFTER v"))
	}
	if early {
		keepVisiting()
	}
	conflict(beforeTheCommand, 0)
	cmd, script := c.undoCommand(ctx, c.T, args...)
	how, pause := p.client(), time.Duration(p.g.IntN(20))*time.Millisecond
	c.note("kingbus undo %q has written %s, for the client %+v", args, script, how)
	if r := finish(c.T, cmd); r.code != 0 {
		c.Fatalf("kingbus undo %q ended with %v", args, r)
	}
	keepVisiting()
	conflict(beforeTheScript, 0)
	writers.Go(func() { conflict(duringTheScript, pause) })
	r := c.run(c.T, how, script)
	if r.code != 0 || strings.Contains(r.output, "ERROR ") || !strings.Contains(r.output, "COMMITTED:") {
		c.Fatalf("%s ended with %v", script, r)
	}
	return r.output
}

// checkBusyRow compares a row with its ledger. Each snapshot has the row, or is empty.
func (c *trial) checkBusyRow(r *busyRow, original, final snapshot, output string) {
	holds := func(column string, n int) bool {
		return len(final) == 1 && final[0].value(column) == fmt.Sprintf("%X", strconv.Itoa(n))
	}
	line := `(?m)^skipped\t` + strings.ReplaceAll(r.table.name, "`", "") + `\t[^\t]*, n=` + r.n + `\t`
	reported, deleted := regexp.MustCompile(line).MatchString(output), strings.HasPrefix(r.write, "DELETE")
	var own []string // the columns of the writers
	if r.hits > 0 {
		own = []string{"hits", "`changed`"}
	} else if r.written {
		own = []string{"v", "`changed`", "`virtual`", "`stored`"}
	}
	differs := func(col column) bool {
		return !slices.Contains(own, col.name) && original[0].value(col.name) != final[0].value(col.name)
	}
	restored := len(original) == len(final) && (len(final) == 0 || !slices.ContainsFunc(r.table.columns, differs))
	var problem string
	switch {
	case r.hits > 0 && !holds("hits", r.hits), r.written && deleted && len(final) > 0,
		r.written && !deleted && !holds("v", laterValue):
		problem = "has lost a later write"
	case own != nil && len(original)+len(final) == 2 && final[0].value("`changed`") != "" &&
		final[0].value("`changed`") == original[0].value("`changed`"):
		problem = "has lost the time of a later write"
	case !restored && !reported && (!r.written || !deleted):
		problem = "is neither restored nor reported"
	case reported && !r.written && (r.hits == 0 || len(original) == 1 && c.onlyByColumn()):
		problem = "is skipped without a conflict"
	case reported:
		c.plan.has("skipped rows")
	}
	if problem != "" {
		c.Errorf("the row %s of %s %s, after %d hits and %q (%t, phase %d). "+
			"It was:%v\nIt is:%v\nThe script printed:\n%.3000s",
			r.n, r.table.name, problem, r.hits, r.write, r.written, r.phase, original, final, output)
	}
}
