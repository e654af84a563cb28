package backup

import (
	"context"

	"kingbus/internal/storage/archive/backups"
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

// knownDoubt returns the doubt that the files of a copy show before its recovery, or "".
func (h handed) knownDoubt() string {
	if h.doubt != "" || h.innoDB {
		return h.doubt
	}
	return h.relaxed
}
