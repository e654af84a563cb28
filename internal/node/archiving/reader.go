package archiving

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"kingbus/internal/admin"
	"kingbus/internal/admin/api"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/inspect"
	"kingbus/internal/storage/archive/upload"
)

// archivePatience is how long a client of the HTTP API waits for the store. Then it gets an error.
const archivePatience = 10 * time.Second

func (a *Archiver) open(ctx context.Context) (*archive.Archive, error) {
	if a.archive == nil {
		return nil, errors.Join(admin.ErrNoArchive, a.archiveError)
	}
	ctx, cancel := context.WithTimeout(ctx, archivePatience)
	defer cancel()
	err := a.archive.RefreshIntact(ctx)
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("%w: %w", admin.ErrArchiveAway, err)
	}
	return a.archive, err
}

// List implements admin.Archive.
func (a *Archiver) List(ctx context.Context) (inspect.Listing, error) {
	opened, err := a.open(ctx)
	if err != nil {
		return inspect.Listing{}, err
	}
	return inspect.List(ctx, opened, a.Stream.Status().Files)
}

// Backups implements admin.Archive.
func (a *Archiver) Backups(ctx context.Context) (inspect.BackupList, error) {
	opened, err := a.open(ctx)
	if err != nil {
		return inspect.BackupList{}, err
	}
	return inspect.ListBackups(ctx, opened, time.Now())
}

// Export implements admin.Archive.
func (a *Archiver) Export(ctx context.Context, file string, w io.Writer) error {
	opened, err := a.open(ctx)
	if err != nil {
		return err
	}
	return inspect.Export(ctx, opened, file, w)
}

// Verify implements admin.Archive.
func (a *Archiver) Verify(ctx context.Context, progress func(done, total uint64)) (inspect.Verified, error) {
	opened, err := a.open(ctx)
	if err != nil {
		return inspect.Verified{}, err
	}
	// This node is compared with the archive, and then all others with this node.
	group, log, archived := a.Stream.Cluster(), uint64(0), uint64(0)
	if len(group.Members()) > 1 {
		log = a.Stream.Status().Files.Bytes()
	}
	v, err := inspect.Verify(ctx, opened, a.Stream, func(done, total uint64) {
		archived = total
		progress(done, total+log)
	})
	if err != nil || log == 0 {
		return v, err
	}
	nodes, err := group.Verify(ctx, func(entry, last uint64) {
		progress(archived+uint64(float64(log)*float64(entry)/float64(last)), archived+log)
	})
	v.Nodes = &nodes
	return v, err
}

// requestPreview asks the leader what a change of the variables would remove from the archive.
const requestPreview = "retention-preview"

// ConfirmRetention implements admin.Archive.
func (a *Archiver) ConfirmRetention(ctx context.Context) error {
	if err := a.Stream.CatchUp(ctx); err != nil { // the change of the variables comes first
		return err
	}
	return upload.Confirm(ctx, a.Stream, a.Variables.Values().Archive)
}

// PreviewRetention implements admin.Archive.
func (a *Archiver) PreviewRetention(ctx context.Context, c api.VariablesChange) (e upload.Expiring, err error) {
	if a.archive == nil {
		return e, errors.Join(admin.ErrNoArchive, a.archiveError)
	}
	err = a.Requests.Ask(ctx, requestPreview, c, &e)
	return e, err
}

// answerPreview needs a.uploader.
func (a *Archiver) answerPreview() {
	meta.Handle(a.Requests, requestPreview, func(_ context.Context, c api.VariablesChange) (upload.Expiring, error) {
		values, err := a.Variables.After(c.Set, c.Reset)
		if err != nil {
			return upload.Expiring{}, err
		}
		return a.uploader.Preview(values.Archive)
	})
}

// requestUpload asks the leader to archive the newest transactions now.
const requestUpload = "upload"

// Upload implements admin.Archive.
func (a *Archiver) Upload(ctx context.Context) (r archive.Receipt, err error) {
	if a.archive == nil {
		return r, errors.Join(admin.ErrNoArchive, a.archiveError)
	}
	err = a.Requests.Ask(ctx, requestUpload, api.None{}, &r)
	return r, err
}

// answerUpload needs a.uploader.
func (a *Archiver) answerUpload(confirm func(context.Context) error) {
	meta.Handle(a.Requests, requestUpload, func(ctx context.Context, _ api.None) (archive.Receipt, error) {
		ctx, cancel := context.WithTimeout(ctx, api.UploadTime)
		defer cancel()
		unconfirmed := confirm(ctx)
		r, err := a.uploader.Flush(ctx)
		if unconfirmed != nil {
			r.Unconfirmed = unconfirmed.Error()
		}
		return r, err
	})
}
