package binlogs

import (
	"context"
	"fmt"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/recovery/restore/standalone"
	"kingbus/internal/storage/archive"
)

// catchUp returns the way in which a command gets the newest transactions into the archive. It asks the node in the
// settings, if there is one. With waits, it otherwise waits for the leader's next state.
func catchUp(p cli.Process, ask func() (*cli.Client, error), waits bool) (c standalone.CatchUp) {
	if node, err := ask(); err == nil && node.NamesNode() { // a user who may not read the settings knows no node
		c.Upload = func(ctx context.Context) (archive.Receipt, error) {
			ctx, cancel := context.WithTimeout(ctx, api.UploadTime)
			defer cancel()
			return api.OpUploadArchive.Call(ctx, node.Client, api.None{})
		}
	}
	if waits {
		c.Waits = func() {
			fmt.Fprintln(p.Stderr, "waiting up to 45 s until the archive has the newest transactions. With --"+
				AcceptEndFlag+", the command takes what is there")
		}
	}
	return c
}
