package health

import (
	"regexp"
	"strings"

	"kingbus/internal/mysql/instance"
)

var (
	accountStatement = regexp.MustCompile(`\b(GRANT|REVOKE|ALTER USER|DROP USER) `)
	waitingStatement = regexp.MustCompile(`SET \w+ (gtid_mode|binlog_checksum)|FLUSH BINARY LOGS`)
)

// withCaution completes a fix that would hang, or block all logins, while commits wait at the source.
func (c *Case) withCaution(f Finding) Finding {
	fix, caution := strings.Join(f.SQL, "; ")+"; "+f.Next, ""
	switch {
	case !c.SemiSync && (c.Source == nil || !c.Source.SemiSync), c.Service() != "":
		return f
	case accountStatement.MatchString(fix) && !strings.Contains(fix, "sql_log_bin"):
		caution = instance.UnloggedFirst
	case waitingStatement.MatchString(fix):
		caution = instance.ReleaseFirst
	default:
		return f
	}
	f.Next = strings.TrimPrefix(f.Next+". "+caution, ". ")
	return f
}
