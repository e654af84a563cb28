package backup

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"kingbus/internal/mysql/version"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/series"
)

// DoubtsOf returns why a backup may have wrong rows, whatever its tests say.
func (a *Archive) DoubtsOf(ctx context.Context, id string) ([]string, error) {
	all, err := a.backups.List(ctx)
	if err != nil {
		return nil, err
	}
	listed, err := (&choice{from: a, listed: all.Backups}).marked(ctx)
	b, _ := backups.Listing{Backups: listed}.Find(id)
	return b.Doubts(), err
}

// refuse lets the operator refuse a doubt that is known before anything is copied or changed. It ignores "".
func (c CreateConfig) refuse(doubt string) error {
	if doubt == "" || c.Refuse == nil {
		return nil
	}
	return c.Refuse(doubt)
}

// findDoubt sets h.doubt if the files of a snapshot show one before its recovery.
func (h *handed) findDoubt(ctx context.Context, dir string, show Progress) (err error) {
	if h.doubt != "" || !h.snapshot {
		return nil
	}
	h.doubt, err = h.tablesDoubt(ctx, dir, show)
	if err == nil && h.doubt == "" && version.IsMariaDB(h.version) && h.binlog != "" {
		h.doubt, err = ariaDoubt(ctx, dir, h.lastFiles(1)[0], show)
	}
	if errors.Is(err, series.ErrEncrypted) {
		if len(h.closed) > 0 {
			h.doubt = "its binlog is encrypted, so it is unknown whether these tables, which do not use InnoDB, have " +
				"their last changes: " + strings.ReplaceAll(firstNames(slices.Sorted(maps.Keys(h.closed))), "/", ".")
		}
		return nil
	}
	return err
}
