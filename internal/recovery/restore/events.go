package restore

import (
	"context"
	"maps"
	"strings"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/storage/scan"
)

// Events says for scheduled events whether they are enabled at the source. A name is like `d`.`e`, in lower case.
type Events map[string]bool

// FollowEvents brings the events of a backup with a GTID set to the moment.
func (g Goal) FollowEvents(ctx context.Context, backup gtid.Set, events Events) error {
	sieve := &scan.Sieve{Binlog: indexed{g.r.Binlog}, Needs: func(f *scan.Frame) bool {
		for s := range f.Statements() {
			if s.Effect().Kind == scan.DDL {
				return true
			}
		}
		return false
	}}
	return g.eachLackingIn(ctx, sieve, backup, func(in *scan.Reader, _ *scan.Transaction) (bool, error) {
		return true, eachEvent(in, func(e *scan.Event) {
			if e.Statement != nil && !e.Statement.Comment {
				events.follow(e.Statement)
			}
		})
	})
}

// follow takes the next statement.
func (events Events) follow(s *scan.Statement) {
	effect := s.Effect()
	if effect.Kind != scan.DDL {
		return
	}
	if len(effect.Tables) > 0 {
		if dropped := effect.Tables[0]; dropped.Table == "" {
			prefix := strings.ToLower(lexer.QuoteName(dropped.Schema)) + "."
			maps.DeleteFunc(events, func(name string, _ bool) bool { return strings.HasPrefix(name, prefix) })
		}
		return
	}
	c := &lexer.Cursor{Text: s.Text, Tokens: append(lexer.Dialect{}.Tokens(s.Text, lexer.MaxTokens), lexer.Token{})}
	for c.Tok().Kind != lexer.EOF && !c.IsWord(0, "CREATE", "ALTER", "DROP") {
		c.Next()
	}
	verb := strings.ToUpper(c.Next().Text)
	c.Accept("OR REPLACE")
	if c.Accept("DEFINER") { // a server logs it as = `user`@`host`
		c.AcceptOp("=")
		c.Next()
		for c.Tok().Kind == lexer.UserVar || c.IsOp(0, "(", ")") {
			c.Next()
		}
	}
	if !c.Accept("EVENT") {
		return
	}
	ifMissing := c.Accept("IF NOT EXISTS")
	c.Accept("IF EXISTS")
	name := eventName(c, s.Schema)
	enabled, known := events[name]
	if ifMissing && known {
		return
	}
	delete(events, name)
	if verb == "CREATE" {
		enabled, known = true, true
	}
	for c.Tok().Kind != lexer.EOF && !c.IsWord(0, "DO") {
		switch {
		case c.Accept("RENAME TO"):
			name = eventName(c, s.Schema)
		case c.Accept("ENABLE"):
			enabled, known = true, true
		case c.Accept("DISABLE"):
			enabled, known = false, true
		default:
			c.Next()
		}
	}
	if known && verb != "DROP" {
		events[name] = enabled
	}
}

func eventName(c *lexer.Cursor, schema string) string {
	name := c.Next().Text
	if c.AcceptOp(".") {
		schema, name = name, c.Next().Text
	}
	return strings.ToLower(lexer.TableName{Schema: schema, Table: name}.Quoted())
}
