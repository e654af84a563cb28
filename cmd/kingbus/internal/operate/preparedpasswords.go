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

// addBackupAccount lets `server prepare` create cli.BackupUser, unless file is "". A missing file gets the
// password of the last rotation, or else a new one.
func (r *preparation) addBackupAccount(file string) error {
	switch file {
	case "":
		return nil
	case "-":
		return cli.UsageError("--backup-password-file needs a file, which each backup reads")
	}
	_, err := os.Stat(file)
	if errors.Is(err, fs.ErrNotExist) {
		_, err = cli.WriteNew(file, func(w io.Writer) error {
			_, err := fmt.Fprintln(w, cmp.Or(r.opts.Rotated[cli.BackupUser].Current, prepare.NewPassword("")))
			return err
		})
	}
	if err == nil {
		r.opts.Backup.User = cli.BackupUser
		r.opts.Backup.Password, err = cli.ReadSecret(r.p, file)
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

// storeCreated stores the passwords of keepInCluster, so that another run continues with them.
func (r *preparation) storeCreated(ctx context.Context) error {
	for _, l := range r.created {
		q := password.RotationStage{Stage: password.Create, User: l.User, Password: l.Password}
		if err := r.storePassword(ctx, q); err != nil {
			return fmt.Errorf("store the password of %s in the cluster: %w. No server was changed", l.User, err)
		}
	}
	return nil
}
