package backup

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"kingbus/internal/base/input"
	"kingbus/internal/base/tempdir"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/storage/archive/backups"
)

// Before its upload, the work directory of a backup gets another name and a description. It then stays after a
// failure or a kill, so that Resume needs no new copy. The next backup into the same archive removes it.
const (
	keptPrefix = "kingbus-upload-"
	keptFile   = "upload.json"
	// keptFor is the age at which a backup into any archive removes it.
	keptFor = 7 * 24 * time.Hour
)

// keptCopy describes a finished copy.
type keptCopy struct {
	Archive  string           `json:"archive"`
	DataDir  string           `json:"data_dir"`
	Files    string           `json:"files"` // see fingerprint
	Manifest backups.Manifest `json:"manifest"`
	Details  backups.Details  `json:"details"`
}

// fingerprint returns a hash of the names, sizes and times of the files in a directory.
func fingerprint(dir string) (string, error) {
	sum := sha256.New()
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && name == "lost+found" {
			return fs.SkipDir
		}
		if err != nil || e.IsDir() {
			return err
		}
		info, err := e.Info()
		if err == nil {
			fmt.Fprintf(sum, "%q %d %d\n", name, info.Size(), info.ModTime().UnixNano())
		}
		return err
	})
	return fmt.Sprintf("%x", sum.Sum(nil)), err
}

// keep turns the work directory into a kept one, which only this user can enter. The new name comes last, because a
// kill removes the directory only under its old one.
func (c *creation) keep() (k keptCopy, err error) {
	old := c.work.Path
	path := filepath.Join(filepath.Dir(old), keptPrefix+strings.TrimPrefix(filepath.Base(old), scratch.DirPrefix))
	k = keptCopy{Archive: c.to.Archive(), DataDir: c.copy.Server.DataDir, Manifest: c.copy.Manifest, Details: c.details}
	k.Manifest.Began = c.to.Began
	if err := os.Chown(old, os.Geteuid(), -1); err != nil {
		return k, err
	}
	if err := os.Chmod(old, 0o700); err != nil {
		return k, err
	}
	if k.Files, err = fingerprint(k.DataDir); err != nil {
		return k, err
	}
	if err := scratch.SyncTree(k.DataDir); err != nil {
		return k, err
	}
	if inside, is := strings.CutPrefix(k.DataDir, old+"/"); is {
		k.DataDir = filepath.Join(path, inside)
	}
	text, err := json.Marshal(k)
	if err != nil {
		return k, err
	}
	f, err := os.OpenFile(filepath.Join(old, keptFile), os.O_WRONLY|os.O_CREATE|os.O_EXCL|os.O_SYNC, 0o600)
	if err != nil {
		return k, err
	}
	_, err = f.Write(text)
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(old, path)
	}
	if err == nil {
		c.work.Path = path
	}
	return k, err
}

// upload stores a kept copy. The copy stays after a failure, a time limit or a shutdown, if it leaves the Room.
func (c *creation) upload(ctx context.Context, k keptCopy) (backups.Manifest, error) {
	m, err := c.to.Put(ctx, k.DataDir, k.Manifest, k.Details, func(done, all uint64) {
		c.Progress("storing", "", done, all)
	})
	if err != nil {
		err = uploadError{err}
	}
	if err == nil || c.Room.Low(c.work.Path) || c.Unwanted != nil && c.Unwanted() {
		return m, err
	}
	if vanishes(c.work.Path) {
		c.Warn("systemd removes the finished copy with the service's PrivateTmp. To keep such a copy for another " +
			"upload, give the service a --work-dir: see docs/backup.md#if-a-backup-fails")
		return m, err
	}
	c.work.Leave()
	c.Warn(fmt.Sprintf("the copy is not encrypted, and stays in %s until the next backup. To upload it, run "+
		"`kingbus backup create --resume --work-dir %s` as the same user", k.DataDir,
		input.Shell(filepath.Dir(c.work.Path))))
	return m, err
}

// vanishes reports whether a directory is in the PrivateTmp of a systemd service, which ends with this process.
func vanishes(dir string) bool {
	mounts, _ := os.ReadFile("/proc/self/mountinfo")
	for line := range strings.Lines(string(mounts)) {
		f := strings.Fields(line)
		if len(f) > 4 && strings.Contains(f[3], "/systemd-private-") && strings.HasPrefix(dir, f[4]+"/") {
			return true
		}
	}
	return false
}

