package prepare

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"unicode"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
)

// The errors of password policies.
const (
	errWeakPassword = 1819 // ER_NOT_VALID_PASSWORD
	errMustChange   = 1820 // ER_MUST_CHANGE_PASSWORD
	errExpired      = 1862 // ER_MUST_CHANGE_PASSWORD_LOGIN
)

// neverExpires is needed because all commits hang when no node can log in.
const neverExpires = " PASSWORD EXPIRE NEVER"

// identified returns the clause that gives an account its password at a server, and sets s.unlogged if it needs that.
func (s *server) identified(l Login) (string, error) {
	clause, err := s.passwords.Identified(l.Password)
	if err != nil {
		return "", fmt.Errorf("%s cannot get the account %s: %w", s.Name, l.User, err)
	}
	if s.unlogged = s.unlogged || clause.Unlogged; !clause.Unlogged || s.Grants.Everywhere("SUPER") {
		return clause.SQL, nil
	}
	if s.Release().AtLeast(10, 5, 2) { // the privileges for sql_log_bin
		return clause.SQL, s.needs("BINLOG ADMIN")
	}
	return clause.SQL, s.needs("SUPER")
}

// unmetRules returns the rules of a server's password policy that a password breaks. Dictionaries are not
// visible.
func unmetRules(variables map[string]string, password string) (unmet []string) {
	var upper, lower, digits, others int
	for _, r := range password {
		switch {
		case unicode.IsUpper(r):
			upper++
		case unicode.IsLower(r):
			lower++
		case unicode.IsDigit(r):
			digits++
		default:
			others++
		}
	}
	low := cmp.Or(variables["validate_password.policy"], variables["validate_password_policy"]) == "LOW"
	for i, rule := range []struct {
		mysql, maria string
		has          int
	}{
		{"length", "minimal_length", upper + lower + digits + others},
		{"mixed_case_count", "letters_same_case", min(upper, lower)},
		{"number_count", "digits", digits},
		{"special_char_count", "other_characters", others},
	} {
		for _, name := range []string{
			"validate_password." + rule.mysql, "validate_password_" + rule.mysql, "simple_password_check_" + rule.maria,
		} {
			if least, _ := strconv.Atoi(variables[name]); rule.has < least && (i == 0 || !low) {
				unmet = append(unmet, name+" = "+variables[name])
			}
		}
	}
	return unmet
}

// checkPolicy returns an error if a server would refuse to create an account.
func (p *Plan) checkPolicy(s *server, a account) error {
	unmet := unmetRules(s.Variables, a.Password)
	if len(unmet) == 0 {
		return nil
	}
	return fmt.Errorf("the password policy of %s would refuse the password of %s (%s). %s", s.Name, a.User,
		strings.Join(unmet, ", "), p.passwordAdvice(a.Login))
}

// passwordAdvice says how to choose the password of an account.
func (p *Plan) passwordAdvice(l Login) string {
	if l.User == p.opts.Backup.User {
		return "Write one that fits into the file of --backup-password-file"
	}
	if l.User == p.opts.Reads.User {
		return "Write one that fits into the reads-password-file of each node (reads.pw after `kingbus init`), and " +
			"restart the nodes"
	}
	if p.opts.PasswordFile == "" {
		return "Give one that fits with --account-password-file"
	}
	return "Write one that fits into " + p.opts.PasswordFile + ", or give --account-password-file"
}

// passwordFile names the file for the password of the managing account.
func (p *Plan) passwordFile() string { return cmp.Or(p.opts.PasswordFile, "--account-password-file") }

// mayExpire reports whether an account is as this package created it earlier: for any host, and with the
// server's default lifetime. A lifetime of its own is an operator's decision.
func mayExpire(ctx context.Context, c mysqlctl.Conn, s *server, user string) (bool, error) {
	if !s.Has("default_password_lifetime") {
		return false, nil
	}
	from := "mysql.user WHERE password_lifetime IS NULL"
	if s.MariaDB() {
		from = "mysql.global_priv WHERE COALESCE(JSON_VALUE(priv, '$.password_lifetime'), -1) < 0"
	}
	row, err := instance.Row(ctx, c, "SELECT 1 FROM "+from+" AND host = '%' AND user = "+instance.Literal(user))
	return row != nil, err
}
