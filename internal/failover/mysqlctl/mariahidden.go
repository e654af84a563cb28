package mysqlctl

import (
	"cmp"
	"context"
	"slices"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
)

// Hidden returns a transaction that stored lacks, and that the first restart of a MariaDB after a position has dropped
// from its GTID state. The result is invalid if it finds none. It reads the last file before that restart, and only
// the first event of the others. It can wait for a commit.
func (c Conn) Hidden(ctx context.Context, from binlog.Position, stored gtid.Set) (gtid.GTID, error) {
	files, err := instance.Column(ctx, c, "SHOW BINARY LOGS")
	first := slices.Index(files, from.File)
	if err != nil || first < 0 {
		return gtid.GTID{}, err
	}
	for _, next := range files[first+1:] {
		started, err := c.beganAtStart(ctx, next)
		if err != nil {
			return gtid.GTID{}, err
		}
		if started {
			return c.unlisted(ctx, from, next, stored)
		}
		from = binlog.Position{File: next, Pos: binlog.MagicSize}
	}
	return gtid.GTID{}, nil
}

// HiddenAfter is Hidden without a position. own are the stored transactions that the server has written. It also
// returns the position from which Hidden finds the same. It looks at each restart, because the first may be harmless.
func (c Conn) HiddenAfter(ctx context.Context, own, stored gtid.Set) (g gtid.GTID, from binlog.Position, _ error) {
	files, err := c.filesAfter(ctx, own, stored)
	for i := 1; i < len(files) && err == nil && !g.Valid(); i++ {
		from = binlog.Position{File: files[i-1], Pos: binlog.MagicSize}
		var started bool
		if started, err = c.beganAtStart(ctx, files[i]); started && err == nil {
			g, err = c.unlisted(ctx, from, files[i], stored)
		}
	}
	return g, from, err
}

// filesAfter returns the files that begin after all of own, up to the first one that begins after further stored
// transactions. The recovery drops whole files, so one that has some of own hides nothing. A file without a readable
// list ends the search, because a crash can tear it.
func (c Conn) filesAfter(ctx context.Context, own, stored gtid.Set) ([]string, error) {
	files, err := instance.Column(ctx, c, "SHOW BINARY LOGS")
	first, end := len(files), len(files)
	var later gtid.Set
	for ; first > 0; first-- {
		before, unread := c.loggedBefore(ctx, files[first-1])
		if unread != nil || !before.ContainsSet(own) {
			break
		}
		if before = before.Intersect(stored); !before.Equal(later) {
			later, end = before, min(first+1, len(files))
		}
	}
	return files[first:end], cmp.Or(err, ctx.Err())
}

// beganAtStart reports whether the server has begun a file at its start.
func (c Conn) beganAtStart(ctx context.Context, file string) (bool, error) {
	dump, err := c.again(ctx)
	if err != nil {
		return false, err
	}
	defer func() { _ = dump.Close() }()
	return dump.StartedWith(ctx, file)
}

// HasPurged reports whether the binlog of the server begins after a file.
func (c Conn) HasPurged(ctx context.Context, file string) (bool, error) {
	files, err := instance.Column(ctx, c, "SHOW BINARY LOGS")
	if err != nil || len(files) == 0 {
		return false, err
	}
	return binlog.Position{File: files[0]}.After(binlog.Position{File: file}), nil
}

// unlisted compares a file with the GTID list of the next one. The present state would not do, because it covers
// the dropped GTIDs again after a later commit.
func (c Conn) unlisted(ctx context.Context, from binlog.Position, next string, stored gtid.Set) (gtid.GTID, error) {
	known, err := c.loggedBefore(ctx, next)
	if err != nil {
		return gtid.GTID{}, err
	}
	known.AddSet(stored)
	if from.Pos == binlog.MagicSize { // the recovery can also drop the transactions of earlier files
		before, err := c.loggedBefore(ctx, from.File)
		if err != nil {
			return gtid.GTID{}, err
		}
		for _, g := range before.BinlogState() {
			if !known.Contains(g) {
				return g, nil
			}
		}
	}
	dump, err := c.again(ctx)
	if err != nil {
		return gtid.GTID{}, err
	}
	defer func() { _ = dump.Close() }()
	return dump.FirstBeyond(ctx, from, known)
}
