package restorer

import (
	"path/filepath"

	"kingbus/internal/recovery/backup/scratch"
)

// withBinlog lets a scratch server log the statements of its clients, but not what it replicates.
func withBinlog(cfg *scratch.Config) {
	cfg.Binlog = scratch.OwnBinlog
	cfg.Args = append(cfg.Args, "--sync-binlog=0", "--loose-binlog-row-metadata=FULL")
	if !cfg.Program.MariaDB() {
		cfg.Args = append(cfg.Args, "--log-replica-updates=OFF")
	}
}

// BinlogFiles returns the pattern of the files that the server writes with Request.Binlog.
func (r *Restored) BinlogFiles() string { return filepath.Join(r.data, scratch.OwnBinlog+".*") }
