package datacopy

import (
	"context"
	"fmt"
	"slices"

	"kingbus/internal/mysql/service"
	"kingbus/internal/recovery/backup/scratch"
)

// RefuseMachines refuses the directory of any server of this machine, and all directories while one of them is
// unknown. unit names a server in addition to those with the usual names, or is "".
func RefuseMachines(ctx context.Context, dir, unit string, p scratch.Program) error {
	owns := func(o *service.Options) bool { return scratch.NamesDir(o.Get("datadir"), dir) }
	for _, name := range slices.Compact([]string{"", unit}) {
		switch servers, err := service.Installed(ctx, name, p.Path); {
		case slices.ContainsFunc(servers, owns):
			return fmt.Errorf("%s is the data directory of this machine's server, which may have the last copy of "+
				"some commits. Name a clone at another path. If you have mounted a clone there, add --confirm-clone",
				dir)
		case err != nil:
			return fmt.Errorf("it is unknown whether %s is the data directory of this machine's server. If it is a "+
				"clone, add --confirm-clone: %w", dir, err)
		}
	}
	return nil
}
