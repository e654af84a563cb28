package scan

import "strings"

// Alter describes DDL after which each column of a table still has its name, and the columns have their order.
type Alter struct {
	// Added has the new columns. They can be anywhere in the table.
	Added []string
	// Redefined has the columns whose type may have changed.
	Redefined []string
	// NewDefault has the other columns whose default may have changed.
	NewDefault []string
}

// notColumns has the reserved words after ADD and DROP that begin something other than a column.
var notColumns = []string{
	"INDEX", "KEY", "FULLTEXT", "SPATIAL", "UNIQUE", "PRIMARY", "FOREIGN", "CONSTRAINT", "CHECK",
}

// keepingClauses has the beginnings of further clauses that change no column. Most are options of the table.
var keepingClauses = []string{
	"ALTER", "RENAME INDEX", "RENAME KEY", "ALGORITHM", "LOCK", "FORCE", "ENABLE KEYS", "DISABLE KEYS",
	"WITH VALIDATION", "WITHOUT VALIDATION", "REMOVE PARTITIONING", "PARTITION BY",
	"AUTO_INCREMENT", "AUTOEXTEND_SIZE", "AVG_ROW_LENGTH", "CHARACTER SET", "CHARSET", "CHECKSUM", "COLLATE", "COMMENT",
	"COMPRESSION", "DEFAULT", "DELAY_KEY_WRITE", "ENCRYPTED", "ENCRYPTION", "ENCRYPTION_KEY_ID", "ENGINE",
	"KEY_BLOCK_SIZE", "MAX_ROWS", "MIN_ROWS", "PACK_KEYS", "PAGE_CHECKSUM", "PAGE_COMPRESSED", "PAGE_COMPRESSION_LEVEL",
	"ROW_FORMAT", "STATS_AUTO_RECALC", "STATS_PERSISTENT", "STATS_SAMPLE_PAGES", "TABLESPACE",
}

// partitionVerbs come before PARTITION in the clauses that no other clause can follow.
var partitionVerbs = []string{
	"ADD", "DROP", "TRUNCATE", "COALESCE", "REORGANIZE", "EXCHANGE", "ANALYZE", "CHECK", "OPTIMIZE", "REBUILD",
	"REPAIR",
}

// alter reads the clauses of ALTER TABLE, on a copy of the parser. It returns nil unless it knows that each
// clause keeps the columns.
func alter(p parser) *Alter {
	if p.Accept("WAIT") {
		p.Next()
	}
	p.Accept("NOWAIT")
	a := new(Alter)
	for p.more() && (!p.IsWord(0, partitionVerbs...) || !p.IsWord(1, "PARTITION")) {
		if !p.clause(a) || p.Unknown {
			return nil
		}
		p.AcceptOp(",")
	}
	return a
}

// clause reads a clause of ALTER TABLE, and reports whether it keeps the columns.
func (p *parser) clause(a *Alter) bool {
	switch {
	case p.Accept("ADD"):
		return p.addition(a)
	case p.IsWord(0, "ALTER") && !p.IsWord(1, notColumns...):
		p.Next()
		p.Accept("COLUMN")
		p.Accept("IF EXISTS")
		a.NewDefault = append(a.NewDefault, p.name())
		return p.skipClause()
	case p.Accept("DROP"):
		return p.IsWord(0, notColumns...) && p.skipClause()
	case p.IsWord(0, "MODIFY", "CHANGE"):
		twoNames := strings.EqualFold(p.Next().Text, "CHANGE")
		p.Accept("COLUMN")
		p.Accept("IF EXISTS")
		name := p.name()
		a.Redefined = append(a.Redefined, name)
		return (!twoNames || strings.EqualFold(p.name(), name)) && !p.IsOp(0, ".") && p.skipClause("FIRST", "AFTER")
	}
	return p.Accept(keepingClauses...) && p.skipClause("VERSIONING", "SEQUENCE", "BLACKHOLE")
}

// addition reads what follows ADD: a column, an index or a constraint, or a list of them.
func (p *parser) addition(a *Alter) bool {
	p.Accept("COLUMN")
	p.Accept("IF NOT EXISTS")
	list := p.AcceptOp("(")
	for {
		if !p.IsWord(0, notColumns...) && !p.Accept("VECTOR INDEX", "VECTOR KEY", "PERIOD FOR") {
			a.Added = append(a.Added, p.name())
		}
		if p.IsOp(0, ".") || !p.skipClause("VERSIONING") {
			return false
		}
		if !list || !p.AcceptOp(",") {
			return !list || p.AcceptOp(")")
		}
	}
}

// skipClause goes to the comma or parenthesis that ends a clause. It returns false at one of some keywords.
func (p *parser) skipClause(unless ...string) bool {
	for p.more() && !p.IsOp(0, ",", ")") {
		switch {
		case p.IsWord(0, unless...):
			return false
		case p.IsOp(0, "("):
			p.skipParentheses()
		default:
			p.Next()
		}
	}
	return true
}
