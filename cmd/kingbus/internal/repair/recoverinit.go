package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/admin/enroll"
	"kingbus/internal/node/encryption"
	"kingbus/internal/raftlog/vfs"
	"kingbus/internal/recovery/disaster"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/variable"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
)

// newMachine makes this machine the first node of a recovered cluster, with the steps of `kingbus init`.
type newMachine struct {
	*cli.Setup
	wanted bool
	flags  []string // those that only --init has

	// cfg has the settings of the node, also before they are written.
	cfg    *config.Config
	local  enroll.Local
	bundle enroll.Bundle
	gid    int // of the archive's directory, or 0
	// recovered means that an earlier run has filled the data directory.
	recovered bool
}

// NewMachine is the part of RecoveredArchive for --init. It has no secret.
type NewMachine struct {
	Settings string `json:"settings"`
	CA       string `json:"ca"`
	// Known is false if the archive lacks the settings of the lost nodes. Restored has those that the new node gets,
	// and Lost the keys of those that the archive cannot give back.
	Known    bool              `json:"known"`
	Restored map[string]string `json:"restored"`
	Lost     []string          `json:"lost,omitempty"`
	Warnings []string          `json:"warnings,omitempty"`
	Started  bool              `json:"started"`
	// Changes says which certificates, tokens and passwords are new, and who needs them.
	Changes []string `json:"changes"`
	Next    []Step   `json:"next,omitempty"`
}

// initFlags adds --init, and the flags of `kingbus init` that describe this machine.
func initFlags(cmd *cobra.Command, p cli.Process) *newMachine {
	m, before := &newMachine{}, map[string]bool{}
	cmd.Flags().BoolVar(&m.wanted, "init", false, "with --from-archive, on a new machine: also create the settings, "+
		"the certificates and the systemd drop-in, and start the node")
	cmd.Flags().VisitAll(func(f *pflag.Flag) { before[f.Name] = true })
	m.Setup = cli.NewSetup(cmd, p)
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !before[f.Name] {
			m.flags, f.Usage = append(m.flags, f.Name), "with --init: "+f.Usage
		}
	})
	return m
}

// checkFlags refuses flags that would have no effect.
func (m *newMachine) checkFlags(fromArchive bool) error {
	changed := m.Cmd.Flags().Changed
	switch i := slices.IndexFunc(m.flags, changed); {
	case !m.wanted && i >= 0:
		return cli.UsageError("--%s needs --init", m.flags[i])
	case m.wanted && !fromArchive:
		return cli.UsageError("--init needs --from-archive")
	case m.wanted && changed("peer-advertise"):
		return cli.UsageError("with --init, give --host instead of --peer-advertise")
	}
	return nil
}

// withInit is fromArchive on a machine without settings.
func (r *recoverer) withInit(ctx context.Context, m *newMachine, url string) (err error) {
	if err := m.Inspect(); errors.Is(err, enroll.ErrInstalled) {
		return fmt.Errorf("%w. To recover with the settings that it has, give --config instead of --init", err)
	} else if err != nil {
		return err
	}
	if m.Progress.Installed {
		m.cfg, err = config.Load(config.Input{File: m.Machine.Settings})
	} else if m.local, err = m.Local(); err == nil {
		m.cfg, err = config.Load(config.Input{Flags: m.local.Settings})
		m.local.Join = true // if the recovery fails, the node must not begin an empty cluster
	}
	if err != nil {
		return err
	}
	from := config.Archive{URL: url, IdentityFile: m.FlagTexts("archive-identity-file")["archive-identity-file"]}
	if m.Progress.Installed && m.cfg.Archive.URL != url {
		return cli.UsageError("an unfinished recovery has written %s for another archive. Give that one, or move "+
			"that file and %s away", m.Machine.Settings, m.Machine.Keys())
	}
	r.machine, r.dir = m, m.cfg.DataDir
	_, err = os.Stat(filepath.Join(r.dir, "node"))
	m.recovered = err == nil
	if m.Machine.Service == nil {
		if err := checkOwner(r.dir); err != nil {
			return err
		}
	}
	if r.key, _, err = encryption.ReadKey(ctx, m.cfg.DataKey); err != nil {
		return cli.WithCode(cli.ExitUsage, err)
	}
	if err := m.reach(ctx, url); err != nil {
		return err
	}
	return r.fromArchive(ctx, from)
}

// reach checks that this process and the node can get at the archive.
func (m *newMachine) reach(ctx context.Context, url string) error {
	dir := store.Dir(url)
	if err := cmp.Or(cli.CheckArchiveAddress(ctx, url), m.CheckVisible("--from-archive", dir)); err != nil {
		return cli.WithCode(cli.ExitUsage, err)
	}
	if m.gid = enroll.SharedGID(dir); m.gid == 0 || m.Machine.Service == nil {
		return nil
	}
	// On an NFS share with root_squash, root has only the rights of its groups.
	groups, _ := os.Getgroups()
	_ = syscall.Setgroups(append(groups, m.gid)) // the archive reports missing permissions
	return m.Machine.CheckGroup(m.gid)
}

