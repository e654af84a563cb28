package datacopy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/version"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/storage/archive/backups"
)

// MachineFiles belong to the original server or to the tool that has copied it. A restored server must not
// have them.
var MachineFiles = []string{
	"mysqld-auto.cnf*", "*.pem", "*.pid", "*.err", "*.sock.lock", "*-slow.log", "grastate.dat", "gvwstate.dat",
	"galera.cache", "xtrabackup_*", "mariadb_backup_*", "backup-my.cnf", restoredFile,
}

// Recover changes a user's copy in dir, so that c.Server starts on it without a binlog. It moves the logs
// unchanged into the directory aside, or removes them if that is "".
func (c *Copy) Recover(ctx context.Context, dir string, f Files, aside string) error {
	c.Server.DataDir, c.Server.Options, c.FoundGTIDs = dir, f.Options, f.position
	c.Manifest.Method, c.Manifest.Server.Name = backups.Handed, filepath.Base(dir)
	c.Server.RollBack = f.Binlog == "" && version.IsMariaDB(f.Version)
	c.unlogged = f.Binlog == "" && scratch.HasFile(dir, "ibtmp1")
	c.snapshot = f.snapshot
	logs, err := scratch.MatchingFiles(dir, f.LogPatterns...)
	if scratch.HasFile(dir, doubtFile) {
		c.Manifest.Doubt = f.Doubt
	} else if err == nil {
		err = c.doubt(f.Doubt)
	}
	if err != nil {
		return err
	}
	switch {
	case f.Binlog == "":
	case f.snapshot && !version.IsMariaDB(f.Version):
		err = c.recoverMySQL(ctx, f)
	default:
		err = c.recoverWithBinlog(ctx, f, aside)
	}
	if err != nil {
		return err
	}
	for _, name := range logs {
		if aside != "" && !scratch.HasFile(aside, name) && scratch.HasFile(dir, name) {
			if err := os.Rename(filepath.Join(dir, name), filepath.Join(aside, name)); err != nil {
				return err
			}
		}
	}
	return scratch.RemoveFiles(dir, f.LogPatterns...)
}

// copyInto copies files from one directory into another, and syncs them.
func copyInto(to, from string, names ...string) error {
	for _, name := range names {
		in, err := os.Open(filepath.Join(from, name))
		if err != nil {
			return err
		}
		out, err := os.OpenFile(filepath.Join(to, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err == nil {
			_, err = io.Copy(out, in)
			err = errors.Join(err, out.Sync(), out.Close())
		}
		if err = errors.Join(err, in.Close()); err != nil {
			return err
		}
	}
	return nil
}

// recoverWithBinlog starts a copy once with its binlog. Crash recovery decides by that which prepared
// transactions count, and finds the last GTIDs there. The files that this changes are first copied into aside, unless
// that is "".
func (c *Copy) recoverWithBinlog(ctx context.Context, f Files, aside string) error {
	cfg, last := c.Server, f.binlogFiles[len(f.binlogFiles)-1]
	cfg.Binlog = f.Binlog
	if aside != "" {
		if err := copyInto(aside, cfg.DataDir, f.Binlog+".index", last); err != nil {
			return err
		}
	}
	index := filepath.Join(cfg.DataDir, f.Binlog+".index") // it may have the paths of the original
	if err := os.Remove(index); err != nil {
		return err
	}
	if err := cfg.Owner.WriteFile(index, "./"+strings.Join(f.binlogFiles, "\n./")+"\n"); err != nil {
		return err
	}
	if f.snapshot && !scratch.HasFile(cfg.DataDir, recoveryFile) {
		if err := cfg.Owner.WriteFile(filepath.Join(cfg.DataDir, recoveryFile), last); err != nil {
			return err
		}
	}
	return c.recoverOnce(ctx, cfg, func(r recoveryLog, conn mysqlctl.Conn) error {
		if err := f.checkOwnBinlog(r.position); err != nil {
			return err
		}
		if f.snapshot {
			if err := c.judgeMariaDB(ctx, r, conn, f); err != nil {
				return err
			}
		}
		return scratch.RemoveFiles(cfg.DataDir, recoveryFile)
	})
}

// recoverOnce starts a copy, notes its GTIDs, calls f, and shuts the copy down. No table may be opened, because a
// MEMORY table would get a transaction.
func (c *Copy) recoverOnce(
	ctx context.Context, cfg scratch.Config, f func(recoveryLog, mysqlctl.Conn) error,
) (err error) {
	c.Progress("recovering the copy", "", 0, 0)
	cfg.Args = append(slices.Clip(cfg.Args), scratch.BufferPool(scratch.SizeOfFiles(cfg.DataDir, "")+c.ToReplay))
	s, err := scratch.Start(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	r := readRecoveryLog(s.Logged, cfg.DataDir)
	if cfg.Program.MariaDB() {
		if r.position, err = lastPosition(ctx, s); err != nil {
			return err
		}
	}
	err = s.On(ctx, func(conn mysqlctl.Conn) error {
		st, err := instance.Need(ctx, conn, instance.GTIDs)
		if err != nil {
			return err
		}
		c.Before, c.FoundGTIDs = st.Executed, st.Executed
		return f(r, conn)
	})
	if err != nil {
		return err
	}
	return s.Stop(ctx)
}

// CheckConfined refuses a copy whose server could change the files of the original.
func CheckConfined(runAs, release string) error {
	if why := scratch.Unconfined(); why != "" && runAs == "" && !version.IsMariaDB(release) {
		return fmt.Errorf("%s. The copy may name tablespaces of the original. With --run-as, name a user who "+
			"cannot write to the files of any server on this machine", why)
	}
	return nil
}
