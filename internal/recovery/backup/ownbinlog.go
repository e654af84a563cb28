package backup

import (
	"path/filepath"

	"kingbus/internal/recovery/backup/scratch"
)

// ownBinlog is a base name that the original has not used.
const ownBinlog = "kingbus-scratch-bin"

// withBinlog lets a scratch server log the statements of its clients, but not what it replicates.
func withBinlog(cfg *scratch.Config) {
	cfg.Binlog = ownBinlog
	cfg.Args = append(cfg.Args, "--sync-binlog=0", "--loose-binlog-row-metadata=FULL")
	if !cfg.Program.MariaDB() {
		cfg.Args = append(cfg.Args, "--log-replica-updates=OFF")
	}
}

// BinlogFiles returns the pattern of the files that the server writes with Request.Binlog.
func (r *Restored) BinlogFiles() string { return filepath.Join(r.data, ownBinlog+".*") }
