package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/stream"
)

// A private server loads no engine for remote tables, because it must reach nothing outside. Their rows are not
// part of the server, so a replay leaves out their changes with a filter.
//
// A filter also leaves out a statement that changes other tables besides. So the binlog is replayed in parts, and
// each such statement is a part of its own, without the filter. It then works, or it stops the replay.

// remoteTables are the tables of instance.RemoteEngines at a position in the binlog.
type remoteTables []lexer.TableName

// readRemoteTables returns those of a server. MariaDB names an engine that it lacks only in the comment.
func readRemoteTables(ctx context.Context, c mysqlctl.Conn) (tables remoteTables, _ error) {
	rows, err := instance.Rows(ctx, c, "SELECT table_schema AS db, table_name AS name FROM information_schema.tables "+
		"WHERE table_type = 'BASE TABLE' AND LOWER(IFNULL(engine, table_comment)) RLIKE "+
		instance.Literal("^(unknown storage engine ')?("+strings.Join(instance.RemoteEngines, "|")+")'?$"))
	for _, row := range rows {
		tables = append(tables, lexer.TableName{Schema: row["db"], Table: row["name"]})
	}
	return tables, err
}

func (l remoteTables) has(n lexer.TableName) bool { return slices.Contains(l, n) }

// handling says how a statement is replayed.
type handling struct {
	// alone means that it needs a part of its own. That part has a filter for the tables in without.
	alone   bool
	without []lexer.TableName
	// orWithout is the filter for a second attempt, if the server lacks the table or its engine.
	orWithout []lexer.TableName
	// doubt says what the result lacks if a filter leaves the statement out.
	doubt string
}

// follow takes the next statement.
func (l *remoteTables) follow(s *scan.Statement) handling {
	e := s.Effect()
	tables, engine, creates := e.Tables, "", false
	if e.Kind == scan.DDL && len(tables) > 0 {
		engine, creates = definedEngine(s.Text)
	}
	local := slices.DeleteFunc(slices.Clone(tables), l.has)
	forget := func() { *l = slices.DeleteFunc(*l, e.Names) }
	const unloaded = "the scratch server loads no engine for remote tables, so "
	switch {
	case slices.Contains(instance.RemoteEngines, engine):
		*l = append(*l, local...)
		return handling{alone: true, without: tables, doubt: fmt.Sprintf(unloaded+"%s did not get the engine %s. "+
			"Define that table again", tables[0].Quoted(), strings.ToUpper(engine))}
	case len(tables) == 1 && tables[0].Table == "" && slices.ContainsFunc(*l, e.Names):
		forget()
		return handling{alone: true}
	case len(local) == len(tables):
		return handling{}
	case e.Kind == scan.DDL && e.Drops && !creates:
		forget()
		if len(local) > 0 {
			return handling{alone: true}
		}
		return handling{alone: true, orWithout: tables, doubt: fmt.Sprintf(unloaded+"%s was not dropped. Drop that "+
			"table if it exists", tables[0].Quoted())}
	case engine != "" || creates && e.Drops: // it becomes a local table
		forget()
		return handling{alone: true}
	}
	h := handling{doubt: fmt.Sprintf(unloaded+"the replay has left out statements that change %s, with the effects "+
		"of their triggers. Check the definition of that table", tables[0].Quoted())}
	switch renames := e.Kind == scan.DDL && len(tables) == 2 && l.has(tables[0]) && !e.Removes; {
	case len(local) == 0:
		return h
	case renames:
		forget()
		*l, h.alone, h.without = append(*l, tables[1]), true, tables
		return h
	}
	return handling{alone: true}
}

// definedEngine returns the engine that DDL gives its table, in lower case, and whether the verb is CREATE.
func definedEngine(text string) (engine string, creates bool) {
	c := &lexer.Cursor{Text: text, Tokens: append(lexer.Dialect{}.Tokens(text, lexer.MaxTokens), lexer.Token{})}
	creates = c.IsWord(0, "CREATE")
	for depth := 0; c.Tok().Kind != lexer.EOF && !c.IsWord(0, "SELECT"); c.Next() {
		switch {
		case c.IsOp(0, "("):
			depth++
		case c.IsOp(0, ")"):
			depth--
		case depth == 0 && c.IsWord(0, "ENGINE") && c.IsOp(1, "="):
			engine = strings.ToLower(c.Look(2).Text)
		case depth == 0 && c.IsWord(0, "ENGINE"): // it may be the name of a column
			name := strings.ToLower(c.Look(1).Text)
			if name == "innodb" || slices.Contains(instance.RemoteEngines, name) {
				engine = name
			}
		}
	}
	return engine, creates
}

// remoteReplay replays a binlog that changes remote tables.
type remoteReplay struct {
	memory *memoryReplay
	tables remoteTables
	doubts []string
}

// part is a range of transactions that has one filter.
type part struct {
	handling
	end    binlog.Position
	doubts []string
}

// run brings a stopped server to the moment.
func (r *remoteReplay) run(ctx context.Context, st looked) (looked, error) {
	g := r.memory.Goal
	defer func() { r.memory.Goal, r.memory.always = g, nil }()
	for st.left(g.place) > 0 {
		p, err := r.nextPart(ctx, g, st)
		if err != nil {
			return st, err
		}
		end := g.place
		if p.end.File != "" {
			if end, err = g.pauseAt(ctx, st, p.end); err != nil {
				return st, err
			}
		}
		st, err = r.replay(ctx, end, p.without)
		if errors.Is(err, ErrApply) && len(p.orWithout) > 0 {
			st, err = r.replay(ctx, end, p.orWithout)
		} else if len(p.orWithout) > 0 {
			p.doubts = nil
		}
		if err != nil {
			return st, err
		}
		r.doubts = append(r.doubts, p.doubts...)
	}
	return st, nil
}

func (r *remoteReplay) replay(ctx context.Context, end stream.Place, without []lexer.TableName) (looked, error) {
	m := r.memory
	m.place, m.always = end, without
	st, err := m.replay(ctx, end, nil)
	return m.finish(ctx, st, err)
}

// nextPart returns the next transactions that can have the same filter, and follows their statements. The last
// part has no end.
func (r *remoteReplay) nextPart(ctx context.Context, g Goal, st looked) (p part, err error) {
	p.without = slices.Clone(r.tables)
	var last binlog.Position
	err = g.eachLacking(ctx, st.Executed, func(in *scan.Reader, tx *scan.Transaction) (bool, error) {
		after, own := r.tables, part{}
		err := eachEvent(in, func(e *scan.Event) {
			if e.Statement == nil || e.Statement.Comment {
				return
			}
			after = slices.Clone(after)
			h := after.follow(e.Statement)
			if h.alone {
				own.handling = h
			}
			if h.doubt != "" {
				own.doubts = append(own.doubts, h.doubt)
			}
		})
		switch {
		case own.alone && last.File != "":
			p.end = last
		case own.alone:
			p, r.tables = own, after
			p.end = tx.End
		default:
			last = tx.End
			for _, doubt := range own.doubts {
				if !slices.Contains(p.doubts, doubt) {
					p.doubts = append(p.doubts, doubt)
				}
			}
		}
		return !own.alone, err
	})
	return p, err
}
