package credentials

import (
	"context"
	"encoding/json"

	"kingbus/internal/base/formats"
	"kingbus/internal/health"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/password"
	"kingbus/internal/settings/variable"
)

// keepsOut reports whether the operator keeps the password of a user out of the cluster.
func (c *Keeper) keepsOut(user string) bool {
	return user == health.BackupUser && c.Variables.Values().CompareSuspects == variable.CompareByTimer
}

// KeepBackupPassword implements admin.Credentials. It tries no login, because `kingbus server prepare` has done so.
func (c *Keeper) KeepBackupPassword(ctx context.Context, q password.Keep) (kept password.Kept, _ error) {
	err := meta.Decide(ctx, c.Stream, func(now meta.Settings) (map[string]json.RawMessage, error) {
		stored, _ := password.BackupOf(now)
		wanted := !c.keepsOut(health.BackupUser) && stored.Backup != q.Backup
		kept.TooEarly = wanted && c.Stream.Cluster().Format() < formats.LeaderCompares
		kept.Changes = wanted && !kept.TooEarly
		if !kept.Changes || q.DryRun {
			return nil, nil
		}
		return q.Storing(), nil
	})
	return kept, err
}
