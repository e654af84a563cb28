package datacopy

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/version"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/storage/archive/backups"
)

// Config describes a Copy.
type Config struct {
	// FromDir is the directory that the user has named, or "" if kingbus copies a server.
	FromDir string
	// Options are the variables of the original server that the user has given.
	Options map[string]string
	// History is that of the copy, or 0 to find it out.
	History int
	// Wait limits each wait for the archive.
	Wait time.Duration
	// Open reads the archive as it is now.
	Open     func(context.Context) (*archived.Archive, error)
	Progress scratch.Progress
	Warn     func(text string)
}

// Copy is a copy of a data directory, with what is known about it so far. Call CloseArchive at the end.
type Copy struct {
	Config
	// Server describes the scratch server on the copy.
	Server scratch.Config
	// UUID is that of the copied server, or "" if it is unknown.
	UUID string
	// Before are transactions that the copy must have.
	Before gtid.Set
	// FoundGTIDs are those that a backup tool has noted, or that the recovery has found. For a MariaDB, they are the
	// position of the copy.
	FoundGTIDs gtid.Set
	// ToReplay is the size of the binlog that a restore in place will replay.
	ToReplay uint64
	// Settings is what is known about the server of a user's copy.
	Settings Settings
	// Manifest gets the server, the place in the archive, and the doubt.
	Manifest backups.Manifest
	// Archive is the view of the last AwaitArchive. It is nil until it is needed.
	Archive *archived.Archive

	// unlogged means that the copy is a snapshot of a running MySQL, without its binlog.
	unlogged bool
	// snapshot means that the copy is of a running server, and that no tool has made it. innoDB means that its GTIDs
	// are from InnoDB, and short that its binlog had lost its end.
	snapshot, innoDB, short bool
	// logged are the GTIDs in the binlog of a MySQL's snapshot.
	logged gtid.Set
	// last are the last transactions in the binlog of a user's copy.
	last []loggedTransaction
}

// JudgeFiles returns what the archive has against a user's copy. It also shows a wrong key, and changes no file.
// It completes the settings and the doubt of f.
func (c *Copy) JudgeFiles(ctx context.Context, f *Files) error {
	c.UUID, c.last = f.UUID, c.lastLogged(ctx, *f)
	c.Manifest.Server.UUID = c.identify(ctx, *f)
	if err := c.AwaitArchive(ctx, func(a *archived.Archive) error { return checkWhole(ctx, a, c.UUID) }); err != nil {
		return err
	}
	c.Settings = f.takeSettings(c.Options, settingsOf(ctx, c.Archive, c.Manifest.Server.UUID))
	return f.findDoubt(ctx, c.FromDir, c.Progress)
}

// identify returns the UUID of the server of a user's copy, or "". Only the binlog shows that of a MariaDB.
func (c *Copy) identify(ctx context.Context, f Files) string {
	if !version.IsMariaDB(f.Version) || f.Binlog == "" {
		return f.UUID
	}
	log, err := OpenLogs(ctx, c.FromDir, f.LastFiles(1), c.Progress)
	if err != nil { // the recovery reports that
		return ""
	}
	return instance.MariaUUID(fmt.Sprint(log.Brief().Source.ServerID))
}

// doubt records the first reason why the rows of a user's copy may differ from its GTIDs. It ignores "".
func (c *Copy) doubt(why string) error {
	if why == "" || c.Manifest.Doubt != "" {
		return nil
	}
	c.Manifest.Doubt = why
	if err := scratch.RemoveFiles(c.Server.DataDir, doubtFile); err != nil { // an empty one
		return err
	}
	return c.Server.Owner.WriteFile(filepath.Join(c.Server.DataDir, doubtFile), why)
}
