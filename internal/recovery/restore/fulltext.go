package restore

import (
	"context"
	"fmt"
	"slices"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/storage/scan"
)

// RebuildFulltext is the advice that gives a table the stopwords of the session. InnoDB keeps the old ones while
// the table has any FULLTEXT index. ALTER TABLE … FORCE would copy such a table, and MySQL then changes a TIMESTAMP
// in the hour that occurs twice.
const RebuildFulltext = "drop all FULLTEXT indexes of the table, and add each in a separate statement"

// fulltexts finds the FULLTEXT indexes that a replay builds. InnoDB takes their stopwords from the session, at each
// rebuild of the table. The binlog does not have those variables.
type fulltexts struct {
	tables []lexer.TableName // that have such an index, or have had one
	built  scan.Suspects
}

// fulltextTables returns the tables of a server that have a FULLTEXT index.
func fulltextTables(ctx context.Context, c mysqlctl.Conn) (tables []lexer.TableName, _ error) {
	sql := "SELECT DISTINCT TABLE_SCHEMA AS db, TABLE_NAME AS t FROM information_schema.STATISTICS " +
		"WHERE INDEX_TYPE = 'FULLTEXT'"
	if c.MariaDB() { // for STATISTICS, it would open all tables, and connect to the servers of remote ones
		const part = "CONVERT(BINARY SUBSTRING_INDEX(t.NAME, '/', %d) USING filename)"
		sql = fmt.Sprintf("SELECT "+part+" AS db, "+part+" AS t FROM information_schema.INNODB_SYS_TABLES t WHERE "+
			"TABLE_ID IN (SELECT TABLE_ID FROM information_schema.INNODB_SYS_INDEXES WHERE TYPE & 32)", 1, -1)
	}
	rows, err := instance.Rows(ctx, c, sql)
	for _, row := range rows {
		tables = append(tables, lexer.TableName{Schema: row["db"], Table: row["t"]})
	}
	return tables, err
}

func (f *fulltexts) has(n lexer.TableName) bool {
	return scan.Effect{Tables: f.tables}.Touches(n.Schema, n.Table)
}

// builtBy returns the tables whose FULLTEXT index a statement may build.
func (f *fulltexts) builtBy(s *scan.Statement) []lexer.TableName {
	b := s.Build()
	if b.Fulltext || slices.ContainsFunc(b.Like, f.has) {
		return b.Tables
	}
	return slices.DeleteFunc(b.Tables, func(n lexer.TableName) bool { return !f.has(n) })
}

// needs reports whether follow has to see the statements of a frame.
func (f *fulltexts) needs(frame *scan.Frame) bool {
	for s := range frame.Statements() {
		if len(f.builtBy(s)) > 0 || slices.ContainsFunc(f.tables, s.Effect().Names) {
			return true
		}
	}
	return false
}

// follow takes the next statement.
func (f *fulltexts) follow(s *scan.Statement, tx *scan.Transaction) {
	e, built := s.Effect(), f.builtBy(s)
	if len(built) > 0 {
		f.built.Add(scan.SuspectOf(tx, "builds a FULLTEXT index", built...))
	}
	f.tables = append(f.tables, slices.DeleteFunc(slices.Clone(built), func(n lexer.TableName) bool {
		return slices.Contains(f.tables, n)
	})...)
	if len(e.Moves) > 0 { // these are whole tables, because one with partitions has no such index
		f.tables = e.After(f.tables)
	}
	if len(built) == 0 || !e.Drops {
		f.built.Move(e)
	}
}

// doubts returns remarks: see Doubts.Split. Ordinary migrations build such indexes, few sessions choose their own
// stopwords, and each replica has the same index as the replay.
func (f *fulltexts) doubts() (all Doubts) {
	for _, x := range f.built {
		all = append(all, Doubt{GTIDs: x.GTIDs, Tables: tablesOf(x), Text: fmt.Sprintf(
			"a FULLTEXT index of %s may find other rows, because %s may have built it, and the binlog lacks the "+
				"stopwords of that session. If it had its own innodb_ft_enable_stopword or "+
				"innodb_ft_user_stopword_table, set the same, %s", namesOf(x), x.GTIDs[0], RebuildFulltext)})
	}
	return all
}
