package restore

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/storage/scan"
)

// Survey knows what a part of the binlog does besides its rows events. It decides whether the rows events of some
// tables are all that changes them. The zero value has seen nothing.
type Survey struct {
	// anywhere describes the first thing that may reach any table.
	anywhere string
	// mentioned has the first DDL that may refer to a name, and targeted the first one that changes it. The
	// names are in lower case.
	mentioned, targeted map[lexer.TableName]string
}

// Accounts stands for the accounts and their privileges among the arguments of Survey.Obstacle.
var Accounts = lexer.TableName{Schema: "mysql", Table: "user"}

// maxMentioned limits the memory of a Survey.
const maxMentioned = 1 << 19

// Survey reads the binlog of the replay on a backup. It skips the parts of the archive whose lists show no
// statement, and ends at the first obstacle for some tables. It fails only if ctx ends.
func (g Goal) Survey(ctx context.Context, backup gtid.Set, tables []lexer.TableName) (*Survey, error) {
	s := new(Survey)
	all := g.r.whole(g.place).Executed.Clone()
	all.AddSet(backup)
	if all.IsMaria() && len(all.Position().All()) > 1 { // a backup may then be at no single place of the binlog
		s.anywhere = "the binlog has several GTID domains"
		return s, nil
	}
	sieve := &scan.Sieve{Binlog: indexed{g.r.Binlog}, Needs: func(f *scan.Frame) bool { return len(f.List.DDL) > 0 }}
	report := g.reporter(ctx)
	err := g.eachLackingIn(ctx, sieve, backup, func(in *scan.Reader, tx *scan.Transaction) (bool, error) {
		report(tx.Position)
		known := len(s.mentioned) + len(s.targeted)
		err := eachEvent(in, func(e *scan.Event) { s.Event(tx, e) })
		s.End(tx)
		grown := len(s.mentioned)+len(s.targeted) > known
		return s.anywhere == "" && (!grown || s.Obstacle(tables, nil) == ""), err
	})
	if err != nil { // the full replay shows whether the binlog is really lost
		s.anywhere = cmp.Or(s.anywhere, "kingbus cannot read a part of the binlog: "+err.Error())
	}
	return s, context.Cause(ctx)
}

// Event takes the next event of a transaction.
func (s *Survey) Event(tx *scan.Transaction, e *scan.Event) {
	switch t := e.Header.Type; {
	case e.Statement != nil && !e.Statement.Comment:
		s.statement(tx, e.Statement)
	case e.Change != "", t.IsGTID():
	case t == binlog.TypeMariaGTID, t == binlog.TypeTableMap, t == binlog.TypeXID, t == binlog.TypeRowsQuery,
		t == binlog.TypeMariaAnnotateRows, t == binlog.TypeTransactionContext, t == binlog.TypeViewChange:
	case t == binlog.TypeQuery, t == binlog.TypeMariaQueryCompressed: // BEGIN, a savepoint, or what End judges
	case t == binlog.TypeXAPrepare:
		s.found(tx, isXA)
	case t == binlog.TypeIntvar, t == binlog.TypeRand, t == binlog.TypeUserVar, t == binlog.TypeBeginLoadQuery:
		s.found(tx, inStatementFormat)
	default:
		s.found(tx, "has an event of the type "+t.String())
	}
}

// Texts that follow the name of a transaction.
const (
	isXA              = "is part of an XA transaction"
	inStatementFormat = "has a change in statement format"
)

// End takes a transaction after its last event.
func (s *Survey) End(tx *scan.Transaction) {
	switch {
	case tx.XID != "":
		s.found(tx, isXA)
	case tx.Outcome != scan.Committed:
		s.found(tx, "ends with ROLLBACK")
	case tx.GTID.IsZero():
		s.found(tx, "has no GTID")
	}
}

func (s *Survey) found(tx *scan.Transaction, what string) {
	s.anywhere = cmp.Or(s.anywhere, transactionName(tx)+" "+what)
}

func transactionName(tx *scan.Transaction) string {
	if tx.GTID.IsZero() {
		return "the transaction at " + tx.Position.String()
	}
	return tx.GTID.String()
}

// statement takes a statement. The texts have only its type, because it may contain a password.
func (s *Survey) statement(tx *scan.Transaction, st *scan.Statement) {
	e, contents := st.Effect(), st.Contents()
	mentions, complete := st.Mentions()
	kind := cmp.Or(st.Type(), "a statement")
	by := kind + " in " + transactionName(tx)
	switch {
	case e.Kind.ChangesRows(), contents.Query: // its triggers and functions can change any table
		s.found(tx, inStatementFormat)
	case e.Unknown, contents.Unknown, !complete, e.Kind == scan.DDL && e.Object == "":
		s.found(tx, "has a statement that kingbus does not understand")
	case e.Kind == scan.DDL && e.Object == scan.OtherObject:
		s.found(tx, "has DDL of a trigger, a view, a routine or another object that is no table")
	case e.Object == scan.DatabaseObject:
		s.note(by, nil, []lexer.TableName{{Schema: e.Database}})
	case e.Kind != scan.Other:
		s.note(by, mentions, e.Tables)
	case st.Harmless(): // OPTIMIZE TABLE rebuilds a table
		s.note(by, nil, st.Build().Tables)
	default:
		s.note(by, nil, []lexer.TableName{{Schema: Accounts.Schema}})
	}
	if len(s.mentioned)+len(s.targeted) > maxMentioned {
		s.found(tx, "follows more DDL than kingbus keeps track of")
	}
}

func (s *Survey) note(by string, mentions, targets []lexer.TableName) {
	if s.mentioned == nil {
		s.mentioned, s.targeted = map[lexer.TableName]string{}, map[lexer.TableName]string{}
	}
	for _, n := range mentions {
		s.mentioned[lowered(n)] = cmp.Or(s.mentioned[lowered(n)], by)
	}
	for _, n := range targets {
		s.targeted[lowered(n)] = cmp.Or(s.targeted[lowered(n)], by)
	}
}

func lowered(n lexer.TableName) lexer.TableName {
	return lexer.TableName{Schema: strings.ToLower(n.Schema), Table: strings.ToLower(n.Table)}
}

// Obstacle says why the rows events of some tables may not be all that changes them, or returns "". It also refuses
// DDL that changes one of the related objects, but not DDL that only refers to those.
func (s *Survey) Obstacle(tables, related []lexer.TableName) string {
	if s.anywhere != "" {
		return s.anywhere
	}
	changes := func(n lexer.TableName) string {
		return cmp.Or(s.targeted[lowered(n)], s.targeted[lowered(lexer.TableName{Schema: n.Schema})])
	}
	for _, n := range tables {
		if by := changes(n); by != "" {
			return fmt.Sprintf("%s may change %s", by, n.Quoted())
		}
		if by := s.mentioned[lowered(n)]; by != "" {
			return fmt.Sprintf("%s may refer to %s", by, n.Quoted())
		}
	}
	for _, n := range related {
		if by := changes(n); by != "" {
			return fmt.Sprintf("%s may change %s.%s, which is related to the requested tables",
				by, lexer.QuoteName(n.Schema), lexer.QuoteName(n.Table))
		}
	}
	return ""
}
