package health

import (
	"slices"
	"strings"

	"kingbus/internal/mysql/instance"
)

// This file has the tests for a copy with MySQL's CLONE plugin.

// cloneVariable exists while the plugin is loaded.
const cloneVariable = "clone_valid_donor_list"

func cloneVersion(c *Case) Findings {
	if c.Recipient == nil {
		return nil
	}
	from, to := c.Release(), c.Recipient.Release()
	if from.MariaDB || to.MariaDB {
		return Findings{{Text: "MariaDB has no CLONE"}}
	}
	if from.AtLeast(8, 0, 37) && to.AtLeast(8, 0, 37) {
		from.Patch = to.Patch
	}
	return when(from != to,
		Finding{Text: "CLONE needs equal versions, and cannot copy " + c.Version + " to " + c.Recipient.Version})
}

func clonePlugin(c *Case) Findings {
	if c.Backup != nil {
		return when(!c.MariaDB() && !c.Has(cloneVariable),
			Finding{Text: "it lacks the CLONE plugin", Next: "`kingbus server prepare` installs it"})
	}
	if c.Recipient == nil || !c.Managing || c.MariaDB() {
		return nil
	}
	return CloneLacks(*c)
}

// CloneLacks returns what a server lacks for either end of a copy.
func CloneLacks(c Case) Findings {
	missing := strings.Join(c.Grants.Missing(instance.CloneGrants), ", ")
	plugin := Finding{
		Text: "it lacks the CLONE plugin", SQL: c.Writing("INSTALL PLUGIN clone SONAME 'mysql_clone.so'"),
		Next: "`kingbus server prepare` does this",
	}
	return append(when(!c.Has(cloneVariable), plugin),
		when(missing != "", Finding{Text: "its account lacks " + missing, SQL: c.grant(missing + " ON *.*")})...)
}

// preparedXA is about the server that gets the copy. CLONE drops its tables one by one.
func preparedXA(c *Case) Findings {
	return when(c.HasDetached && c.Recipient == nil, Finding{
		Text: "it has a prepared XA transaction, for which CLONE would wait after it has removed a part of the data",
		Next: "for each row of XA RECOVER, run this there: " + strings.Join(c.Unlogged("XA ROLLBACK …"), "; "),
	})
}

// OfRecipient returns why a server cannot get a copy.
func OfRecipient(st instance.State) Findings {
	c := Case{State: st, Source: &st}
	return append(CloneLacks(c), slices.DeleteFunc(Judge(c), func(f Finding) bool { return f.ID != PreparedXA })...)
}

func notInnoDB(c *Case) Findings {
	other := "copy the data with a dump"
	if c.Backup != nil {
		other = "make the copy with xtrabackup, and give --from-dir"
	}
	return when(len(c.Uncloned) > 0, Finding{
		Text:   "CLONE would not copy the rows of these tables, which are not InnoDB tables: " + some(c.Uncloned),
		Next:   convert(c.Uncloned) + ", or " + other,
		Detail: strings.Join(c.Uncloned, ", "), Convert: firstTables(c.Uncloned),
	})
}

func unverifiedCopy(c *Case) Findings {
	return when(c.Unverified != "", Finding{
		Text: "its last rebuild may have left out rows: " + c.Unverified, Detail: c.Name,
		Next: c.compareAdvice("") + ", and ends this finding if all are equal. If you have checked them yourself, " +
			"run `" + Finding{ID: UnverifiedCopy, Server: c.Name}.AcceptCommand() + "`",
	})
}
