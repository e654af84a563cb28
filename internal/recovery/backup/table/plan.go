package table

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/mysql/version"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/storage/scan"
)

// Plan is what a restore creates at the source. Apply adds its warnings, and what it could not create.
type Plan struct {
	// NewDatabase is set if the source lacks the database.
	NewDatabase string   `json:"new_database,omitempty"`
	Tables      []*Table `json:"tables"`
	// Programs has views, stored routines and scheduled events.
	Programs []Program `json:"programs,omitempty"`
	// Existing has what the source has already. It stays as it is.
	Existing []string `json:"existing,omitempty"`
	// Missing has what cannot be restored, and why.
	Missing  []string `json:"missing,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
	// Doubts are the warnings because of which the result may not be exact.
	Doubts restore.Doubts `json:"-"`
	// Managed must be set before Apply.
	Managed Managed `json:"-"`
	// Accepts reports whether the copies may get their names despite Doubts. It may be nil. If it refuses, Apply
	// sets Held.
	Accepts func() bool `json:"-"`
	Held    *Held       `json:"-"`

	// answers has the results of askReplicas.
	answers map[string]error
	later   Later
	// defaults has the variables of a session at the source.
	defaults map[string]string
	// zone and collation are the defaults at the source.
	zone, collation string
	// byHand has the objects for Script.
	byHand []Program
	// views worked at the moment of the restore, and depend on it.
	views []lexer.TableName
	// onCopies has each query in a doubt, followed by the same query with the temporary names.
	onCopies       []string
	request        Request
	createDatabase string
	// taken has the constraints and triggers of the database at the source, as the kind and the name in lower case.
	taken map[[2]string]bool
}

// Table is a table that is restored.
type Table struct {
	Name        string    `json:"name"`
	As          string    `json:"as"`
	Rows        uint64    `json:"rows"`
	ForeignKeys []string  `json:"foreign_keys,omitempty"`
	Triggers    []Program `json:"triggers,omitempty"`

	from, to, temporary   lexer.TableName
	definition            *schema.Table
	columns               []column // none if the rows are not copied
	create                string
	addKeys, keepDefaults []string // clauses of ALTER TABLE
	zoned                 zoned
	settings              []setting
	otherDefaults         []string // the columns whose default is changed on purpose
	fulltext              bool
	// first means that the definitions of other tables need this one: it is a sequence, or has stopwords.
	first bool
	// late means that this definition may need such a table.
	late bool
	// named means that it has lost its temporary name.
	named bool
}

const temporaryPrefix = scan.RestorePrefix

var isTemporary = regexp.MustCompile(`^` + temporaryPrefix + `[0-9a-f]{12}$`).MatchString

func temporaryName(table string) string { return scan.RestoreCopy(table) }

// Plan compares the restored server with the source. It changes nothing. If nothing can be restored, it returns
// an error together with a plan for Script.
func (r Request) Plan(ctx context.Context, restored, source mysqlctl.Conn, later Later) (*Plan, error) {
	r, err := r.Check(ctx, source)
	if err != nil {
		return nil, err
	}
	old, now := &session{ctx: ctx, c: restored}, &session{ctx: ctx, c: source}
	variables := old.open()
	p := &Plan{request: r, Tables: []*Table{}, defaults: now.open(), later: later, zone: zoneOf(now)}
	p.answers = map[string]error{}
	p.taken = takenNames(now, r.To.Schema, now.version(p.defaults["version"]))
	databases := old.about("SCHEMATA", "SCHEMA_NAME", r.From.Schema, "")
	had, has := old.tables(r.From.Schema), now.tables(r.To.Schema)
	for _, n := range r.excluded {
		if had[n.Table] == nil {
			p.warn("--exclude %s has no effect, because that table did not exist at that moment", n)
		}
	}
	for _, n := range r.each(r.From) {
		if len(databases) == 0 || !n.IsDatabase() && had[n.Table] == nil {
			return nil, cmp.Or(old.err, fmt.Errorf("%s did not exist at that moment. %s", n, otherMoment(n)))
		}
	}
	p.addDatabase(old, now, databases[0]["DEFAULT_COLLATION_NAME"])
	if r.database() && !r.beside() {
		p.addPrograms(old, now)
	}
	for _, name := range slices.Sorted(maps.Keys(had)) {
		from := lexer.TableName{Schema: r.From.Schema, Table: name}
		to := lexer.TableName{Schema: r.To.Schema, Table: cmp.Or(r.To.Table, name)}
		switch {
		case !r.includes(from):
		case has[to.Table] != nil && r.beside():
			return nil, fmt.Errorf("%s exists, and a restore never replaces a table: use %s", to, r.example())
		case has[to.Table] != nil:
			p.keep(old, now, to, had[name], has[name])
		case had[name]["TABLE_TYPE"] != "VIEW":
			p.addTable(old, now, from, to, had[name])
		case r.beside():
			p.warn("the view %s is left out, because it would read the original tables", from)
		default:
			p.Programs = append(p.Programs, readProgram(old, "VIEW", from))
		}
	}
	for _, t := range p.Tables {
		if t.fulltext {
			p.keepWords(old, now, t, variables)
		}
	}
	p.judgeCollations()
	p.linkKeys()
	p.checkPrivileges(now)
	if err := cmp.Or(old.err, now.err); err != nil {
		return nil, err
	}
	if len(p.Tables)+len(p.Programs) > 0 {
		return p, nil
	}
	why := slices.Concat(p.Missing, p.Warnings)
	if len(p.Existing) > 0 {
		why = append(why, "a restore never replaces what exists. "+r.example()+" restores it under another name")
	}
	return p, fmt.Errorf("nothing of %s can be restored: %s", r.Names(r.From),
		cmp.Or(strings.Join(why, "; "), "it was empty at that moment. "+otherMoment(r.From)))
}

func (p *Plan) warn(format string, args ...any) {
	p.Warnings = append(p.Warnings, fmt.Sprintf(format, args...))
}

func (p *Plan) doubt(kind, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if !slices.Contains(p.Warnings, text) {
		p.Warnings = append(p.Warnings, text)
	}
	p.Doubts.Add(kind, text)
}

// addDatabase adds the database if the source lacks it. collation is its default at the moment of the restore.
func (p *Plan) addDatabase(old, now *session, collation string) {
	from, to := p.request.From.Schema, p.request.To.Schema
	if rows := now.about("SCHEMATA", "SCHEMA_NAME", to, ""); len(rows) > 0 {
		p.collation = rows[0]["DEFAULT_COLLATION_NAME"]
		if p.later.database != "" && p.collation != collation {
			p.doubt("kept", "the database %s was created again with the collation %s instead of %s", to, p.collation,
				collation)
		}
		return
	}
	name := lexer.QuoteName(from)
	create := old.row("SHOW CREATE DATABASE " + name)["Create Database"]
	p.NewDatabase, p.createDatabase, p.collation = to, strings.Replace(create, name, lexer.QuoteName(to), 1), collation
}

// takenNames returns Plan.taken.
func takenNames(s *session, database string, v version.Version) map[[2]string]bool {
	taken := map[[2]string]bool{}
	for _, row := range s.about("TABLE_CONSTRAINTS", "TABLE_SCHEMA", database, "") {
		kind := row["CONSTRAINT_TYPE"]
		if !isTemporary(row["TABLE_NAME"]) && !namedPerTable(kind, v) {
			taken[[2]string{kind, strings.ToLower(row["CONSTRAINT_NAME"])}] = true
		}
	}
	for _, row := range s.about("TRIGGERS", "EVENT_OBJECT_SCHEMA", database, "") {
		if !isTemporary(row["EVENT_OBJECT_TABLE"]) {
			taken[[2]string{"TRIGGER", strings.ToLower(row["TRIGGER_NAME"])}] = true
		}
	}
	return taken
}

// namedPerTable reports whether two tables of a database can have constraints of a kind with the same name.
func namedPerTable(kind string, v version.Version) bool {
	return v.MariaDB && (kind == "CHECK" || v.AtLeast(12, 1, 0))
}

// version parses the version that the server shows.
func (s *session) version(shown string) version.Version {
	if s.c.MariaDB() {
		shown = version.OfMariaDB(shown)
	}
	return version.Of(shown)
}

func (p *Plan) isTaken(kind, name string) bool {
	return p.taken[[2]string{kind, strings.ToLower(name)}]
}

// storesRows reports whether a backup has the rows of an engine.
func storesRows(engine string) bool {
	return slices.Contains([]string{"INNODB", "MYISAM", "ARIA", "ARCHIVE", "CSV", "ROCKSDB"}, strings.ToUpper(engine))
}

func (p *Plan) addTable(old, now *session, from, to lexer.TableName, shown map[string]string) {
	engine := shown["ENGINE"]
	stores := storesRows(engine)
	if !stores && engine != "MEMORY" && engine != "BLACKHOLE" { // an INSERT could change other tables or servers
		s, because := *old, "its engine is "+cmp.Or(engine, "unknown")
		table := Program{Kind: "table", Name: from.String(), name: from, shown: map[string]string{"time_zone": utc}}
		table.create = s.showCreate(from)
		if s.err == nil && !p.request.beside() {
			p.leave(table, because)
		} else {
			p.miss("%s, because %s. `kingbus restore into` restores a server with its definition", from, because)
		}
		old.exec("SET SESSION character_set_results = utf8mb4")
		return
	}
	t := &Table{Name: from.String(), As: to.String(), from: from, to: to}
	t.temporary = lexer.TableName{Schema: to.Schema, Table: temporaryName(to.Table)}
	create := old.showCreate(from)
	if old.err == nil {
		t.definition, old.err = schema.ReadColumns(old.ctx, old.c, from.Schema, from.Table)
	}
	if old.err == nil {
		t.first = t.definition.Sequence
		p.define(old, now, t, create, p.rowFormat(shown))
	}
	if old.err != nil {
		return
	}
	if stores {
		t.columns = columnsOf(old, t.definition, p.timestampWriter(now))
		count := old.row("SELECT COUNT(*) AS n FROM " + t.versions(from))["n"]
		t.Rows, _ = strconv.ParseUint(count, 10, 64) // it is empty after an error
		p.checkJSON(t, old)
	} else {
		p.warn("%s stays empty, because a backup has no rows of the engine %s", to, engine)
	}
	if !p.request.beside() {
		p.addTriggers(old, t)
	}
	p.Tables = append(p.Tables, t)
}

// define splits the result of SHOW CREATE TABLE into the temporary table and its foreign keys.
func (p *Plan) define(old, now *session, t *Table, create, rowFormat string) {
	elements, options, ok := splitDefinition(create)
	if !ok {
		old.err = fmt.Errorf("cannot parse the definition of %s; `kingbus restore into` restores a server with it",
			t.from)
		return
	}
	var own []element
	for _, e := range elements {
		if c, _ := t.columnOf(e); c != nil {
			e.text = p.exactColumn(old, now, t, *c, e.text)
			if p.request.beside() {
				e.text = p.ownSequences(t, *c, e.text)
			}
		}
		t.late = t.late || strings.Contains(e.text, "val(`") // NEXTVAL, LASTVAL or SETVAL
		t.fulltext = t.fulltext || e.isFulltext()
		// A copy must not occupy the names that a later restore of the original needs.
		if e.kind != "" && p.request.beside() {
			e.text = e.unnamed
		} else if p.isTaken(e.kind, e.name) {
			e.text = e.unnamed
			p.warn("the constraint %s of %s gets a generated name, because another table has its name", e.name, t.to)
		}
		if e.kind != foreignKey {
			own = append(own, e)
		} else if !p.request.beside() {
			t.ForeignKeys, t.addKeys = append(t.ForeignKeys, e.name), append(t.addKeys, "ADD "+e.text)
		}
	}
	var kept []string
	for _, e := range p.postponeZoned(t, own, old.c.MariaDB()) {
		kept = append(kept, e.text)
	}
	options = historyStart.ReplaceAllStringFunc(options, func(clause string) string {
		return "STARTS TIMESTAMP" + p.localTime(now, t, strings.Split(clause, "'")[1])
	})
	t.create = "CREATE TABLE " + t.temporary.Quoted() + " (\n  " + strings.Join(
		kept,
		",\n  ",
	) + "\n)" + rowFormat + options
}

