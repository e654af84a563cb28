package binlogs

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/trust"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive/backups"
)

// trialTime limits the wait for the archive, and for each server.
const trialTime = 20 * time.Second

// try is `kingbus backup create --dry-run`. A refusal is an error. No response is a warning, because it may pass.
func (r *backupCreation) try(ctx context.Context, settings config.Archive) error {
	short, cancel := context.WithTimeout(ctx, trialTime)
	defer cancel()
	guard, err := r.tryArchive(short, settings)
	if err != nil && (short.Err() != nil || errors.As(err, new(*net.OpError))) {
		cause, _, _ := strings.Cut(err.Error(), "\n") // the rest is the last attempt of the store's client
		fmt.Fprintf(r.p.Warnings(), "warning: no login was tried, because %s\n", cli.Printable(cause))
		return nil
	}
	if err != nil {
		return err
	}
	d := &dialer.Dialer{Policy: guard.Policy}
	defer d.Close()
	var refusals []error
	for _, s := range r.cfg.From {
		switch refusal, err := r.tryLogin(ctx, d, s); {
		case refusal != nil:
			refusals = append(refusals, refusal)
		case err != nil:
			fmt.Fprintf(r.p.Warnings(), "warning: the login was not tried at %s\n", cli.Printable(err.Error()))
		}
	}
	return errors.Join(refusals...)
}

// tryArchive begins a backup, which reads and writes, and cancels it.
func (r *backupCreation) tryArchive(ctx context.Context, settings config.Archive) (*trust.Guard, error) {
	to, _, err := r.p.OpenArchive(ctx, settings, nil)
	if err != nil {
		return nil, err
	}
	upload, err := backups.New(to).Begin(ctx, r.unencrypted)
	if err != nil {
		return nil, fmt.Errorf("the archive cannot be used: %w", err)
	}
	upload.Cancel(ctx)
	return r.findServers(ctx, to)
}

func (r *backupCreation) tryLogin(ctx context.Context, d *dialer.Dialer, s mysqlctl.Server) (refusal, err error) {
	ctx, cancel := context.WithTimeout(ctx, trialTime)
	defer cancel()
	var missing []string
	err = mysqlctl.Patiently(d).On(ctx, s, func(c mysqlctl.Conn) error {
		st, err := instance.Need(ctx, c, instance.Settings|instance.Privileges)
		missing = st.Grants.Missing(st.BackupGrants())
		if r.compares && s.User == cli.BackupUser {
			missing = append(missing, st.Grants.Missing(instance.CompareGrants)...)
		}
		return err
	})
	prepare := "`kingbus server prepare " + s.Address() + " --user DBA --backup-password-file FILE`"
	switch {
	case wire.LoginDenied(err):
		return fmt.Errorf("%w. Give the present password. If the server lacks the account, run %s on a node", err,
			prepare), nil
	case wire.Alive(err), errors.Is(err, trust.ErrRefused):
		return err, nil
	case err == nil && len(missing) > 0:
		lacks := strings.Join(missing, ", ")
		return fmt.Errorf("%s: %s lacks %s: run %s on a node", s.Name, s.User, lacks, prepare), nil
	}
	return nil, err
}
