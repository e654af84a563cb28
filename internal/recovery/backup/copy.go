package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/base/textfile"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/recovery/backup/datacopy"
	"kingbus/internal/recovery/backup/scratch"
)

// copyServer chooses a donor, and copies it into the work directory.
func (c *creation) copyServer(ctx context.Context) error {
	if _, err := os.Stat(c.WorkDir); err != nil {
		return fmt.Errorf("--work-dir: %w", err)
	}
	d, err := c.awaitDonor(ctx)
	if err = errors.Join(err, c.copy.CloseArchive()); err != nil {
		return err
	}
	c.copy.UUID, c.copy.Manifest.Server.UUID = d.state.UUID, d.state.UUID
	c.copy.Before, c.copy.Manifest.Server.Name, c.details.Variables = d.state.Executed, d.Name, d.changed
	c.details.Defaults = d.defaults
	c.copy.Server.Options = scratch.InheritedOf(d.state.Variables)
	c.copy.Server.Plugins, c.copy.Server.RollBack = d.plugins, d.state.MariaDB()
	local, copyIt := "", c.clone
	if d.state.MariaDB() {
		local, copyIt = d.state.Variables["datadir"], c.mariaBackup
		d.files.Bytes += scratch.SizeOfFiles(local, ".MAD", ".MAI", ".MYD", ".MYI", ".ARZ", ".CSV", ".sst")
	}
	if err := c.begin(d.state.Version, local); err != nil {
		return err
	}
	c.copy.Server.DataDir = filepath.Join(c.work.Path, "data")
	// The rest is for the redo log of the copy, and for the empty server that runs CLONE.
	if err := c.Room.Need(c.WorkDir, d.files.Bytes+d.files.Bytes/10+512<<20); err != nil {
		return fmt.Errorf("--work-dir: %w", err)
	}
	lacking, err := c.copy.Server.Program.Lacks(ctx, c.copy.Server.Owner, c.work.Path, d.plugins)
	if err = cmp.Or(err, judgeLibraries(c.copy.Server.Program, lacking)); err == nil {
		err = c.prepareKeys(ctx, d)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", d.Name, err)
	}
	if err := copyIt(ctx, d); err != nil {
		return err
	}
	return c.placeKeys()
}

// runCopy verifies the donor again, and then calls run. CLONE and mariadb-backup log in by themselves, and know no
// pinned keys.
func (c *creation) runCopy(ctx context.Context, d *donor, run func() error) error {
	if err := mysqlctl.Patiently(c.Dialer).Verify(ctx, d.Server); err != nil {
		return err
	}
	return c.watchCopy(d, run)
}

// watchCopy calls run, and shows meanwhile how the copy grows.
func (c *creation) watchCopy(d *donor, run func() error) error {
	step, all := "copying "+d.Name, max(d.files.Bytes, 1)
	ended := make(chan error)
	go func() { ended <- run() }()
	for {
		began := time.Now()
		c.Progress(step, "", min(scratch.SizeOfFiles(c.copy.Server.DataDir, ""), all-1), all)
		select {
		case <-time.After(time.Second + 10*time.Since(began)):
		case err := <-ended:
			if err != nil {
				return fmt.Errorf("copy %s: %w%s", d.Name, err, adviceAfterCopy(err))
			}
			c.Progress(step, "", all, all)
			return nil
		}
	}
}

// adviceAfterCopy returns the next step after a failed copy, unless the error has one.
func adviceAfterCopy(err error) string {
	switch {
	case errors.Is(err, scratch.ErrDiskFull), isCorruptCopy(err):
		return ""
	case isDiskFull(err):
		return "\nFree some space, or give another --work-dir"
	}
	return "\nIf a failover, a switchover or a restart has ended the copy, run the command again"
}

// shareCA returns the path of a copy of the donor's CA that the owner can read.
func (c *creation) shareCA(d *donor) (string, error) {
	text, err := textfile.ReadTrimmed(d.CA)
	if err != nil {
		return "", err
	}
	path := filepath.Join(c.work.Path, "ca.pem")
	return path, c.copy.Server.Owner.WriteFile(path, text)
}

