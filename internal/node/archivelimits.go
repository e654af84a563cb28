package node

import (
	"context"
	"errors"

	"kingbus/internal/admin"
	"kingbus/internal/admin/api"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive/upload"
)

// requestPreview asks the leader what a change of the variables would remove from the archive.
const requestPreview = "retention-preview"

func (r archiveReader) ConfirmRetention(ctx context.Context) error {
	if err := r.n.stream.CatchUp(ctx); err != nil { // the change of the variables comes first
		return err
	}
	return upload.Confirm(ctx, r.n.stream, r.n.variables.Values().Archive.In(r.n.stream.Status().Node.Format))
}

func (r archiveReader) PreviewRetention(ctx context.Context, c api.VariablesChange) (e upload.Expiring, err error) {
	if r.n.archive == nil {
		return e, errors.Join(admin.ErrNoArchive, r.n.archiveError)
	}
	err = r.n.requests.Ask(ctx, requestPreview, c, &e)
	return e, err
}

// answerPreview needs n.uploader.
func (n *Node) answerPreview() {
	meta.Handle(&n.requests, requestPreview, func(_ context.Context, c api.VariablesChange) (upload.Expiring, error) {
		values, err := n.variables.After(c.Set, c.Reset)
		if err != nil {
			return upload.Expiring{}, err
		}
		return n.uploader.Preview(values.Archive)
	})
}
