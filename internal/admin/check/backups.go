package check

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"kingbus/internal/base/input"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/storage/archive/backups"
)

// BackupTestFailed is the code of the finding about a failed test.
const BackupTestFailed = "backup_test_failed"

// aboutBackups returns a finding that concerns the archive, and the goal of recovery.
func aboutBackups(found health.Finding) health.Finding {
	found.Goals, found.About = goals(health.Recovery), health.AboutArchive
	return found
}

// backups adds what is wrong with the backups in the archive. A cluster without any gets a finding only for
// a failed attempt or for vanished backups, because it may have other backups. source is the address of the source.
func (f *findings) backups(s *backups.Summary, source string) {
	const create, test = "run `kingbus backup create` on the backup machine", "`kingbus backup test`"
	if s != nil && len(s.Failures) > 0 {
		text := s.Failures[0].String()
		if len(s.Failures) > 1 {
			text += ". `kingbus backup list` shows the earlier failures"
		}
		f.warn(aboutBackups(health.Finding{
			ID: "backup_failed", Brief: "a backup has failed", Text: text,
			Next: "the output of that command has the details. Fix the cause, and " + create,
		}))
	}
	if s != nil && !s.Gone.IsZero() {
		f.warn(aboutBackups(health.Finding{
			ID: "backups_gone", Brief: "all backups have vanished",
			Text: "it had backups, and has had none since " + s.Gone.UTC().Format(time.RFC3339),
			Next: "check the lifecycle rules or the mount of the store. Copy the backups back, or " + create,
		}))
	}
	if !s.Any() {
		return
	}
	if !s.Last().Present() {
		f.block(aboutBackups(health.Finding{
			ID: "backup_unusable", Brief: "no usable backup", Next: create,
			Text: "no backup reaches the present. The newest is " + s.Limit,
		}))
	}
	for _, d := range s.Drifted {
		f.block(aboutBackups(drifted(d, source)))
	}
	if s.Doubt != "" && len(s.Drifted) == 0 {
		f.block(aboutBackups(health.Finding{
			ID: "backup_doubted", Brief: "each backup has a doubt",
			Text: "each backup that reaches the present has a doubt. The newest: " + s.Doubt,
			Next: "run `kingbus backup create --from " + input.Shell(cmp.Or(source, "SOURCE")) + "` on the backup " +
				"machine. First end rows_differ, and any finding about the rows of the source",
		}))
	}
	explained := len(s.Drifted) > 0 && (s.Test == nil || s.Test.Passed() || s.Test.Differs())
	if s.Failed() && !explained {
		failed := test
		if s.Test.CatchUp { // the usual test does not open that backup
			failed = "`kingbus backup test --backup " + s.Test.Backup + "`"
		}
		f.block(aboutBackups(health.Finding{
			ID: "backup_test_failed", Brief: "backup test failed",
			Text: "the last test of the backups " + s.Test.Outcome() +
				". Retention keeps the last tested backup and all binlog after it",
			Next: "the output of " + failed + " has the cause. Fix it, " + create + ", and test again",
		}))
	} else if s.Untested && !s.Failed() {
		f.warn(aboutBackups(health.Finding{
			ID: "backup_untested", Brief: "backups are not tested", Next: "run " + test + " on the backup machine",
			Text: "no test of a backup has passed within the time of backup-overdue. Retention keeps the last " +
				"tested backup and all binlog after it",
		}))
	}
	if s.Old {
		f.warn(aboutBackups(health.Finding{
			ID: "backup_old", Brief: "backups have stopped",
			Next: create + ", and check its timer and the replication of the copied server",
			Text: "the data of the newest backup are from " + s.Newest.UTC().Format(time.RFC3339) +
				". Retention keeps all binlog after it",
		}))
	}
	if s.Damaged > 0 {
		f.warn(aboutBackups(health.Finding{
			ID: "backup_damaged", Brief: "a backup is corrupt", Next: "`kingbus backup list` names the objects",
			Text: fmt.Sprintf("objects are missing or corrupt in %d of %d backups", s.Damaged, s.Count),
		}))
	}
	if s.Locked > 0 {
		f.warn(aboutBackups(health.Finding{
			ID: "backup_locked", Brief: "a backup lacks its key",
			Text: fmt.Sprintf("no node has the private key for %d of %d backups", s.Locked, s.Count),
			Next: "`kingbus backup list` names the key: add it to --archive-identity-file",
		}))
	}
}

// drifted returns the finding for a server whose rows have differed in a test. A backup of the source comes first,
// because it is what later tests compare the server with, and what a MariaDB is rebuilt from.
func drifted(d backups.Drifted, source string) health.Finding {
	name := cmp.Or(d.Managed, d.Server)
	who, again := name, "`kingbus backup create --from "+input.Shell(d.Server)+" --despite backup`"
	if d.Server == backups.Handed {
		who, again = "the server that --from-dir copies", "a new backup of it"
	}
	f := health.Finding{
		ID: "backup_test_failed", Server: name, Brief: "backup test failed", Acceptable: true,
		Text: "the test of " + d.Found.UTC().Format(time.DateTime) + " UTC found different rows in a backup of " + who +
			", so its backups since then have a doubt. Retention keeps the last good backup and all binlog after it",
	}
	accept := "`" + f.AcceptCommand() + "`"
	f.Next = "the output of `kingbus backup test` names the tables. "
	if d.Source {
		f.Next += "That server is the source now, so check these rows with your application. Then run " + accept
		return f
	}
	f.Next += "First run `kingbus backup create --from " + input.Shell(cmp.Or(source, "SOURCE")) +
		"`. If the rows of " + who + " are wrong, replace its data"
	maria, identity := strings.HasPrefix(d.UUID, instance.MariaUUID("")), "server_uuid"
	if maria {
		identity = "server_id"
	}
	switch {
	case d.Managed == "":
	case maria:
		f.Next += " as in docs/errant-transactions.md"
	default:
		f.Next += " with `kingbus server rejoin " + input.Shell(name) + " --rebuild --force-copy`"
	}
	f.Next += ". Then " + again + " and `kingbus backup test` compare it with the source"
	if d.Managed != "" {
		f.Next += ". So does `" + health.CompareCommand(name) + "`, which also shows the rows"
	}
	f.Next += ". If the difference is " +
		"intended, or if that server is gone or has a new " + identity + ", run " + accept + " instead"
	return f
}
