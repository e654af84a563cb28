package rejoin

import (
	"context"
	"io"
	"sync"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/gtid"
)

// Archive is the archive of a node.
type Archive interface {
	// Ready returns why Save cannot work now, with the next step. Call it before Save.
	Ready() error
	// Save stores a binlog file, reads it back, and returns the name of its object.
	Save(ctx context.Context, write func(io.Writer) error) (object string, err error)
	// Load writes the file in such an object.
	Load(ctx context.Context, object string, to io.Writer) error
	// HasTestedBackup reports whether a backup has passed its test recently, and restores the present.
	HasTestedBackup() bool
}

// WriteRemoved writes the transactions of a rewind as a binlog file.
func (j *Rejoiner) WriteRemoved(ctx context.Context, id uint64, to io.Writer) error {
	file, err := j.fleet.Store.Saved(id)
	if err == nil {
		_, err = to.Write(file)
		return err
	}
	for _, w := range j.fleet.Now().Rewinds {
		if w.ID == id && w.Archived != "" {
			return j.archive.Load(ctx, w.Archived, to)
		}
	}
	return err
}

// archiveReady returns a *leftError if the archive cannot take errant transactions.
func (a *Automatic) archiveReady() error {
	if err := a.rejoiner.archive.Ready(); err != nil {
		return &leftError{why: "kingbus must first save its errant transactions, but " + err.Error()}
	}
	return nil
}

// copyErrant writes errant transactions as a binlog file.
func (a *Automatic) copyErrant(ctx context.Context, s mysqlctl.Server, errant gtid.Set, to io.Writer) error {
	return a.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) error {
		return a.fleet.Errants().At(c, s).CopyTransactions(ctx, errant, to)
	})
}

// examine reads errant transactions of any size.
func (a *Automatic) examine(ctx context.Context, s mysqlctl.Server, errant gtid.Set) (mysqlctl.Contents, error) {
	var copying sync.WaitGroup
	defer copying.Wait()
	r, w := io.Pipe()
	defer func() { _ = r.Close() }() // always nil
	copying.Go(func() { _ = w.CloseWithError(a.copyErrant(ctx, s, errant, w)) })
	return mysqlctl.ReadContents(r)
}
