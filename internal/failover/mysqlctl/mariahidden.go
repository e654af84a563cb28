package mysqlctl

import (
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
		dump, err := c.again(ctx)
		if err != nil {
			return gtid.GTID{}, err
		}
		started, err := dump.StartedWith(ctx, next)
		_ = dump.Close()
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
