package table

import (
	"context"
	"crypto/sha256"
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
		for _, first := range []bool{true, false} {
			tables := slices.DeleteFunc(slices.Clone(p.Tables), func(t *Table) bool { return t.first != first })
			if err := p.restore(tables, old, now, progress); err != nil {
				return err
			}
		}
		begun = false
		return p.complete(old, now, progress)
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

// clean waits until no other restore uses the database, and drops the temporary tables of interrupted ones.
func (p *Plan) clean(s *session, wait time.Duration) {
	database := p.request.To.Schema
	lock := fmt.Sprintf("SELECT GET_LOCK('%s%.8x', %.0f) AS got, IS_USED_LOCK('%[1]s%.8[2]x') AS holder",
		temporaryPrefix, sha256.Sum256([]byte(database)), wait.Seconds())
	if row := s.row(lock); s.err == nil && row["got"] != "1" {
		s.err = fmt.Errorf("another restore writes into %s, in connection %s: wait for its end", database,
			row["holder"])
	}
	for _, row := range s.about("TABLES", "TABLE_SCHEMA", database, "") {
		if name := row["TABLE_NAME"]; isTemporary(name) {
			s.exec("USE "+lexer.QuoteName(database), "DROP TABLE "+lexer.QuoteName(name))
		}
	}
}

// restore creates some tables. They appear together.
func (p *Plan) restore(tables []*Table, old, now *session, progress Progress) error {
	for _, t := range tables {
		if !t.late {
			continue
		}
		if err := p.createTable(*now, t); err != nil {
			return fmt.Errorf("%s: %w", t.to, err)
		}
	}
	var renames []string
	for _, t := range tables {
		renames = append(renames, t.temporary.Quoted()+" TO "+t.to.Quoted())
		if err := p.copyRows(t, old, now, progress); err != nil {
			return fmt.Errorf("%s: %w", t.to, err)
		}
	}
	for _, t := range tables {
		progress("completing "+t.As+"; this waits for open transactions on related tables", 0, 0)
		for _, trigger := range t.Triggers {
			p.create(now, trigger)
		}
		if len(t.addKeys) > 0 {
			t.define(now, t.alter(t.addKeys...))
		}
		if now.err != nil {
			return fmt.Errorf("%s: %w. %s restores the rows without triggers and foreign keys",
				t.to, now.err, p.request.example())
		}
	}
	if len(renames) > 0 {
		now.exec("RENAME TABLE " + strings.Join(renames, ", "))
	}
	if now.err != nil && !wire.Alive(now.err) {
		return fmt.Errorf("%w. It is unknown whether the complete copy has got its name", now.err)
	}
	return now.err
}

// complete does what follows the tables.
func (p *Plan) complete(old, now *session, progress Progress) error {
	created := p.createPrograms(now)
	if now.err != nil {
		return fmt.Errorf("%w. The tables are restored; the same command creates the rest", now.err)
	}
	now.exec(p.sessionOf(nil))
	now.setZone(utc) // like the restored server
	p.review(*old, *now, created, progress)
	return nil
}
