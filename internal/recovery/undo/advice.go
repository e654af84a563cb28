package undo

import (
	"cmp"
	"slices"
)

// The ways on that several refusals share. Without a node, they name none.

// otherAccount is the way on if the account cannot see a definition.
const otherAccount = "give --user and --password-file of an account at the source that has " +
	"REFERENCES and TRIGGER on *.*"

// The settings that an undo needs. Each text follows the way on of a refusal.
const (
	needsRowFormat = ". An undo needs binlog_format=ROW, and a stock MariaDB has MIXED. To change that for the " +
		"next time, run SET GLOBAL binlog_format=ROW, put it into the option file, and let the applications reconnect"
	needsFullImage = ". To be able to undo the next mistake, set binlog_row_image=FULL"
)

// newOffer returns an Offer that begins with its flags. others has the further ways on, as sentences.
func newOffer(why, purpose, flags, others string) *Offer {
	return &Offer{Refusal: Refusal{why, purpose + ", add " + flags + ". " + others}, Flags: flags}
}

func offerNewTable(why, others string) *Offer {
	return newOffer(why, "to get the old rows as a new table", "--new-table", others)
}

// Refusal returns the error for a plan with conflicts. searchCommand is that of an Undoer.
func (p *Plan) Refusal(req Request, searchCommand string) error {
	const skip, why = "--skip-changed", "no script was written: rows were changed later"
	others := "name the later transactions too, or " + p.useBackup()
	const order = "If a later transaction is a mistake too, undo that one first, and then repeat this command. "
	follows := p.RowsOverwritten() && !req.IncludeLater
	switch back := slices.ContainsFunc(p.ChangedRows, func(r ChangedRow) bool { return r.Why == whyBack }); {
	case follows && back:
		others = "Otherwise, " + others
		if len(p.Tables) > 0 {
			others = "To undo only the other rows, which can be half of a transaction, add " + skip + " instead. " +
				others
		}
		others = "If only a newer mistake and its undo have changed the rows back, add --despite " + DoubtBack +
			" instead, which keeps later writes to other columns. " + others
		return newOffer(why, "to also undo the later changes of the same rows, and list them", IncludeLater, others)
	case len(p.Tables) == 0:
		others = "See what has happened to a row with `" + searchCommand + "` and its flags --table and --where. " +
			"For all old tables, " + p.useBackup()
		if follows {
			others = order + "To also undo the later changes, add " + IncludeLater + " instead. " + others
		}
		return offerNewTable("no script was written: all rows were changed later, or the mistake is undone already",
			others)
	case follows:
		others = "add " + IncludeLater + " instead, which also undoes their later changes. Or " + others
		return newOffer(why, "to undo only the other rows", skip, order+"For all rows, "+others)
	}
	return newOffer(why, "to undo only the other rows", skip, "For all rows, "+others)
}

func (p *Plan) useBackup() string { return useBackups(p.RestoreTables, p.Restore) }

// useBackups returns the ways on with a backup. The command for the archive's backups comes first, because it needs
// no spare server. It may be "".
func useBackups(archived, own string) string {
	text := "restore a backup on a spare server, and run `" + own + "`"
	if archived == "" {
		return text
	}
	return "run `" + archived + "` if the archive has a backup, and take the lost rows from that copy: see " +
		"docs/restore.md#restore-a-table. If it has none, " + text
}

// SearchAtNode is the command that searches the binlog of a node.
const SearchAtNode = "kingbus binlog search"

// searchWith returns the command for a search, in quotes. Its further arguments must begin with a space.
func (u *Undoer) searchWith(args string) string {
	return "`" + cmp.Or(u.SearchCommand, SearchAtNode) + args + "`"
}

// ifNode returns the first text on a node, and otherwise the second one.
func (u *Undoer) ifNode(with, without string) string {
	if u.Origin == FromNode {
		return with
	}
	return without
}

// whenCaughtUp returns the way on if transactions of the source may be missing.
func (u *Undoer) whenCaughtUp() string {
	return "run the command again when " + u.ifNode(
		"the source is up and the node has caught up with it: see `kingbus status`", "the server is reachable")
}

// grantReferences returns the way on if the account lacks REFERENCES.
func (j *job) grantReferences() string {
	if j.Origin == FromNode && j.req.User == "" {
		return otherAccount + ", or GRANT REFERENCES ON *.* to kingbus's account there"
	}
	return otherAccount + ", or GRANT REFERENCES ON *.* to this account"
}

// restoreToTime returns the way on with a backup if no transaction is known.
func (u *Undoer) restoreToTime() string {
	command := "kingbus restore replay HOST --to TIME --backup-gtids BACKUP --user NAME"
	archived := "kingbus restore into DIR --to TIME"
	switch u.Origin {
	case FromArchive:
		command += " --archive URL"
		archived += " --archive URL"
	case FromFiles:
		archived = ""
		command = "mysqlbinlog --start-position=BACKUP_POS --stop-datetime=TIME BACKUP_BINLOG ... | " +
			"mysql --binary-mode --host=HOST"
	case FromNode:
	}
	return useBackups(archived, command)
}
