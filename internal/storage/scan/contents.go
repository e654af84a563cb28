package scan

import "kingbus/internal/mysql/lexer"

// Contents is what the DDL of a table has besides the definition.
type Contents struct {
	// Query means that CREATE TABLE also inserts the result of a query. Servers log that only in statement format.
	Query bool
	// Like has the table whose definition CREATE TABLE copies.
	Like []lexer.TableName
	// Logins has the strings with which engines such as FEDERATED log in to other servers.
	Logins []lexer.Token
	// Unknown means that the end of the statement was not read.
	Unknown bool
}

// Contents reads the whole of a CREATE TABLE or ALTER TABLE, also of a temporary table. For other statements,
// it returns nothing.
func (s *Statement) Contents() (c Contents) {
	p := s.parser(lexer.MaxTokens)
	for p.Accept("SET STATEMENT") {
		p.skipTo("FOR")
	}
	creates := p.Accept("CREATE")
	if !creates && !p.Accept("ALTER") {
		return c
	}
	p.Accept("OR REPLACE")
	for p.IsWord(0, "ONLINE", "IGNORE", "GLOBAL", "TEMPORARY", "EXTERNAL") {
		p.Next()
	}
	if !p.Accept("TABLE") {
		return c
	}
	p.table()
	if p.IsWord(1, "LIKE") {
		p.AcceptOp("(")
	}
	if p.Accept("LIKE") {
		c.Like = []lexer.TableName{p.table()}
	}
	for depth, partitions := 0, false; p.more(); {
		switch {
		case p.AcceptOp("("):
			depth++
		case p.AcceptOp(")"):
			depth--
		case p.Accept("PARTITION", "VALUES LESS", "VALUES IN"):
			partitions = true
		case creates && p.Accept("SELECT", "TABLE", "VALUES"):
			c.Query = true
		// In other parentheses, these words are columns.
		case (depth == 0 || partitions) && p.Accept("CONNECTION", "PASSWORD", "REMOTE_PASSWORD", "OPTION_LIST"):
			p.AcceptOp("=")
			if p.Tok().Kind == lexer.String {
				c.Logins = append(c.Logins, p.Next())
			}
		default:
			p.Next()
		}
	}
	c.Unknown = !p.whole
	return c
}
