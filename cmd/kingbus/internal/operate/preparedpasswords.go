package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/settings/password"
	"kingbus/internal/setup/prepare"
)

// addBackupAccount lets `server prepare` create cli.BackupUser, if that is wanted or file is given. Without an existing
// file, the account gets the password that the cluster has, or else a new one.
func (r *preparation) addBackupAccount(ctx context.Context, wanted bool, file string) error {
	known := r.opts.Rotated[cli.BackupUser].Current
	if b := r.storedBackup; b != nil && b.User == cli.BackupUser {
		known = b.Password
	}
	login := prepare.Login{User: cli.BackupUser, Password: cmp.Or(known, prepare.NewPassword(""))}
	switch {
	case file == "-":
		return cli.UsageError("--backup-password-file needs a file, which each backup reads")
	case file == "" && !wanted:
		return nil
	case file == "":
		return r.keepBackupAccount(ctx, login, known == "")
	}
	_, err := os.Stat(file)
	if errors.Is(err, fs.ErrNotExist) {
		_, err = cli.WriteNew(file, func(w io.Writer) error {
			_, err := fmt.Fprintln(w, login.Password)
			return err
		})
	}
	if err == nil {
		r.opts.Backup.User = cli.BackupUser
		r.opts.Backup.Password, err = cli.ReadSecret(r.p, file)
	}
	return err
}

// keepBackupAccount adds the account for backups with a password that only the cluster has.
func (r *preparation) keepBackupAccount(ctx context.Context, login prepare.Login, isNew bool) error {
	r.opts.Backup = login
	if r.dry || r.storedBackup != nil && !isNew {
		return nil
	}
	kept, err := r.opts.Cluster.KeepBackupPassword(ctx, password.Keep{Backup: password.Backup(login), DryRun: true})
	if err == nil && !kept.Changes {
		err = errors.New("the cluster cannot store the password of " + login.User + " during an upgrade, or with " +
			"compare-suspects=timer: give --backup-password-file instead of --backups. No server was changed")
	}
	if isNew {
		r.created = append(r.created, login)
	}
	return err
}

// keepInCluster chooses the passwords for a node that encrypts its data. New accounts get random ones, which
// only the cluster stores. ownFile is that of useRotated.
func (r *preparation) keepInCluster(all password.Passwords, ownFile bool) {
	create := func(l *prepare.Login) {
		l.Password = prepare.NewPassword("")
		r.created = append(r.created, *l)
	}
	if reads := &r.opts.Reads; reads.User != "" && reads.Password == "" {
		create(reads)
	}
	if ownFile || !r.newPassword {
		return
	}
	r.opts.PasswordFile, r.newPassword = "", false
	// An account that the nodes use already has the derived password.
	if own := &r.opts.Account; all.Rotated[own.User].Current == "" && !slices.Contains(all.Users, own.User) {
		create(own)
	}
}

// storeCreated stores the new passwords that only the cluster has, so that another run continues with them.
func (r *preparation) storeCreated(ctx context.Context) error {
	for _, l := range r.created {
		q := password.RotationStage{Stage: password.Create, User: l.User, Password: l.Password}
		if err := r.storePassword(ctx, q); err != nil {
			return fmt.Errorf("store the password of %s in the cluster: %w. No server was changed", l.User, err)
		}
	}
	return nil
}
