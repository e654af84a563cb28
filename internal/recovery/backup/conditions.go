package backup

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/storage/history"
)

// This file has the conditions that a server must meet before it is copied. They do no I/O. Those that
// `kingbus check` can also see are rules of package health.

// judgeDonor returns the obstacles to a copy that the state of a server shows.
func judgeDonor(st instance.State, p scratch.Program, b health.Backup) error {
	b.Copying = true
	found := health.OfDonor(health.Case{State: st}, b)
	if certain := slices.DeleteFunc(slices.Clone(found), isUnknown); len(certain) > 0 {
		found = certain // a missing privilege also hides parts
	}
	switch empty := st.Executed.IsEmpty() && st.Applied.IsEmpty(); {
	case len(found) > 0:
		return found.Refusal()
	case empty && st.Channel == nil && !st.ReadOnly:
		return errNoTransactions
	case empty:
		return errUnattached
	case st.MariaDB() || p.MariaDB():
		return p.Opens(st.Version)
	}
	copying := health.Case{State: st, Recipient: &instance.State{Version: p.Version}}
	if found := health.Judge(copying).With(health.BlocksCopy); len(found) > 0 {
		err := fmt.Errorf("%s. Install %s here, or name it with --mysqld", found[0].Text, scratch.Release(st.Version))
		return refusal{"the backup machine lacks its version", err}
	}
	return p.Opens(st.Version)
}

func isUnknown(f health.Finding) bool { return f.Unknown }

// judgeCopy returns the obstacles in the data of a started copy. Its settings are not those of the donor.
func judgeCopy(st instance.State, handed bool) error {
	st.Known &= instance.Tables | instance.Files
	return health.OfDonor(health.Case{State: st}, health.Backup{Handed: handed}).Refusal()
}

// judgeGaps refuses a copy that may have executed transactions whose GTIDs it lacks, as after a crash without a synced
// binlog. A parallel applier also leaves gaps, but only in the GTIDs of other servers. A row change that is applied
// twice usually fails, whereas a statement like DROP TABLE IF EXISTS silently destroys later work. statement is the
// first transaction in the gaps that has one, or zero.
func judgeGaps(uuid string, gaps gtid.Set, statement gtid.GTID) error {
	const rebuild = "copy another server, and replace the data of this one with `kingbus server rejoin NAME " +
		"--rebuild --force-copy`. If it is the source, switch over first"
	switch {
	case history.Wrote(uuid, gaps):
		return refusal{"it has lost GTIDs of its own transactions", fmt.Errorf("the server has lost the GTIDs of "+
			"transactions that it has committed itself, as in a crash: %s. It may have their changes, so a replay "+
			"could apply them twice. To go on, %s", gaps.Brief(shownGTIDs), rebuild)}
	case !statement.IsZero():
		return refusal{"its GTIDs have a gap that holds a statement", fmt.Errorf("the copy lacks the GTID %s, but has "+
			"later ones. That transaction has a statement, which could destroy data if the server has already run it. "+
			"If the server was still applying it, run the command again. If the gap stays, %s", statement, rebuild)}
	}
	return nil
}

// errUnattached is for a server whose data may be between two steps of a rewind or a rebuild.
var errUnattached = errors.New("it is neither the source nor a replica with data, so a rewind or a rebuild may be " +
	"unfinished. See `kingbus server list`, or copy another server")

var errPlainKeys = errors.New("the backup would have the keys of encrypted tablespaces, and the archive is not " +
	"encrypted. Encrypt the archive (docs/archive.md)")

// judgeLibraries refuses an installation that lacks the libraries of a donor's plugins.
func judgeLibraries(p scratch.Program, lacking []string) error {
	if len(lacking) == 0 {
		return nil
	}
	return fmt.Errorf("it has plugins that %s lacks, so a replay could fail: %s. Install them on this machine, or "+
		"uninstall those that the server does not use", p.Path, strings.Join(lacking, ", "))
}

// judgeOpenFiles refuses a limit of open files that is too low for mariadb-backup, which opens all tablespaces.
func judgeOpenFiles(tablespaces, limit uint64) error {
	const others = 100
	if tablespaces+others <= limit {
		return nil
	}
	return fmt.Errorf("it has %d tablespaces, which mariadb-backup opens at once, and this process may open only %d "+
		"files. Raise the hard limit, with `ulimit -n` as root, or with LimitNOFILE= in the unit", tablespaces, limit)
}
