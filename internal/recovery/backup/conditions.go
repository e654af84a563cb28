package backup

import (
	"errors"
	"fmt"
	"strings"

	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/recovery/backup/scratch"
)

// This file has the conditions that a server must meet before it is copied. They do no I/O.

const useOwnBackups = "use your own backups (docs/own-backups.md)"

// judgeDonor returns the first obstacle to a copy that the state of a server shows.
func judgeDonor(st instance.State, p scratch.Program) error {
	missing := st.Grants.Missing(st.BackupGrants())
	switch {
	case st.Service() != "":
		return fmt.Errorf("%s allows no copy of its files: %s", st.Service(), useOwnBackups)
	case !st.Manageable():
		return fmt.Errorf("backups need MySQL 8.0.27 or MariaDB 10.6, and it is %s: %s", st.Version, useOwnBackups)
	case len(missing) > 0:
		return fmt.Errorf("the account lacks privileges. Run this at the source: GRANT %s ON *.* TO %s",
			strings.Join(missing, ", "), st.Account)
	case len(st.Channel.Filters()) > 0:
		return fmt.Errorf("it has a replication filter (%s), so it lacks data. Copy another server",
			strings.Join(st.Channel.Filters(), ", "))
	case st.Off("gtid_mode"), st.Executed.IsEmpty() && st.Applied.IsEmpty() && st.Channel == nil && !st.ReadOnly:
		return errNoTransactions
	case st.Executed.IsEmpty() && st.Applied.IsEmpty():
		return errUnattached
	case strings.Contains(st.Variables["innodb_data_file_path"], "/"):
		return errors.New("its innodb_data_file_path names other directories. Copy another server, or " + useOwnBackups)
	case st.MariaDB() && st.Off("log_bin"):
		return errors.New("it has no binlog, so a copy has no position. Set log_bin there, or copy another server")
	case st.MariaDB() || p.MariaDB():
		return p.Opens(st.Version)
	case !st.Has("clone_buffer_size"):
		return errors.New("it lacks the CLONE plugin. `kingbus server prepare` installs it")
	case !st.Knows(instance.Tables):
		return fmt.Errorf("the account cannot see all tables, so CLONE might leave some empty. "+
			"Run this at the source: GRANT REFERENCES ON *.* TO %s", st.Account)
	case len(st.Uncloned) > 0:
		return unclonedError(st)
	}
	copying := health.Case{State: st, Recipient: &instance.State{Version: p.Version}}
	if found := health.Judge(copying).With(health.BlocksCopy); len(found) > 0 {
		return fmt.Errorf("%s. Install %s here, or name it with --mysqld", found[0].Text, scratch.Release(st.Version))
	}
	return p.Opens(st.Version)
}

// errUnattached is for a server whose data may be between two steps of a rewind or a rebuild.
var errUnattached = errors.New("it is neither the source nor a replica with data, so a rewind or a rebuild may be " +
	"unfinished. See `kingbus server list`, or copy another server")

func unclonedError(st instance.State) error {
	return fmt.Errorf("CLONE would leave these tables empty, because they are not InnoDB tables: %s. Run ALTER TABLE "+
		"… ENGINE = InnoDB at the source, or make the copy with xtrabackup, and give --from-dir",
		firstNames(st.Uncloned))
}

// judgeStorage refuses tablespaces that a copy would lack.
func judgeStorage(files instance.Storage) error {
	if len(files.Outside) == 0 {
		return nil
	}
	return fmt.Errorf("it has tablespaces outside of its data directory: %s. Create these tables again without "+
		"DATA DIRECTORY, or %s", firstNames(files.Outside), useOwnBackups)
}

// judgePlugins refuses engines that keep the server's own rows in other processes.
func judgePlugins(plugins instance.Libraries) error {
	for _, engine := range []string{"columnstore", "ndbcluster", "xpand"} {
		if plugins.Has(engine) {
			return fmt.Errorf("it has the engine %s, whose rows are not in its data directory. Uninstall that engine "+
				"if no table uses it, or %s", engine, useOwnBackups)
		}
	}
	return nil
}

var errPlainKeys = errors.New("the backup would have the keys of encrypted tablespaces, and the archive is not " +
	"encrypted. Encrypt the archive (docs/archive.md)")

// judgeKeys refuses encrypted data whose keys a backup cannot have. tls says that the connection to the server
// has TLS.
func judgeKeys(st instance.State, files instance.Storage, tls, encryptedArchive bool) error {
	var why error
	switch {
	case len(files.Encrypted) == 0:
		return nil
	case st.MariaDB() && st.Variables[keyFileVariable] == "":
		why = errors.New("backups support only the keys of file_key_management: " + useOwnBackups)
	case !encryptedArchive:
		why = errPlainKeys
	case !st.MariaDB() && !tls:
		why = errors.New("CLONE copies those only over TLS. Give the server a certificate")
	default:
		return nil
	}
	return fmt.Errorf("it has encrypted data (%s): %w", firstNames(files.Encrypted), why)
}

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
