package setup

import (
	"context"
	"fmt"

	"kingbus/internal/node/encryption"
	"kingbus/internal/raftlog/datakey"
	"kingbus/internal/raftlog/vfs"
	"kingbus/internal/settings/config"
)

// tryDataKey checks that the key of the settings opens their data directory. It changes nothing.
func tryDataKey(ctx context.Context, cfg *config.Config) (warning string, _ error) {
	key, warning, err := encryption.ReadKey(ctx, cfg.DataKey)
	if err != nil && cfg.DataKey.Command != "" { // it may succeed with the environment of the service
		return fmt.Sprintf("a node would wait for its key: %v", err), nil
	}
	if err == nil && datakey.Exists(vfs.OS{}, cfg.DataDir) {
		_, err = datakey.Open(vfs.OS{}, cfg.DataDir, key)
	}
	return warning, err
}
