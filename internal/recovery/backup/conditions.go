package backup

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/recovery/backup/datacopy"
	"kingbus/internal/recovery/backup/scratch"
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
		return datacopy.ErrNoTransactions
	case empty:
		return errUnattached
	case st.MariaDB() || p.MariaDB():
		return p.Opens(st.Version)
	}
	copying := health.Case{State: st, Recipient: &instance.State{Version: p.Version}}
	if found := health.Judge(copying).With(health.BlocksCopy); len(found) > 0 {
		err := fmt.Errorf("%s. Install %s here, or name it with --mysqld", found[0].Text, scratch.Release(st.Version))
		return datacopy.Refuse("the backup machine lacks its version", err)
	}
	return p.Opens(st.Version)
}

func isUnknown(f health.Finding) bool { return f.Unknown }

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
