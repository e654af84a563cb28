package prepare

import (
	"context"

	"kingbus/internal/base/formats"
	"kingbus/internal/settings/password"
)

// lookAtBackupPassword finds out whether the cluster needs the password for backups.
func (p *Plan) lookAtBackupPassword(ctx context.Context) {
	if p.opts.Backup.User == "" || !p.source().Manageable() {
		return
	}
	question := password.Keep{Backup: password.Backup(p.opts.Backup), DryRun: true}
	kept, err := p.opts.Cluster.KeepBackupPassword(ctx, question)
	const later = "the cluster does not get the password of %s, so only the timer compares suspect tables: "
	switch {
	case err != nil: // the node is older, or the token of a dry run only reads
		p.warn(later+"%v", p.opts.Backup.User, err)
	case kept.TooEarly:
		p.warn(later+"%s, and run this command again", p.opts.Backup.User, formats.Finish)
	}
	p.keepsBackup = err == nil && kept.Changes
}

// planBackupPassword gives the cluster the password for backups. All servers have the account by then.
func (p *Plan) planBackupPassword() {
	if !p.keepsBackup {
		return
	}
	p.optional++
	what := "store the password of " + p.opts.Backup.User +
		" in the cluster, so that the leader compares suspect tables"
	p.addRequest(what, func(ctx context.Context) error {
		_, err := p.opts.Cluster.KeepBackupPassword(ctx, password.Keep{Backup: password.Backup(p.opts.Backup)})
		return err
	})
}
