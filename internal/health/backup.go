package health

import (
	"slices"
	"strings"
)

// This file has the tests for the donor of a backup. What the backup machine lacks is not among them.

// Backup describes how a backup would be made.
type Backup struct {
	// Handed means that the operator makes the copy, and gives --from-dir.
	Handed bool
	// Plain means that the archive is not encrypted.
	Plain bool
	// Copying means that the state was read with the login of the copy. NoTLS means that this login has no TLS.
	Copying, NoTLS bool
}

// effects returns those of some effects that count. b is nil unless the server is judged as a donor.
func (b *Backup) effects(all Effect) Effect {
	switch {
	case b == nil:
		return all &^ anyBackup
	case b.Handed:
		return all & BlocksHandedCopy
	}
	return all & BlocksBackup
}

// OfDonor returns why `kingbus backup create` refuses a server. Nobody can accept these findings.
func OfDonor(c Case, b Backup) Findings {
	c.Backup, c.Accepted = &b, nil
	if c.Source == nil && c.Channel != nil {
		c.Source = &c.State
	}
	all := Judge(c)
	for i := range all {
		all[i].Acceptable, all[i].Goals = false, []Goal{Recovery}
	}
	if all.Contains(noBackupsID) { // it is the first one, and no other fix would help
		return all[:1]
	}
	return all
}

// OnlyThere reports whether a finding of OfDonor is about a setting, which the replicas of the server need not have.
func (f Finding) OnlyThere() bool {
	return slices.Contains([]string{"log_bin", ReplicationFilter, "clone_plugin", "system_tablespace"}, f.ID)
}

const (
	noBackupsID = "no_backups"
	ownBackups  = "use your own backups: see docs/own-backups.md"
)

func noBackups(c *Case) Findings {
	if service := c.Service(); service != "" {
		return Findings{{Text: service + " allows no copy of its files", Next: ownBackups}}
	}
	return when(!c.Manageable(), Finding{
		Text: "backups need MySQL 8.0.27 or MariaDB 10.6, and it is " + c.Version, Next: ownBackups,
	})
}

func backupPrivileges(c *Case) Findings {
	missing := strings.Join(c.Grants.Missing(c.BackupGrants()), ", ")
	return when(c.Backup.Copying && missing != "", Finding{
		Text: "the account lacks privileges",
		Next: "run this at the source: GRANT " + missing + " ON *.* TO " + c.Account,
	})
}

func systemTablespace(c *Case) Findings {
	return when(strings.Contains(c.Variables["innodb_data_file_path"], "/"), Finding{
		Text: "its innodb_data_file_path names other directories", Next: "copy another server, or " + ownBackups,
	})
}

func outsideTablespaces(c *Case) Findings {
	return when(len(c.Storage.Outside) > 0, Finding{
		Text: "it has tablespaces outside of its data directory: " + some(c.Storage.Outside),
		Next: "create these tables again without DATA DIRECTORY, or " + ownBackups,
	})
}

// externalEngine finds engines that keep the server's own rows in other processes.
func externalEngine(c *Case) (all Findings) {
	for _, engine := range []string{"columnstore", "ndbcluster", "xpand"} {
		all = append(all, when(c.Libraries.Has(engine), Finding{
			Text: "it has the engine " + engine + ", whose rows are not in its data directory",
			Next: "uninstall that engine if no table uses it, or " + ownBackups,
		})...)
	}
	return all
}

// encryptedData finds encrypted data whose keys a backup cannot have.
func encryptedData(c *Case) Findings {
	f := Finding{Text: "it has encrypted data (" + some(c.Storage.Encrypted) + "), and "}
	switch b := c.Backup; {
	case len(c.Storage.Encrypted) == 0:
		return nil
	case !b.Handed && c.MariaDB() && c.Variables["file_key_management_filename"] == "":
		f.Text, f.Next = f.Text+"backups support only the keys of file_key_management", ownBackups
	case b.Plain:
		f.Text += "the archive is not encrypted, so it must not have their keys"
		f.Next = "encrypt the archive: see docs/archive.md"
	case !b.Handed && !c.MariaDB() && b.NoTLS:
		f.Text, f.Next = f.Text+"CLONE copies those only over TLS", "give the server a certificate"
	default:
		return nil
	}
	return Findings{f}
}
