package health

import (
	"kingbus/internal/base/input"
	"kingbus/internal/health/distrust"
)

// RowsDiffer is the code for a server at which a comparison or a backup test has found different rows.
const RowsDiffer = "rows_differ"

// CompareCommand returns the command that compares the rows of a replica with those of the source.
func CompareCommand(replica string) string { return "kingbus server compare " + input.Shell(replica) }

// Difference says that the rows of a server have differed from those of another one.
type Difference struct {
	ID string
	// Other is the UUID of the other server, and With its name. Managed means that it can still be compared.
	Other, With string
	Managed     bool
	// Tested means that a backup test has found the difference, so there is no other server.
	Tested bool
	// Tables has names. More means that it lacks some.
	Tables []string
	More   bool
}

// Text describes the difference.
func (d Difference) Text() string {
	tables := distrust.Scope{Tables: d.Tables, More: d.More}.Names()
	if d.Tested {
		return "a backup test has found that its rows differ from those of another backup in " + tables
	}
	return "a comparison has found that its rows differ from those of " + d.With + " in " + tables
}

// Finding returns the finding for a server that is the source, or else a replica.
func (d Difference) Finding(name string, source, maria bool) Finding {
	f := Finding{
		ID: RowsDiffer, Server: name, Detail: d.ID, Acceptable: true,
		Text: d.Text() + ". Either server can have the only right rows",
	}
	if d.Tested {
		f.Text = d.Text()
	}
	accept, replica := "run `"+f.AcceptCommand()+"`", name
	if source {
		f.Next, replica = "it is the source now. ", d.With
	}
	if source && !d.Managed {
		f.Next += "Check these tables with your application, and then " + accept
		return f
	}
	rebuild := "run `kingbus server rejoin " + input.Shell(replica) + " --rebuild --force-copy`"
	if maria {
		rebuild = "replace the data of " + replica + " as in docs/errant-transactions.md, and compare again"
	}
	f.Next += "`" + CompareCommand(replica) + "` shows the rows while both servers run, and ends this finding once " +
		"you have repaired them. If the source has the right rows, " + rebuild + ". If the difference is intended, " +
		accept
	return f
}

func rowsDiffer(c *Case) (all Findings) {
	for _, d := range c.Differences {
		f := d.Finding(c.Name, c.Source == nil, c.MariaDB())
		// A copy to the other server ends the difference.
		if c.Source == nil && c.Recipient != nil && !d.Tested && c.Recipient.UUID == d.Other {
			f.spares = Doubt | Avoid
		}
		all = append(all, f)
	}
	return all
}

// compareAdvice returns a sentence that says how to compare the tables of the server, and when that works. flags
// follow the command.
func (c *Case) compareAdvice(flags string) string {
	command := "`" + CompareCommand(c.Name) + flags + "` compares its tables with those of the source"
	switch {
	case !c.Managed:
		return "Once kingbus manages it, `kingbus server compare` compares the tables: see docs/compare.md"
	case c.Source == nil:
		return "`kingbus server compare" + flags + "` compares the tables of a replica with it"
	case c.Final || !c.Replicating:
		return "Once it replicates from a running source, " + command
	}
	return command
}
