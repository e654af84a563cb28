package cli

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"kingbus/internal/admin/enroll"
	"kingbus/internal/base/input"
	"kingbus/internal/base/machine"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive/store"
)

// serviceAccount returns the account of the package's service, if that service reads the settings and this
// process may set it up. Otherwise it returns nil.
func serviceAccount(settings string) *machine.Owner {
	if os.Geteuid() != 0 || filepath.Dir(settings) != filepath.Dir(Packaged) ||
		filepath.Ext(settings) != InstanceExt {
		return nil
	}
	account, err := machine.OwnerOf("kingbus")
	if err != nil { // the package is not installed
		return nil
	}
	return account
}

// unitOf returns the systemd unit of a node, or "" if it has none.
func unitOf(m enroll.Machine) string {
	if _, err := os.Stat("/run/systemd/system"); err != nil || m.Service == nil {
		return ""
	}
	return strings.TrimSuffix("kingbus@"+m.Instance(), "@")
}

// CheckVisible refuses a directory that the unit of the node would not see, if it has a unit.
func (s *Setup) CheckVisible(flag, dir string) error {
	if unitOf(s.Machine) == "" {
		return nil
	}
	return WithCode(ExitUsage, machine.CheckVisible(flag, dir))
}

// StartCommand returns the command with which an operator starts a node.
func StartCommand(m enroll.Machine) string {
	serve := "kingbus serve --config " + input.Shell(m.Settings)
	switch unit := unitOf(m); {
	case unit != "":
		return "systemctl enable --now " + unit
	case m.Service != nil:
		return "runuser -u kingbus -- " + serve
	}
	return serve
}

// startService sets the unit of a node up, if it has one. Unless noStart is set, it also enables and starts
// the unit.
func startService(ctx context.Context, m enroll.Machine, cfg *config.Config, noStart bool) (started bool, err error) {
	unit := unitOf(m)
	if unit == "" {
		return false, nil
	}
	dropIn := machine.File{
		Path: machine.DropIn(unit, "directories.conf"), Text: string(writableDirectories(cfg)), Mode: 0o644,
	}
	if err := dropIn.Write(); err != nil {
		return false, err
	}
	if _, err := machine.Systemctl(ctx, "daemon-reload"); err != nil || noStart {
		return false, err
	}
	_, err = machine.Systemctl(ctx, "enable", "--now", unit)
	return true, err
}

// systemDirectory matches the paths that ProtectSystem=full makes read-only.
var systemDirectory = regexp.MustCompile(`^/(usr|etc|boot|efi)/`)

// writableDirectories returns the drop-in that lets the unit write where the node has to. The minus lets the
// node start while a directory is missing.
//
// The archive is usually a network mount. Before each start, systemd looks at each of the ReadWritePaths, and with
// ProtectSystem=strict at all mounts. A mount that fails or hangs would keep the node from starting. So the drop-in
// protects only the system's directories, and does not name the archive. postinstall.sh corrects older drop-ins.
func writableDirectories(cfg *config.Config) []byte {
	text := []byte("# Written by kingbus init or kingbus join.\n[Service]\n")
	dirs, archive := []string{cfg.DataDir, filepath.Dir(cfg.TLS.Cert)}, store.Dir(cfg.Archive.URL)
	if archive != "" && systemDirectory.MatchString(machine.Resolve(archive)) {
		dirs = append(dirs, archive)
	}
	for _, dir := range dirs {
		if filepath.IsAbs(dir) {
			text = fmt.Appendf(text, "ReadWritePaths=%q\n", "-"+strings.ReplaceAll(dir, "%", "%%"))
		}
	}
	if archive != "" {
		text = append(text,
			"# With ReadWritePaths for the archive, a failed mount would keep the node from starting.\n"+
				"ProtectSystem=full\n"...)
		// The store gives its files to the group of the archive, and keeps the setgid bit of its
		// directories. The unit forbids that bit, and older units also forbid chown.
		text = append(text, "# For a directory that the nodes share through a group.\n"+
			"RestrictSUIDSGID=no\nSystemCallFilter=@chown\n"...)
	}
	return text
}
