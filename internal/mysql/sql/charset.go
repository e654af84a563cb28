package sql

import "strings"

// Text is always UTF-8 in this package. Character sets and collations matter only for the variables
// that show them, and for the ids in column definitions.

// defaultCollation returns the default collation of a character set; "utf8" means utf8mb3.
func defaultCollation(charset string) (collation, bool) {
	if charset = strings.ToLower(charset); charset == "utf8" {
		charset = "utf8mb3"
	}
	for _, c := range collations {
		if c.charset() == charset {
			return c, true
		}
	}
	return collation{}, false
}

// IsDefaultCollation tells whether a collation is the one that MySQL 9.7 chooses for its character
// set.
func IsDefaultCollation(name string) bool {
	charset, _, _ := strings.Cut(name, "_")
	c, ok := defaultCollation(charset)
	return ok && c.name == name
}

// findCollation returns a collation by name. If the collation is not in the list, the result has
// the id of its character set's default.
func findCollation(name string) (collation, bool) {
	name = strings.ToLower(name)
	prefix, rest, _ := strings.Cut(name, "_")
	found, ok := defaultCollation(prefix)
	if ok && prefix == "utf8" {
		name = "utf8mb3_" + rest
	}
	for _, c := range collations {
		if c.name == name {
			return c, true
		}
	}
	ok = ok && prefix != "binary" &&
		(rest == "bin" || strings.HasSuffix(rest, "_bin") || strings.HasSuffix(rest, "_ci") ||
			strings.HasSuffix(rest, "_cs"))
	return collation{name: name, id: found.id}, ok
}

// clientCharset reports whether a client may send statements in a character set. Like MySQL, it
// excludes character sets in which ASCII characters have more than one byte.
func clientCharset(name string) bool {
	return name != "ucs2" && name != "utf32" && !strings.HasPrefix(name, "utf16")
}

// checkCharset is the Check function of the character_set_ variables.
func checkCharset(name string) func(Value) (Value, error) {
	return func(v Value) (Value, error) {
		if v.kind != KindString {
			return Null, errWrongType(name)
		}
		c, ok := defaultCollation(v.s)
		if !ok {
			return Null, errUnknownCharset(v.s)
		}
		if name == "character_set_client" && !clientCharset(c.charset()) {
			return Null, errWrongValue(name, c.charset())
		}
		return String(c.charset()), nil
	}
}

// checkCollation is the Check function of the collation_ variables.
func checkCollation(name string) func(Value) (Value, error) {
	return func(v Value) (Value, error) {
		if v.kind != KindString {
			return Null, errWrongType(name)
		}
		c, ok := findCollation(v.s)
		if !ok {
			return Null, errUnknownCollation(v.s)
		}
		return String(c.name), nil
	}
}

// SetCharset applies the collation id of a login, like SET NAMES. Unknown ids mean utf8mb4, and so
// does 0, which MariaDB's replicas send. If clients may not use the character set, the error is
// 1231.
func (s *Session) SetCharset(id uint16) error {
	chosen := collations[0]
	for _, c := range collations {
		if c.id == id {
			chosen = c
		}
	}
	if !clientCharset(chosen.charset()) {
		return errWrongValue("character_set_client", chosen.charset())
	}
	s.setNames(chosen, chosen)
	return nil
}

// setNames executes SET NAMES and SET CHARACTER SET. Only SET CHARACTER SET can give the connection
// another collation than the client.
func (s *Session) setNames(client, connection collation) {
	s.results = client.id
	if connection.charset() == client.charset() {
		s.results = connection.id
	}
	s.override("character_set_client", String(client.charset()))
	s.override("character_set_results", String(client.charset()))
	s.override("character_set_connection", String(connection.charset()))
	s.override("collation_connection", String(connection.name))
}

// Localize sets the character set of a result's text columns to the one that the client has chosen.
func (s *Session) Localize(rs *ResultSet) {
	results, _ := s.SystemVariable(ScopeNone, "character_set_results")
	c, ok := defaultCollation(results.s)
	if !ok {
		return
	}
	if s.results != 0 {
		c.id = s.results
	}
	for i := range rs.Columns {
		if rs.Columns[i].Charset == charsetUTF8MB4 {
			rs.Columns[i].Charset = c.id
		}
	}
}
