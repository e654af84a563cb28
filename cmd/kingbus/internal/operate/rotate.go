package operate

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/base/input"
	"kingbus/internal/base/keys"
	"kingbus/internal/base/lookup"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/setup/prepare"
	"kingbus/internal/setup/schedule"
)

func serverRotateCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rotate-password",
		Short: "Give the accounts of kingbus new passwords at the MySQL servers",
		Long: `Give the accounts of kingbus new passwords while applications write. Run the command on a node.
It changes the source, the managed servers, the server for forwarded reads, and each --replica.

Each server accepts both passwords until the nodes use the new one, so a failover works at
any moment. The statements are not in the binlog, so no step waits for a replica. After an
error or an interruption, run the command again, on any node.

With --backups, the account for backups changes, too. The timers on machines with a node fetch the
new password from the cluster. For other machines, give --backup-password-file instead.`,
		Example: `  kingbus server rotate-password --user dba
  kingbus server rotate-password --user dba --account kingbus_admin --new-password-file new.pw --dry-run`,
	}
	o := prepare.RotateOptions{Backup: cli.BackupUser, Files: map[string]string{}, Save: savePassword}
	flags := cmd.Flags()
	flags.StringSliceVar(&o.Users, "account", nil, "`USER` to change; default: all with which the nodes log in")
	file := flags.String("new-password-file", "", "`FILE` with the new password of one --account; default: random")
	flags.BoolVar(&o.Backups, "backups", false, "also change "+o.Backup+", whose password the cluster stores")
	backup := flags.String("backup-password-file", "", "also change "+o.Backup+", and write its password into `FILE`")
	flags.BoolVar(&o.KeepOld, "keep-old", false, "leave the old passwords valid until the command runs again")
	return planning(p, cmd, func(ctx context.Context, c *cli.Client, m prepare.Members) (*prepare.Plan, string, error) {
		managed, err := m.Cluster.Managed(ctx)
		if err == nil && flags.Changed("new-password-file") {
			if len(o.Users) != 1 {
				return nil, "", cli.UsageError("--new-password-file needs exactly one --account")
			}
			if o.Password, err = cli.ReadSecret(p, *file); err == nil && o.Password == "" {
				err = cli.UsageError("--new-password-file has no password")
			}
		}
		if err != nil {
			return nil, "", err
		}
		user, own := managingUser, besideToken(c.Local, keys.MySQLPasswordFile)
		if len(managed) > 0 {
			user = managed[0].User
		}
		// A file in a mounted secret keeps the old password. That does no harm, because useRotated overrides it.
		if _, err := os.Stat(own); err == nil && checkReplaceable(own) == nil {
			o.Files[user] = own
		}
		if *backup != "" {
			if err := checkReplaceable(*backup); err != nil {
				return nil, "", fmt.Errorf("%w. To store the password yourself, for example in a secret, give "+
					"--account %s and --new-password-file instead", err, o.Backup)
			}
			o.Files[o.Backup] = *backup
		}
		o.Members, o.Timer = m, schedule.OwnPasswordFile()
		plan, err := prepare.NewRotation(ctx, o)
		if err != nil || !plan.RotatesBackup() {
			return plan, rotatedText(o), err
		}
		if *backup == "" && *file == "" {
			return plan, rotatedText(o) + "\nThe timers on machines with a node fetch it before their next backup.", nil
		}
		return plan, rotatedText(o) + otherTimers(ctx, o, managed, cmp.Or(*backup, o.Timer, *file)), nil
	})
}

// otherTimers returns the commands that give the password in a file to the timers that the rotation cannot reach.
func otherTimers(ctx context.Context, o prepare.RotateOptions, managed []mysqlctl.Server, file string) string {
	var hosts []string
	for _, s := range managed {
		if !lookup.IsOwn(ctx, s.Host) && !slices.Contains(hosts, s.Host) {
			hosts = append(hosts, s.Host)
		}
	}
	if hosts == nil {
		hosts = []string{"MACHINE"}
	}
	if file == "-" {
		file = "FILE"
	}
	text := "\nThe backup timers of other machines need the new password, unless they can fetch it from a node. " +
		"Run this for each machine that has one:"
	if o.Timer != "" {
		text = "\nThe backup timer of this machine has the new password." + text
	}
	for _, host := range hosts {
		text += "\n  ssh " + cli.Printable(input.Shell(host)+
			" kingbus backup schedule --password-file - --replace password < "+input.Shell(file))
	}
	return text
}

// checkReplaceable returns an error if savePassword would fail, or would replace something other than a file.
func checkReplaceable(file string) error {
	if info, err := os.Stat(file); file == "-" || err == nil && !info.Mode().IsRegular() {
		return cli.UsageError("%s is not a regular file, so it cannot get the new password", file)
	}
	const writable = 2 // W_OK
	if err := syscall.Access(filepath.Dir(file), writable); err != nil {
		return fmt.Errorf("%s cannot get the new password: %w. Check its directory, or run this as root", file, err)
	}
	return nil
}

func rotatedText(o prepare.RotateOptions) string {
	switch {
	case o.KeepOld:
		return "The servers accept the old and the new passwords. To discard the old ones, run the command again " +
			"without --keep-old."
	case len(o.Skip) > 0:
		return "The passwords are changed, except at " + cli.Printable(strings.Join(o.Skip, ", ")) +
			". To complete the rotation, run the command again without --skip."
	}
	return "The passwords are changed."
}

// useRotated prefers the passwords of a rotation, which may have run on another node. ownFile means that the
// operator has named the file of the managing account.
func (r *preparation) useRotated(ctx context.Context, c *cli.Client, ownFile bool) error {
	all, err := c.Cluster().Passwords(ctx)
	if err != nil && r.dry { // the token that only reads
		return nil
	}
	r.opts.Rotated, r.storedBackup, r.storePassword = all.Rotated, all.Backup, c.Cluster().AdvanceRotation
	r.opts.Reads.Password = cmp.Or(all.Rotated[r.opts.Reads.User].Current, r.opts.Reads.Password)
	own := &r.opts.Account
	if now := all.Rotated[own.User].Current; now != "" && now != own.Password && (!ownFile || r.newPassword) {
		own.Password, r.newPassword = now, true
		if !ownFile && checkReplaceable(r.opts.PasswordFile) != nil { // a mounted secret
			r.opts.PasswordFile, r.newPassword = "", false
		}
	}
	if all.Encrypted {
		r.keepInCluster(all, ownFile)
	}
	return err
}
