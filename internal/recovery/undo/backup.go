package undo

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/storage/scan"
)

// refuse returns the refusal for something that only a backup can bring back.
func (j *job) refuse(format string, args ...any) error {
	return &Refusal{fmt.Sprintf(format, args...), j.useBackup()}
}

// useBackup returns the way on with a backup. It ends with a copy of the given tables at the source. Without any,
// it is about the tables whose changes were chosen so far.
func (j *job) useBackup(tables ...lexer.TableName) string {
	if len(tables) == 0 {
		return useBackups(j.archiveCommand(j.chosenNames()), j.plan.Restore) + j.alsoChildren(j.chosenNames())
	}
	var commands []string
	for _, schema := range schemasOf(tables) {
		commands = append(commands, j.copyCommand(schema, tables))
	}
	return useBackups(j.archiveCommand(tables), j.plan.Restore) +
		". Then copy the old tables into a new schema at the source, and take the lost rows from there: `" +
		strings.Join(commands, " && ") + "`" + j.alsoChildren(tables)
}

// alsoChildren returns a sentence about the known child tables that a copy of some tables would lack, or "".
func (j *job) alsoChildren(tables []lexer.TableName) string {
	var names []string
	for _, name := range tables {
		t := j.tables[name]
		if t == nil {
			continue
		}
		for _, l := range t.children {
			copied := slices.Contains(tables, l.Child())
			if !copied && (l.acts(rows.Delete) || l.acts(rows.Update)) && len(names) < maxListed {
				names = appendNew(names, l.Schema+"."+l.Table)
			}
		}
	}
	if names == nil || j.inversion != nil {
		return ""
	}
	return ". If the mistake has deleted or replaced rows, or changed keys, it has cascaded. Then also copy " +
		strings.Join(names, ", ") + ", and their child tables"
}

func (j *job) chosenNames() (names []lexer.TableName) {
	for _, t := range j.chosen {
		names = append(names, t.TableName)
	}
	return names
}

func schemasOf(tables []lexer.TableName) (schemas []string) {
	for _, t := range tables {
		if !slices.Contains(schemas, t.Schema) {
			schemas = append(schemas, t.Schema)
		}
	}
	return schemas
}

// archiveCommand returns the command that restores old copies of some tables from the archive's backups, or "".
// If the tables are unknown, it restores a whole server.
func (j *job) archiveCommand(tables []lexer.TableName) string {
	if !j.restorable || j.inversion != nil {
		return ""
	}
	if len(tables) == 0 {
		return "kingbus restore into DIR --before-gtid " + j.plan.First.Name + j.ifNode("", " --archive URL")
	}
	name := ".*"
	if len(tables) == 1 && tables[0].Table != "" {
		name = "." + readableName(tables[0].Table)
	}
	var commands []string
	for _, schema := range schemasOf(tables) {
		commands = append(commands, fmt.Sprintf("kingbus restore table %s --before-gtid %s --as %s --user NAME%s",
			input.Shell(readableName(schema)+name), j.plan.First.Name,
			input.Shell(readableName(schemaBefore(schema))+name), j.ifNode("", " --server SOURCE --archive URL")))
	}
	return strings.Join(commands, " && ")
}

// schemaBefore returns the name of the schema that gets the old tables.
func schemaBefore(schema string) string { return fmt.Sprintf("%.57s_before", schema) }

// readableName quotes a name if it has special characters.
func readableName(name string) string {
	if strings.Trim(strings.ToLower(name), "abcdefghijklmnopqrstuvwxyz0123456789_") != "" {
		return lexer.QuoteName(name)
	}
	return name
}

// copyCommand returns the command that copies the tables of a schema from the spare server into a new schema at
// the source. A dump into the same schema would remove all later writes.
func (j *job) copyCommand(schema string, tables []lexer.TableName) string {
	client, dump := "mysql", "mysqldump --set-gtid-purged=OFF --no-tablespaces"
	if j.mariaDB {
		client, dump = "mariadb", "mariadb-dump"
	}
	dump += " --host=HOST --single-transaction --skip-triggers --hex-blob -- " + input.Shell(schema)
	for _, t := range tables {
		if t.Schema == schema && t.Table != "" {
			dump += " " + input.Shell(t.Table)
		}
	}
	target := schemaBefore(schema)
	return fmt.Sprintf("%s --host=SOURCE -e %s && %s | %[1]s --host=SOURCE --database=%[4]s",
		client, input.Shell("CREATE DATABASE "+readableName(target)), dump, input.Shell(target))
}

// restoreCommand returns the command that brings a restored backup to the moment before a transaction.
func (j *job) restoreCommand(tx *scan.Transaction) string {
	if !j.restorable {
		reader, client := "mysqlbinlog", "mysql"
		if j.mariaDB {
			reader, client = "mariadb-binlog", "mariadb"
		}
		return fmt.Sprintf("%s --start-position=BACKUP_POS --stop-position=%d BACKUP_BINLOG ... %s | "+
			"%s --binary-mode --host=HOST", reader, tx.Position.Pos, input.Shell(tx.Position.File), client)
	}
	command := "kingbus restore replay HOST --before-gtid " + tx.GTID.String() + " --backup-gtids BACKUP --user NAME"
	if j.Origin == FromArchive {
		command += " --archive URL"
	}
	return command
}

// cascades has the foreign keys that may have changed rows outside of the binlog.
type cascades struct {
	links []*link
	why   string // "" if the request accepts that
	first string // the oldest transaction with such a change
	moved movedKeys
}

// reached returns the chosen tables, and all that some foreign keys and their cascades can reach.
func (j *job) reached(ctx context.Context, links []*link) []lexer.TableName {
	var tables []lexer.TableName
	for queue := slices.Clone(links); len(queue) > 0 && len(tables) < maxListed; queue = queue[1:] {
		l := queue[0]
		parent := l.Parent()
		for _, name := range []lexer.TableName{parent, {Schema: l.Schema, Table: l.Table}} {
			if slices.Contains(tables, name) || !l.acts(rows.Delete) && !l.acts(rows.Update) {
				continue
			}
			tables = append(tables, name)
			if t := j.tableOf(name); j.define(ctx, t) == nil {
				queue = append(queue, t.children...)
			}
		}
	}
	return appendNew(tables, j.chosenNames()...)
}

// settleCascades returns the refusal for cascades, unless the request accepts them or this is a survey. In any case,
// the way on with a backup names all tables that they can reach.
func (j *job) settleCascades(ctx context.Context, c cascades) error {
	tables := j.reached(ctx, c.links)
	j.plan.RestoreTables = j.archiveCommand(tables)
	switch {
	case c.why == "":
		return nil
	case c.moved.count > 0 && j.inversion == nil:
		return j.refuseMoved(ctx, &c.moved, j.useBackup(tables...))
	case j.reach == nil:
		return j.refuseCascade(c.why, c.first, tables)
	}
	for _, l := range c.links { // the plan of a survey is shown only if no script follows
		j.warn("the foreign key %s may also have deleted or changed rows of %s.%s. Only a backup has these rows, so "+
			"this plan and --new-table lack them", l.Name, l.Schema, l.Table)
	}
	return nil
}

func (j *job) refuseCascade(why, first string, tables []lexer.TableName) error {
	if j.plan.Changed > 0 && !j.req.SkipChanged {
		why += fmt.Sprintf(". Also, later changes conflict with %d row changes", j.plan.Changed)
	}
	return &unlogged{newOffer(why, "to get back only the rows that the binlog has", IgnoreCascades,
		"For all rows, "+j.useBackup(tables...)), first}
}
