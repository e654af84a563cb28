package table

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/wire"
)

// Progress reports that a step has done some of all rows. all is 0 for a step without rows.
type Progress func(step string, done, all uint64)

// Source calls a function with a new connection to the source.
type Source func(context.Context, func(mysqlctl.Conn) error) error

// cleanTime limits the removal of the temporary tables after a failure.
const cleanTime = 30 * time.Second

// Apply carries out the plan. restored is the connection of Request.Plan. After an error, the source keeps no
// temporary table, unless the error says so.
func (p *Plan) Apply(ctx context.Context, restored mysqlctl.Conn, source Source, progress Progress) error {
	begun := false
	err := source(ctx, func(c mysqlctl.Conn) error {
		old, now := &session{ctx: ctx, c: restored}, &session{ctx: ctx, c: c}
		_, now.err = p.request.Check(ctx, c) // the operator may have taken long to confirm
		now.setZone(p.zone)
		p.clean(now, 0)
		if p.createDatabase != "" {
			now.exec(p.createDatabase)
		}
		now.exec("USE " + lexer.QuoteName(p.request.To.Schema))
		if begun = now.err == nil; !begun {
			return now.err
		}
		// A refused definition must not cost the time of a copy.
		if err := p.createTables(now); err != nil {
			return err
		}
		last, err := p.fillAll(old, now, progress)
		if err != nil {
			return err
		}
		p.review(*old, *now, progress)
		now.exec(p.sessionOf(nil))
		if p.Accepts != nil && !p.Accepts() {
			err = p.hold(last, now)
			begun = err != nil
			return err
		}
		if err := p.name(last, now, progress); err != nil {
			return err
		}
		begun = false
		return p.complete(now)
	})
	if !begun {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanTime)
	defer cancel()
	left := source(ctx, func(c mysqlctl.Conn) error {
		s := &session{ctx: ctx, c: c}
		s.open()
		s.needWritable()
		p.clean(s, cleanTime)
		return s.err
	})
	if left != nil {
		return fmt.Errorf("%w. The tables %s.%s* remain until you drop them or run the command again (%w)",
			err, p.request.To.Schema, temporaryPrefix, left)
	}
	return fmt.Errorf("%w. The temporary tables were removed", err)
}

// lock waits until no other restore uses the database.
func (p *Plan) lock(s *session, wait time.Duration) {
	database := p.request.To.Schema
	lock := fmt.Sprintf("SELECT GET_LOCK('%s%.8x', %.0f) AS got, IS_USED_LOCK('%[1]s%.8[2]x') AS holder",
		temporaryPrefix, sha256.Sum256([]byte(database)), wait.Seconds())
	if row := s.row(lock); s.err == nil && row["got"] != "1" {
		s.err = fmt.Errorf("another restore writes into %s, in connection %s: wait for its end", database,
			row["holder"])
	}
}

// clean takes the lock, and drops the temporary tables of earlier restores.
func (p *Plan) clean(s *session, wait time.Duration) {
	database := p.request.To.Schema
	p.lock(s, wait)
	for _, row := range s.about("TABLES", "TABLE_SCHEMA", database, "") {
		if name := row["TABLE_NAME"]; isTemporary(name) {
			s.exec("USE "+lexer.QuoteName(database), "DROP TABLE "+lexer.QuoteName(name))
		}
	}
}

// fillAll fills the temporary tables, and returns those that still need their names. A table that the definitions of
// others need gets its name before those can be created.
func (p *Plan) fillAll(old, now *session, progress Progress) (last []*Table, _ error) {
	first := slices.DeleteFunc(slices.Clone(p.Tables), func(t *Table) bool { return !t.first })
	last = slices.DeleteFunc(slices.Clone(p.Tables), func(t *Table) bool { return t.first })
	if err := p.fill(first, old, now, progress); err != nil || len(last) == 0 {
		return first, err
	}
	if err := p.name(first, now, progress); err != nil {
		return nil, err
	}
	return last, p.fill(last, old, now, progress)
}

// fill gives some temporary tables their rows and their triggers.
func (p *Plan) fill(tables []*Table, old, now *session, progress Progress) error {
	for _, t := range tables {
		if !t.late {
			continue
		}
		if err := p.createTable(*now, t); err != nil {
			return fmt.Errorf("%s: %w", t.to, err)
		}
	}
	for _, t := range tables {
		if err := p.copyRows(t, old, now, progress); err != nil {
			return fmt.Errorf("%s: %w", t.to, err)
		}
	}
	for _, t := range tables {
		for _, trigger := range t.Triggers {
			p.create(now, trigger)
		}
		if now.err != nil {
			return p.incomplete(t, now.err)
		}
	}
	return nil
}

func (p *Plan) incomplete(t *Table, err error) error {
	return fmt.Errorf("%s: %w. %s restores the rows without triggers and foreign keys", t.to, err, p.request.example())
}

// name gives some filled tables their foreign keys and their names. They appear together.
func (p *Plan) name(tables []*Table, now *session, progress Progress) error {
	var renames []string
	for _, t := range tables {
		progress("completing "+t.As+"; this waits for open transactions on related tables", 0, 0)
		if len(t.addKeys) > 0 {
			t.define(now, t.alter(t.addKeys...))
		}
		if now.err != nil {
			return p.incomplete(t, now.err)
		}
		renames, t.named = append(renames, t.temporary.Quoted()+" TO "+t.to.Quoted()), true
	}
	if len(renames) > 0 {
		now.exec("RENAME TABLE " + strings.Join(renames, ", "))
	}
	if now.err != nil && !wire.Alive(now.err) {
		return fmt.Errorf("%w. It is unknown whether the complete copy has got its name", now.err)
	}
	return now.err
}

// current returns the name under which the source has a table now.
func (p *Plan) current(n lexer.TableName) lexer.TableName {
	if i := slices.IndexFunc(p.Tables, func(t *Table) bool { return t.to == n && !t.named }); i >= 0 {
		return p.Tables[i].temporary
	}
	return n
}

// complete does what follows the tables.
func (p *Plan) complete(now *session) error {
	created := p.createPrograms(now)
	if now.err != nil {
		return fmt.Errorf("%w. The tables are restored; the same command without --resume creates the rest", now.err)
	}
	for _, n := range p.views {
		is := func(program Program) bool { return program.name == n && program.Kind == "view" }
		if slices.ContainsFunc(p.Programs, is) && !slices.ContainsFunc(created, is) {
			continue // it is in Missing
		}
		if err := now.tryView(n); err != nil {
			p.doubt("dependency", "the view %s cannot be read: %v", n, errors.Unwrap(err))
		}
	}
	return nil
}