// readKept returns the description of a kept directory. Other users can write into its parent, so it must be
// this user's own.
func readKept(dir string) (k keptCopy, err error) {
	info, err := os.Lstat(dir)
	if err != nil {
		return k, err
	}
	if int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() || info.Mode().Perm()&0o022 != 0 {
		return k, fs.ErrPermission
	}
	text, err := os.ReadFile(filepath.Join(dir, keptFile))
	if err != nil {
		return k, err
	}
	return k, json.Unmarshal(text, &k)
}

// removeKept removes the copies that a new backup replaces, and those that are too old or incomplete.
func (c *creation) removeKept() {
	all, _ := tempdir.Abandoned(c.WorkDir, keptPrefix) // the copy reports a wrong directory
	for _, d := range all {
		k, err := readKept(d.Path)
		foreign := err == nil && k.Archive != c.to.Archive() && time.Since(k.Manifest.Began) < keptFor
		if foreign || errors.Is(err, fs.ErrPermission) {
			d.Leave()
			continue
		}
		if err := d.Remove(); err != nil {
			c.Warn("temporary files remain: " + err.Error())
			continue
		}
		c.Warn("removed " + d.Path + ", which a failed upload had left")
	}
}

// takeKept makes the newest kept directory for an archive the work directory.
func (c *creation) takeKept() (newest keptCopy, err error) {
	parent, err := filepath.Abs(c.WorkDir)
	if err != nil {
		return newest, err
	}
	all, err := tempdir.Abandoned(parent, keptPrefix)
	for _, d := range all {
		k, err := readKept(d.Path)
		if err == nil && k.Archive == c.to.Archive() && k.Manifest.Began.After(newest.Manifest.Began) {
			newest, c.work, d = k, d, c.work
		}
		d.Leave()
	}
	if err == nil && c.work == nil {
		err = fmt.Errorf("%s has no copy for this archive that waits for its upload. Give the --work-dir of the "+
			"failed run, as the same user, or make a new backup", parent)
	}
	return newest, err
}

// takeRecent is takeKept for a copy that is intact, and within ResumeWithin.
func (c *creation) takeRecent(ctx context.Context) (_ keptCopy, found bool) {
	if c.ResumeWithin <= 0 {
		return keptCopy{}, false
	}
	k, err := c.takeKept()
	if err == nil && time.Since(k.Manifest.Began) <= c.ResumeWithin {
		c.Progress("resuming with the copy in "+k.DataDir, "", 0, 0)
		if err = c.checkKept(ctx, k); err == nil {
			return k, true
		}
		c.Warn(fmt.Sprintf("a new copy is needed: %v", archived.Explain(err)))
	}
	c.work.Leave()
	return keptCopy{}, false
}

// Resume stores the copy of a Create whose upload has failed. Of the copy's settings, it uses only WorkDir.
func Resume(ctx context.Context, to *backups.Upload, cfg CreateConfig) (backups.Manifest, error) {
	c := newCreation(to, cfg)
	defer c.close()
	k, err := c.takeKept()
	if err != nil {
		return backups.Manifest{}, err
	}
	if err := c.checkKept(ctx, k); err != nil {
		c.work.Leave()
		return backups.Manifest{}, fmt.Errorf("the copy in %s: %w. A new backup removes it", k.DataDir,
			archived.Explain(err))
	}
	return c.upload(ctx, k)
}

// checkKept refuses a copy that has changed, or that no longer fits the binlog.
func (c *creation) checkKept(ctx context.Context, k keptCopy) error {
	files, err := fingerprint(k.DataDir)
	if err != nil {
		return err
	}
	if files != k.Files {
		return errors.New("its files have changed")
	}
	if scratch.Keyring(k.DataDir) != "" && !c.to.Encrypted() {
		return errPlainKeys
	}
	err = c.copy.AwaitArchive(ctx, func(a *archived.Archive) error {
		_, err := a.Fit(ctx, k.Manifest.GTIDs, k.Manifest.History)
		return err
	})
	return errors.Join(err, c.copy.CloseArchive())
}
