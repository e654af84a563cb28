package table

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/sysvar"
	"kingbus/internal/mysql/wire"
)

// Program is a trigger, a view, a stored routine or a scheduled event.
type Program struct {
	Kind string `json:"kind"`
	Name string `json:"name"`

	name    lexer.TableName
	definer string // of a trigger
	// shown is the row of SHOW CREATE. It has the session variables that the server stores with the program.
	shown  map[string]string
	create string
}

// String returns the kind and the name.
func (p Program) String() string { return p.Kind + " " + p.Name }

// sessionOf returns the statement that sets the variables of Program.shown. For nil, it sets those of the copy.
func (p *Plan) sessionOf(row map[string]string) string {
	mode, stored := row["sql_mode"]
	if !stored {
		mode = sysvar.CopyMode
	}
	return fmt.Sprintf("SET SESSION sql_mode = %s, time_zone = %s, collation_connection = %s", instance.Literal(mode),
		instance.Literal(cmp.Or(row["time_zone"], p.zone)),
		instance.Literal(cmp.Or(row["collation_connection"], "utf8mb4_general_ci")))
}

func readProgram(old *session, kind string, n lexer.TableName) Program {
	row := old.row("SHOW CREATE " + kind + " " + n.Quoted())
	p := Program{Kind: strings.ToLower(kind), Name: n.String(), name: n, shown: row}
	for column, text := range row {
		if strings.EqualFold(column, "Create "+kind) || column == "SQL Original Statement" {
			p.create = text
		}
	}
	return p
}

// create creates a program at the source.
func (p *Plan) create(s *session, program Program) {
	const noDefiner = "1449"
	s.exec(p.sessionOf(program.shown), program.create)
	for _, row := range s.rows("SHOW WARNINGS") {
		if row["Code"] == noDefiner {
			p.doubt("dependency", "the %s fails until you create its definer: %s", program, row["Message"])
		}
	}
	s.exec(p.sessionOf(nil))
}

// allPrograms returns the programs and the triggers that the restore creates.
func (p *Plan) allPrograms() []Program {
	all := slices.Clone(p.Programs)
	for _, t := range p.Tables {
		all = append(all, t.Triggers...)
	}
	return all
}

// judgeCollations finds the programs whose variables will get another collation.
func (p *Plan) judgeCollations() {
	for _, program := range p.allPrograms() {
		had := program.shown["Database Collation"]
		declares := program.Kind == "procedure" || program.Kind == "function" ||
			strings.Contains(strings.ToUpper(program.create), "DECLARE")
		if declares && had != "" && had != p.collation {
			p.doubt("definition", "the variables of the %s now have the collation of the database, %s, instead of %s",
				program, p.collation, had)
		}
	}
}

// triggersOf returns the rows of TRIGGERS for a table, in the order in which the triggers fire.
func triggersOf(s *session, n lexer.TableName) []map[string]string {
	only := "AND EVENT_OBJECT_TABLE = " + instance.Literal(n.Table) + " ORDER BY ACTION_ORDER, TRIGGER_NAME"
	return slices.DeleteFunc(s.about("TRIGGERS", "EVENT_OBJECT_SCHEMA", n.Schema, only),
		func(row map[string]string) bool { return row["EVENT_OBJECT_TABLE"] != n.Table })
}

// addTriggers adds the triggers of a table.
func (p *Plan) addTriggers(old *session, t *Table) {
	for _, row := range triggersOf(old, t.from) {
		n := lexer.TableName{Schema: t.from.Schema, Table: row["TRIGGER_NAME"]}
		trigger := readProgram(old, "TRIGGER", n)
		_, head, hasTable := findKeywords(trigger.create, "ON")
		body, _, hasBody := findKeywords(trigger.create, "FOR EACH ROW")
		switch {
		case old.err != nil:
		case p.isTaken("TRIGGER", n.Table):
			old.err = fmt.Errorf("another table has the trigger %s now: drop it there. %s restores the rows without "+
				"triggers", n, p.request.example())
		case !hasTable || !hasBody:
			old.err = fmt.Errorf("cannot parse the trigger %s. %s restores the rows without triggers",
				n, p.request.example())
		default:
			trigger.definer = row["DEFINER"]
			trigger.create = trigger.create[:head] + " " + t.temporary.Quoted() + " " + trigger.create[body:]
			t.Triggers = append(t.Triggers, trigger)
		}
	}
}

// programsOf returns the kinds and names of the routines and events of a database.
func programsOf(s *session, database string) (all [][2]string) {
	for _, row := range s.about("ROUTINES", "ROUTINE_SCHEMA", database, "ORDER BY ROUTINE_TYPE, ROUTINE_NAME") {
		all = append(all, [2]string{row["ROUTINE_TYPE"], row["ROUTINE_NAME"]})
	}
	for _, row := range s.about("EVENTS", "EVENT_SCHEMA", database, "ORDER BY EVENT_NAME") {
		all = append(all, [2]string{"EVENT", row["EVENT_NAME"]})
	}
	return all
}

// addPrograms adds the routines and events that the source lacks. An event is disabled, because it may delete the
// rows that were just restored.
func (p *Plan) addPrograms(old, now *session) {
	database := p.request.From.Schema
	has := programsOf(now, database)
	for _, had := range programsOf(old, database) {
		n := lexer.TableName{Schema: database, Table: had[1]}
		program := readProgram(old, had[0], n)
		if slices.Contains(has, had) {
			p.Existing = append(p.Existing, program.String())
			if p.later.database != "" && had[0] != "EVENT" { // an event differs after each restore
				p.compareProgram(now, program)
			}
			continue
		}
		if had[0] == "EVENT" {
			start, end, found := findKeywords(program.create, "ENABLE", "DISABLE ON SLAVE", "DISABLE ON REPLICA",
				"DISABLE")
			if !found {
				p.leave(program, "its definition cannot be parsed")
				continue
			}
			program.create = program.create[:start] + "DISABLE" + program.create[end:]
			// Without its DEFINER, ALTER would give the event the privileges of the operator.
			_, end, _ = findKeywords(program.create, "EVENT")
			p.warn("the %s is disabled: ALTER%s %s ENABLE starts it", program,
				strings.TrimPrefix(program.create[:end], "CREATE"), n.Quoted())
		}
		p.Programs = append(p.Programs, program)
		p.noteGrants(old, now, program)
	}
}

// createPrograms creates as many programs as possible, and returns those. A view may need another one, so it
// repeats those that fail.
func (p *Plan) createPrograms(s *session) (created []Program) {
	for left := p.Programs; len(left) > 0 && s.err == nil; {
		var failed []Program
		var reasons []error
		for _, program := range left {
			p.create(s, program)
			if wire.Alive(s.err) {
				failed, reasons, s.err = append(failed, program), append(reasons, errors.Unwrap(s.err)), nil
			} else {
				created = append(created, program)
			}
		}
		if len(failed) == len(left) {
			for i, program := range failed {
				p.leave(program, fmt.Sprint("the source refuses it: ", reasons[i]))
			}
			break
		}
		left = failed
	}
	return created
}
