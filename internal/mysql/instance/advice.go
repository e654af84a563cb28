package instance

// Advice can reach an operator while commits wait for kingbus. A logged account statement then waits, too, and
// blocks all logins. So does a change of gtid_mode. A rotation of the binlog waits for those commits.
const (
	// UnloggedFirst follows the advice of an account statement at the source.
	UnloggedFirst = "While commits wait for kingbus, change accounts only after SET sql_log_bin = 0, on each server"
	// ReleaseFirst follows advice that cannot work while commits wait.
	ReleaseFirst = "While commits wait for kingbus, first see docs/source.md#repair-the-source"
	// RenewCertificate is the advice for a certificate that expires. Its statements are not logged.
	RenewCertificate = "replace the files of the certificate, and run ALTER INSTANCE RELOAD TLS, or " +
		"FLUSH LOCAL SSL on MariaDB"
)

// Caution returns UnloggedFirst as a further sentence, or "" if no commit can wait at the server.
func (s State) Caution() string {
	if !s.SemiSync {
		return ""
	}
	return ". " + UnloggedFirst
}
