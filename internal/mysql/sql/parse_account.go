package sql

import (
	"strings"

	"kingbus/internal/mysql/lexer"
)

// accountStatement parses the statements about accounts. It returns nil for other statements.
func (p *parser) accountStatement() Statement {
	switch {
	case p.Accept("CREATE USER"):
		return p.userStatement(&Users{Verb: CreateUser, Tolerant: p.Accept("IF NOT EXISTS")})
	case p.Accept("ALTER USER"):
		return p.userStatement(&Users{Verb: AlterUser, Tolerant: p.Accept("IF EXISTS")})
	case p.Accept("DROP USER"):
		st := &Users{Verb: DropUser, Tolerant: p.Accept("IF EXISTS")}
		for more := true; more; more = p.AcceptOp(",") {
			st.Users = append(st.Users, User{UserName: p.userName()})
		}
		return st
	case p.Accept("GRANT"):
		return p.grant(&Grant{}, "TO")
	case p.Accept("REVOKE"):
		st := &Grant{Revoke: true, Tolerant: p.Accept("IF EXISTS")}
		return p.grant(st, "FROM")
	}
	return nil
}

// setPassword parses SET PASSWORD [FOR user] = 'password'.
func (p *parser) setPassword() Statement {
	p.Expect("SET PASSWORD")
	u := User{UserName: UserName{Current: true}, Identified: true, HasPassword: true}
	if p.Accept("FOR") {
		u.UserName = p.userName()
	}
	if p.IsWord(0, "TO") && p.IsWord(1, "RANDOM") {
		p.Fail(lexer.NotSupported("SET PASSWORD TO RANDOM"))
	}
	p.ExpectOp("=", ":=")
	if p.Accept("PASSWORD") { // the form of MySQL up to 5.7, and of MariaDB
		p.ExpectOp("(")
		u.Password = p.Take(lexer.String)
		p.ExpectOp(")")
	} else {
		u.Password = p.Take(lexer.String)
	}
	u.Retain = p.Accept("RETAIN CURRENT PASSWORD")
	return &Users{Verb: AlterUser, Users: []User{u}}
}

// userName parses the name of an account.
func (p *parser) userName() UserName {
	if p.IsWord(0, "CURRENT_USER") || p.IsWord(0, "USER") && p.Look(1).Kind == lexer.Op && p.Look(1).Text == "(" {
		p.Next()
		if p.AcceptOp("(") {
			p.ExpectOp(")")
		}
		return UserName{Current: true}
	}
	n := UserName{User: p.nameOrString(), Host: "%"}
	if p.Tok().Kind == lexer.UserVar { // in 'user'@'host', the lexer takes @'host' for a user variable
		n.Host = strings.ToLower(p.Next().Text)
	}
	return n
}

// userStatement parses CREATE USER and ALTER USER, after these words.
func (p *parser) userStatement(st *Users) Statement {
	for more := true; more; more = p.AcceptOp(",") {
		u := User{UserName: p.userName()}
		if p.Accept("IDENTIFIED") {
			p.identified(&u)
		}
		if st.Verb == AlterUser {
			u.Retain = (u.HasPassword || u.HasHash) && p.Accept("RETAIN CURRENT PASSWORD")
			u.Discard = !u.Identified && p.Accept("DISCARD OLD PASSWORD")
		}
		st.Users = append(st.Users, u)
	}
	if p.Accept("REQUIRE") {
		switch {
		case p.Accept("NONE"):
			st.Require = RequireNone
		case p.Accept("SSL"):
			st.Require = RequireSSL
		case p.IsWord(0, "X509", "CIPHER", "ISSUER", "SUBJECT"):
			p.Fail(lexer.NotSupported("REQUIRE " + strings.ToUpper(p.Tok().Text)))
		default:
			p.Syntax()
		}
	}
	for p.Tok().Kind != lexer.EOF && p.Err == nil {
		switch {
		case p.Accept("ACCOUNT LOCK"):
			st.Lock = LockOn
		case p.Accept("ACCOUNT UNLOCK"):
			st.Lock = LockOff
		// These options only describe what kingbus does anyway.
		case p.Accept("PASSWORD EXPIRE DEFAULT", "PASSWORD EXPIRE NEVER", "PASSWORD HISTORY DEFAULT",
			"PASSWORD REUSE INTERVAL DEFAULT", "PASSWORD REQUIRE CURRENT DEFAULT"):
		case p.IsWord(0, "PASSWORD", "WITH", "DEFAULT", "COMMENT", "ATTRIBUTE", "FAILED_LOGIN_ATTEMPTS",
			"PASSWORD_LOCK_TIME", "ADD", "MODIFY"):
			p.Fail(lexer.NotSupported("users with " + strings.ToUpper(p.Tok().Text)))
		default:
			p.Syntax()
		}
	}
	return st
}