// checkPrivileges fails if the account cannot complete a table after its rows were copied.
func (p *Plan) checkPrivileges(s *session) {
	var triggers []Program
	parents := map[string]bool{}
	for _, t := range p.Tables {
		triggers = append(triggers, t.Triggers...)
		for _, k := range t.parents() {
			parents[k.ParentSchema] = true
		}
	}
	for _, database := range slices.Sorted(maps.Keys(parents)) {
		s.need(database, "SELECT, REFERENCES")
	}
	if len(triggers) == 0 {
		return
	}
	s.need(p.request.To.Schema, "TRIGGER")
	g, v := s.grants(), s.row("SELECT CURRENT_USER() AS me, @@log_bin_trust_function_creators AS trusted")
	has := func(privilege string) bool { return len(g.Missing(privilege)) == 0 }
	others := slices.ContainsFunc(triggers, func(t Program) bool { return t.definer != v["me"] })
	lacks := ""
	switch {
	case !has("SUPER") && !instance.IsOn(v["trusted"]) && !has("SET_USER_ID") && !has("SET_ANY_DEFINER"):
		lacks = "SUPER"
	case others && s.c.MariaDB() && !has("SET USER"):
		lacks = "SET USER"
	case others && !slices.ContainsFunc([]string{"SUPER", "SET USER", "SET_USER_ID", "SET_ANY_DEFINER"}, has):
		lacks = "SUPER"
	}
	if lacks != "" && s.err == nil {
		s.err = fmt.Errorf("the account lacks %s ON *.* to create the triggers: grant that, or name another account "+
			"with --user. %s restores the rows without triggers", lacks, p.request.example())
	}
}

// parents returns the foreign keys that the table gets.
func (t *Table) parents() []schema.ForeignKey {
	if len(t.addKeys) == 0 {
		return nil
	}
	return t.definition.Parents
}