// clone lets an empty scratch server copy a MySQL.
func (c *creation) clone(ctx context.Context, d *donor) (err error) {
	c.copy.Manifest.Method = "clone"
	cfg := c.copy.Server
	cfg.DataDir = filepath.Join(c.work.Path, "recipient")
	cfg.Recipient = &scratch.Recipient{Dir: c.work.Path, Port: d.Port}
	cfg.Args = []string{
		"--plugin-load-add=mysql_clone.so", "--clone-valid-donor-list=" + d.Address(),
		"--character-set-filesystem=" + d.state.Variables["character_set_filesystem"],
		// Otherwise, the donor keeps its snapshot for a recipient that was killed.
		"--clone-donor-timeout-after-network-failure=0",
	}
	cfg.Args = append(cfg.Args, c.cloneLimits()...)
	if d.CA != "" {
		path, err := c.shareCA(d)
		if err != nil {
			return err
		}
		cfg.Args = append(cfg.Args, "--clone-ssl-ca="+path)
	}
	c.Progress("starting an empty server for CLONE", "", 0, 0)
	s, err := scratch.Start(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close(), os.RemoveAll(cfg.DataDir)) }()
	sql := fmt.Sprintf("CLONE INSTANCE FROM %s@%s:%d IDENTIFIED BY %s DATA DIRECTORY = %s", instance.Literal(d.User),
		instance.Literal(d.Host), d.Port, instance.Literal(d.Password), instance.Literal(c.copy.Server.DataDir))
	if d.tls {
		sql += " REQUIRE SSL"
	}
	return c.runCopy(ctx, d, func() error {
		return s.On(ctx, func(conn mysqlctl.Conn) error {
			_, err := conn.Exec(ctx, sql)
			return err
		})
	})
}

// mariaBackup copies a MariaDB of this machine, and prepares the copy.
func (c *creation) mariaBackup(ctx context.Context, d *donor) error {
	c.copy.Manifest.Method = "mariadb-backup"
	tool, err := c.copy.Server.Program.Tool("mariadb-backup")
	if err != nil {
		return fmt.Errorf("%w. Install the package mariadb-backup", err)
	}
	// The password is in a file, because all users see a command line.
	quoted := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`, "\r", `\r`)
	login := filepath.Join(c.work.Path, "login.cnf")
	text := "[client]\npassword=\"" + quoted.Replace(d.Password) + "\"\n"
	if err := c.copy.Server.Owner.WriteFile(login, text); err != nil {
		return err
	}
	target := "--target-dir=" + c.copy.Server.DataDir
	run := scratch.Command{
		Path: tool, Owner: c.copy.Server.Owner, Writable: []string{c.work.Path}, Ports: []uint16{d.Port}, Sockets: true,
		Args: []string{
			"--defaults-file=" + login, "--backup", target, "--parallel=4", "--protocol=tcp", "--host=" + d.Host,
			"--port=" + strconv.Itoa(int(d.Port)), "--user=" + d.User,
		},
	}
	tls, err := c.mariaTLS(d)
	if err != nil {
		return err
	}
	run.Args = append(run.Args, tls...)
	// Only root can read that directory of the file system. The option might also match a database of that name.
	dir := d.state.Variables["datadir"]
	if scratch.HasFile(dir, "lost+found") && !scratch.HasFile(dir, "lost@002bfound") {
		run.Args = append(run.Args, "--databases-exclude=lost+found")
	}
	limit, err := scratch.RaiseOpenFiles()
	if err = cmp.Or(err, judgeOpenFiles(d.files.Tablespaces, limit)); err != nil {
		return fmt.Errorf("%s: %w", d.Name, err)
	}
	if err := checkReadable(ctx, run, dir); err != nil {
		return err
	}
	copyIt, err := c.limited(ctx, run, d)
	if err != nil {
		return err
	}
	if err := c.runCopy(ctx, d, copyIt); err != nil {
		return err
	}
	c.Progress("preparing the copy", "", 0, 0)
	run.Ports, run.Sockets = nil, false
	run.Args = []string{"--defaults-file=" + filepath.Join(c.copy.Server.DataDir, "backup-my.cnf"), "--prepare", target}
	if err := errors.Join(os.Remove(login), run.Run(ctx)); err != nil {
		return fmt.Errorf("prepare the copy: %w", err)
	}
	c.copy.FoundGTIDs, err = datacopy.ToolPosition(c.copy.Server.DataDir)
	return err
}

// mariaTLS returns the options of mariadb-backup for its connection.
func (c *creation) mariaTLS(d *donor) ([]string, error) {
	switch {
	case d.CA != "":
		path, err := c.shareCA(d)
		return []string{"--ssl", "--ssl-ca=" + path, "--ssl-verify-server-cert"}, err
	case d.tls:
		return []string{"--ssl", "--skip-ssl-verify-server-cert"}, nil
	}
	return []string{"--skip-ssl-verify-server-cert"}, nil
}

// checkReadable returns an error unless the user of a command can read all databases. mariadb-backup would
// skip the others without an error.
func checkReadable(ctx context.Context, as scratch.Command, dir string) error {
	const script = `cd "$1" || exit; for d in ./ */; do case $d in lost+found/ | "#"*) continue ;; esac
		[ -r "$d" ] && [ -x "$d" ] || [ ! -e "${d%/}" ] || { echo "cannot read $d"; exit 1; }; done`
	as.Path, as.Args = "/bin/sh", []string{"-c", script, "sh", dir}
	if err := as.Run(ctx); err != nil {
		return fmt.Errorf("the user %s cannot read all of %s. Run the command as the server's user, or as root: %w",
			as.Owner.Name, dir, err)
	}
	return nil
}
