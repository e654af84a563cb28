package ddlwatch

import (
	"context"
	"fmt"
	"slices"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
)

// Two kinds of statements are harmless unless their tables have certain keys. The binlog does not show keys, so this
// file asks a server. It finds nothing in the tables that the account may not see.

// ask calls f for the source. If that fails, it tries the replicas, because the source may have just crashed.
func (r *reading) ask(ctx context.Context, f func(context.Context, mysqlctl.Conn) error) (err error) {
	servers := r.Fleet.Now().Managed()
	if source, known := r.Fleet.LastSource(); known {
		isSource := func(s mysqlctl.Server) bool { return s.Name == source.Name }
		servers = append([]mysqlctl.Server{source}, slices.DeleteFunc(slices.Clone(servers), isSource)...)
	}
	for _, s := range servers {
		attempt, cancel := context.WithTimeout(ctx, fleet.SlowTime)
		err = r.Dial.On(attempt, s, func(c mysqlctl.Conn) error { return f(attempt, c) })
		cancel()
		if err == nil {
			return nil
		}
		err = fmt.Errorf("ask %s for the keys of its tables: %w", s.Name, err)
	}
	return err
}

// judgeNumbered makes those of the numbered tables of a step suspect that have no primary key.
func (r *reading) judgeNumbered(ctx context.Context, s *step) error {
	for _, name := range s.numbered {
		var keys []string
		err := r.ask(ctx, func(ctx context.Context, c mysqlctl.Conn) (err error) {
			keys, err = instance.Column(ctx, c, "SELECT index_name FROM information_schema.statistics WHERE "+
				"table_schema = "+instance.Literal(name.Schema)+" AND table_name = "+instance.Literal(name.Table))
			return err
		})
		if err != nil {
			return err
		}
		if len(keys) > 0 && !slices.Contains(keys, "PRIMARY") { // such a column has a key, unless its table is gone
			s.why, s.suspect = numbersKeyless, s.suspect.Join(scopeOf(name))
			delete(r.tables.numbered, folded(name))
		}
	}
	return nil
}

// recurTime is for how long one change of the settings covers the repetitions of a REPLACE. A comparison must begin
// after that time, so the advice of health.SuspectTables names it.
const recurTime = time.Minute

// covers returns a test for the records of a server that already have the suspect tables of a step.
func (s *step) covers(uuid string) func(distrust.Record) bool {
	return func(x distrust.Record) bool { return follows(x) && x.IsOf(uuid) && x.Covers(s.suspect) }
}

// judgeReplaced makes the children of the replaced tables of a step suspect. An application may repeat its REPLACE
// all day, so the step changes nothing while the record of each replica expects that.
func (r *reading) judgeReplaced(ctx context.Context, s *step, source mysqlctl.Server) error {
	if len(s.replaced) == 0 {
		return nil
	}
	if r.children == nil {
		end := r.Binlog.End()
		err := r.ask(ctx, func(ctx context.Context, c mysqlctl.Conn) error {
			found := instance.Children{}
			err := found.Read(ctx, c)
			if err == nil {
				r.children, r.childrenAt = found, end
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	for _, parent := range s.replaced {
		s.suspect = s.suspect.Join(scopeOf(r.children.Below(parent)...))
	}
	if s.suspect.Empty() {
		return nil
	}
	now := r.Fleet.Now()
	for _, replica := range now.Managed() {
		expects := func(x distrust.Record) bool { return s.covers(replica.UUID)(x) && x.Recurs.After(time.Now()) }
		if replica.Name != source.Name && !slices.ContainsFunc(now.Wrong.Records, expects) {
			s.why = "has replaced a parent row, whose children MySQL 9.7 keeps only at the source"
		}
	}
	return nil
}

func scopeOf(tables ...lexer.TableName) (s distrust.Scope) {
	for _, name := range tables {
		s.Tables = append(s.Tables, nameOf(name))
	}
	return s
}