// identified parses the text after IDENTIFIED.
func (p *parser) identified(u *User) {
	u.Identified = true
	if p.Accept("WITH") {
		u.Plugin = strings.ToLower(p.nameOrString())
	}
	switch {
	case p.IsWord(0, "BY") && p.IsWord(1, "RANDOM"):
		p.Fail(lexer.NotSupported("IDENTIFIED BY RANDOM PASSWORD"))
	case p.Accept("BY"):
		u.Password, u.HasPassword = p.Take(lexer.String), true
	case p.Accept("AS"):
		u.Hash, u.HasHash = p.Take(lexer.String), true
	case u.Plugin == "":
		p.Syntax()
	}
	if p.IsWord(0, "REPLACE", "AND") {
		p.Fail(lexer.NotSupported("IDENTIFIED … " + strings.ToUpper(p.Tok().Text)))
	}
}

// grant parses GRANT and REVOKE, after the first word.
func (p *parser) grant(st *Grant, preposition string) Statement {
	for more := true; more; more = p.AcceptOp(",") {
		words := []string{strings.ToUpper(p.Take(lexer.Word))}
		for p.Tok().Kind == lexer.Word && !p.IsWord(0, "ON", preposition) {
			words = append(words, strings.ToUpper(p.Next().Text))
		}
		if p.IsOp(0, "(") {
			p.Fail(lexer.NotSupported("privileges for columns"))
		}
		st.Privileges = append(st.Privileges, strings.Join(words, " "))
	}
	if n := len(
		st.Privileges,
	); st.Revoke && n == 2 && st.Privileges[1] == "GRANT OPTION" && strings.HasPrefix(st.Privileges[0], "ALL") &&
		p.IsWord(0, preposition) {
		st.Privileges = st.Privileges[:1] // the form REVOKE ALL PRIVILEGES, GRANT OPTION FROM …
	} else {
		p.Expect("ON")
		st.On = p.grantObject()
	}
	p.Expect(preposition)
	for more := true; more; more = p.AcceptOp(",") {
		st.Users = append(st.Users, p.userName())
	}
	if p.IsWord(0, "WITH", "AS", "IDENTIFIED", "REQUIRE", "IGNORE") {
		p.Fail(lexer.NotSupported("GRANT … " + strings.ToUpper(p.Tok().Text)))
	}
	return st
}

// grantObject parses *.*, db.* or db.table.
func (p *parser) grantObject() (on lexer.TableName) {
	p.Accept("TABLE")
	if !p.IsOp(1, ".") {
		p.Fail(lexer.NotSupported("privileges without the name of a database: use *.*, db.* or db.table"))
	}
	part := func() string {
		if p.AcceptOp("*") {
			return ""
		}
		name := p.AnyName()
		if name == "" { // it would stand for *
			p.Syntax()
		}
		return name
	}
	on.Schema = part()
	p.ExpectOp(".")
	if on.Schema == "" {
		p.ExpectOp("*")
	} else {
		on.Table = part()
	}
	return on
}