// plan chooses the settings of the node. It changes nothing.
func (m *newMachine) plan(from config.Archive, found disaster.Archived) (*NewMachine, error) {
	if errors.Is(found.NoSettings, archive.ErrNoIdentity) {
		return nil, found.NoSettings
	}
	old := enroll.Recover(found.Nodes)
	if old.Encrypted && !m.cfg.DataKey.Given() {
		return nil, cli.UsageError("the lost nodes encrypted their data, so give --data-key-file or " +
			"--data-key-command. The key may be new: see docs/security.md#encryption-at-rest")
	}
	delete(old.Settings, "archive") // the operator may recover from a copy
	report := &NewMachine{
		Settings: m.Machine.Settings, CA: filepath.Join(m.Machine.Keys(), "ca.pem"), Known: found.Nodes != nil,
		Restored: old.Settings, Lost: old.Lost,
	}
	m.Process.DoubtIf(!report.Known || len(old.Lost) > 0, "settings of the lost nodes are missing")
	if m.Progress.Installed {
		return report, nil
	}
	free, err := vfs.FreeSpace(m.DataDir)
	if err != nil {
		return nil, err
	}
	settings := map[string]string{"archive": from.URL}
	if !report.Known { // as init chooses them
		settings["retain-size"], settings["leader-placement"] = enroll.RetainSize(free), variable.PlacementNearSource
	}
	// init chooses pinned, and encrypts its archive.
	if !report.Known && from.IdentityFile != "" || slices.Contains(old.Lost, "source-tls") {
		settings["source-tls"] = "pinned"
	}
	maps.Copy(settings, old.Settings)
	if m.bundle, err = enroll.NewBundle(settings, settings["reads-user"] != "", time.Now()); err != nil {
		return nil, err
	}
	if m.Encrypts() { // `server prepare` stores a password in the cluster
		delete(m.bundle.Files, "reads-password-file")
	}
	key, _, err := from.ReadIdentities()
	m.bundle.Files["archive-identity-file"] = []byte(key + "\n")
	if key == "" { // the archive is not encrypted
		delete(m.bundle.Files, "archive-identity-file")
	}
	m.bundle.Environment = enroll.BucketLogin(from.URL, os.Getenv)
	maps.Copy(settings, m.local.Settings)
	if err == nil {
		m.cfg, err = config.Load(config.Input{Flags: settings})
	}
	if err != nil {
		return nil, err
	}
	m.bundle.RetainSize = m.cfg.Variables.Retention.Bytes
	m.Warn(m.bundle.Warnings(free)...)
	return report, nil
}

// install writes the files of the node. The recovery calls it when it has read the whole binlog, and is sure that
// the former cluster has stopped. So a refusal leaves no settings behind.
func (m *newMachine) install(ctx context.Context) error {
	if m.Progress.Installed {
		return nil
	}
	if err := m.Machine.JoinGroup(ctx, m.gid); err != nil {
		return err
	}
	m.Warn(m.Machine.ArchiveWarnings(m.cfg.Archive.URL)...)
	undo, err := m.Machine.Begin(m.Progress)
	if err != nil {
		return err
	}
	if err := m.Machine.Install(m.bundle, m.local, time.Now()); err != nil {
		return errors.Join(err, undo())
	}
	return nil
}

// start starts the recovered node, if it has a unit.
func (m *newMachine) start(ctx context.Context, report *NewMachine) error {
	if err := m.Machine.GiveAll(m.cfg.DataDir); err != nil {
		return err
	}
	m.Progress.Installed = false // nothing remains that needs a running node, so wait only for one that is started here
	cfg, c, err := m.Start(ctx, func(group api.Cluster) bool { return group.LeaderID != 0 })
	if err != nil {
		return err
	}
	m.cfg, report.Started, report.Warnings = cfg, c != nil, m.Warnings
	return m.Machine.Finish()
}

// rows adds the machine to the plan.
func (n *NewMachine) rows(row func(name, format string, args ...any)) {
	row("this machine", "gets %s, with a new CA and new secrets, and keeps the archive's key", n.Settings)
	var settings []string
	for _, key := range slices.Sorted(maps.Keys(n.Restored)) {
		settings = append(settings, key+"="+n.Restored[key])
	}
	if n.Known {
		row("as before", "%s", cli.Printable(cmp.Or(strings.Join(settings, " "), "the defaults")))
	} else {
		row("NOT KNOWN", "what the lost nodes had in kingbus.yaml, such as failover, archive-retain-age and "+
			"primary-listen: an archive has that only from data format 11 on, and if it is encrypted. The values of "+
			"`kingbus config set` come back")
	}
	if len(n.Lost) > 0 {
		row("NOT RESTORED", "%s: the archive has no files, programs or secrets of the nodes",
			cli.Printable(strings.Join(n.Lost, ", ")))
	}
	row("never archived", "each machine's own name, addresses, data directory and memory limit")
}
