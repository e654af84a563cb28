package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/lookup"
	"kingbus/internal/base/machine"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/optionfile"
	"kingbus/internal/mysql/portable"
	"kingbus/internal/mysql/service"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/setup/prepare"
)

// facts are all that decide needs to know.
type facts struct {
	Config
	// now are the options with which the server would start before this run.
	now *service.Options
	// owner is the user of the server, or nil if that is the user of this process.
	owner *machine.Owner
	dir   string
	// files has those that concern us and exist, by their paths. fresh marks the ones that the running server has not
	// read, because they are newer.
	files map[string]machine.File
	fresh map[string]bool
	// started is zero if the server is down. copyTime is that of the newest file with the source's options.
	started, copyTime time.Time
	// state is nil if the server is down. noData means that its data directory is also missing or empty.
	state  *instance.State
	noData bool
	// socketUnit means that connections start the server. handsOver means that the unit of the handover is active.
	socketUnit, handsOver bool
	inCluster             clusterView
	// stopLogin is why the handover could not log in without a node, or nil.
	stopLogin     error
	sourceOptions sourceOptions
	// certificate is the one for a MariaDB that has none.
	certificate certificate
	serverID    uint32
	// ca is zero without a cluster. hostname is the one that the server will have.
	ca       ClusterCA
	hostname string
	site     siteCertificate
}

// clusterView is what the cluster knows of the local server.
type clusterView struct {
	prepare.View
	// listed is zero unless the server is managed. named means that only Config.Name has found it.
	listed                   fleet.Listed
	named, source, switching bool
}

func (s clusterView) managed() bool { return s.listed.Name != "" }

func look(ctx context.Context, cfg Config) (f facts, err error) {
	f = facts{Config: cfg, files: map[string]machine.File{}, fresh: map[string]bool{}, serverID: randomID()}
	server, err := service.Find(ctx, cfg.Unit)
	if err != nil {
		return f, err
	}
	f.Unit = server.Unit
	if f.now, err = server.Options(ctx, nil); err != nil {
		return f, err
	}
	if name := cmp.Or(server.User, f.now.Get("user")); name != "" && os.Geteuid() == 0 {
		if f.owner, err = machine.OwnerOf(name); err != nil {
			return f, err
		}
	}
	if f.hostname, err = os.Hostname(); err != nil {
		return f, err
	}
	for _, part := range []func(context.Context) error{
		f.findDir, f.lookAtServer, f.lookAtCluster, f.lookAtCA,
	} {
		if err := part(ctx); err != nil {
			return f, err
		}
	}
	enabled, _ := machine.Systemctl(ctx, "is-enabled", f.Unit+".socket") // it fails for most other states
	_, inactive := machine.Systemctl(ctx, "is-active", f.handoverUnit())
	f.socketUnit, f.handsOver = enabled == "enabled", inactive == nil
	if f.lacksCertificate() || f.now.Get("ssl_cert") == f.certPath() {
		f.certificate, err = completeCertificate(f.files[f.keyPath()].Text, f.files[f.certPath()].Text)
		if err != nil {
			return f, fmt.Errorf(
				"%s and %s: %w: move both away, and repeat the command",
				f.certPath(),
				f.keyPath(),
				err,
			)
		}
	}
	return f, nil
}

// usualDirs come last in the packages of Debian, Ubuntu and Red Hat.
var usualDirs = []string{"mariadb.conf.d", "mysql.conf.d", "my.cnf.d"}

// findDir prefers a directory that has our files already.
func (f *facts) findDir(context.Context) error {
	rank := func(dir string) int {
		if ours, _ := filepath.Glob(filepath.Join(dir, prefix+"*")); ours != nil {
			return 2
		} else if slices.Contains(usualDirs, filepath.Base(dir)) {
			return 1
		}
		return 0
	}
	wanted, _ := os.Stat(f.IncludeDir)
	for _, dir := range f.now.Dirs {
		info, _ := os.Stat(dir)
		matches := f.IncludeDir == "" || filepath.Clean(f.IncludeDir) == dir || os.SameFile(info, wanted)
		if matches && (f.dir == "" || rank(dir) >= rank(f.dir)) {
			f.dir = dir
		}
	}
	if f.dir != "" {
		return nil
	}
	file, dir := "/etc/my.cnf", "/etc/my.cnf.d"
	for _, path := range f.now.Files {
		if _, err := os.Stat(path); err == nil && filepath.Base(path) != ".my.cnf" {
			file, dir = path, path+".d"
		}
	}
	return fmt.Errorf("the option files of %s do not include a directory for the files of kingbus: create %s, add "+
		"`!includedir %[2]s` at the end of %s, and repeat the command", f.Unit, cmp.Or(f.IncludeDir, dir), file)
}

func (f *facts) lookAtServer(ctx context.Context) error {
	replica := portable.Replica{Mysqld: f.now.Binary, PluginDir: f.now.Get("plugin_dir"), Replaced: f.BeforeCopy}
	if f.now.Running {
		c, err := f.connect(ctx)
		if err != nil {
			return fmt.Errorf("%w. While %s is stopped, the command needs no login", err, f.Unit)
		}
		defer func() { _ = c.Quit() }() // it has only read
		state, err := instance.Need(ctx, mysqlctl.Over(c), instance.Settings|instance.Channels)
		if err != nil {
			return err
		}
		f.state, replica.Conn = &state, mysqlctl.Over(c)
		if !f.NoHandover {
			var other *wire.Client
			if other, f.stopLogin = f.now.ConnectAtStop(ctx, optionfile.Places{Root: f.Places.Root}); other != nil {
				_ = other.Quit() // it has only logged in
			}
		}
	} else {
		entries, err := os.ReadDir(f.now.Get("datadir"))
		f.noData = errors.Is(err, fs.ErrNotExist) ||
			err == nil && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != "lost+found" })
	}
	if err := f.lookAtFiles(); err != nil {
		return err
	}
	return f.lookAtCopy(ctx, replica)
}

func (f *facts) connect(ctx context.Context) (*wire.Client, error) {
	return f.now.Connect(ctx, f.Login, f.Places)
}

func (f *facts) lookAtFiles() error {
	// The server writes this file after it has read its options.
	if f.state != nil {
		pid := f.state.Variables["pid_file"]
		if !filepath.IsAbs(pid) {
			pid = filepath.Join(f.state.Variables["datadir"], pid)
		}
		info, err := os.Stat(pid)
		if err != nil {
			return fmt.Errorf("the time of the server's start is unknown: %w: restart the server", err)
		}
		f.started = info.ModTime()
	}
	paths := append(f.ourPaths(), f.keyPath(), f.certPath(), f.caPath(), f.packaged(), f.handoverPath(),
		f.argumentsPath())
	if f.Node != nil {
		paths = append(paths, f.Node.Settings)
	}
	return f.readFiles(paths...)
}

// ourPaths returns those of our files in the included directories. Some may be missing.
func (f *facts) ourPaths() []string {
	paths, _ := filepath.Glob(f.in(prefix + "*")) // the directory has no special characters, or no files of ours
	first, included, _ := f.copyPaths()
	return append(paths, first, included, f.tuningPath())
}

func (f *facts) readFiles(paths ...string) error {
	for _, path := range paths {
		info, err := os.Stat(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if f.files[path], err = machine.ReadFile(path); err != nil {
			return err
		}
		f.fresh[path] = info.ModTime().After(f.started)
		if isCopy(path) && info.ModTime().After(f.copyTime) {
			f.copyTime = info.ModTime()
		}
	}
	return nil
}

func (f *facts) port() string {
	if f.state != nil {
		return f.state.Variables["port"]
	}
	return f.now.Get("port")
}

// lookAtCluster finds the server as the handover does: by an address of this machine.
func (f *facts) lookAtCluster(ctx context.Context) (err error) {
	if f.Cluster == nil {
		return nil
	}
	s := clusterView{}
	var servers []fleet.Listed
	if s.View, err = f.Cluster.View(ctx); err == nil {
		servers, err = f.Cluster.Servers(ctx)
	}
	if err == nil {
		s.switching, err = f.Cluster.Switching(ctx)
	}
	if err != nil {
		return fmt.Errorf("ask the cluster about this server: %w", err)
	}
	isLocal := func(address string) bool {
		host, at, err := net.SplitHostPort(address)
		return err == nil && at == f.port() && lookup.IsOwn(ctx, host)
	}
	local := 0
	for _, l := range servers {
		if lookup.IsOwn(ctx, l.Host) {
			local++
		}
		if l.Name == f.Name || f.Name == "" && isLocal(l.Address()) {
			s.listed, s.named = l, !isLocal(l.Address())
		}
	}
	s.named = s.managed() && (s.named || local > 1)
	s.source = s.listed.Source || isLocal(s.Source)
	switch {
	case f.Name != "" && !s.managed():
		return fmt.Errorf("kingbus manages no server %.80q: see `kingbus server list`, or leave out --name", f.Name)
	case f.Name != "" && f.state != nil && s.listed.State != nil && s.listed.State.UUID != f.state.UUID:
		return fmt.Errorf("%s is a different server from that of the unit %s: correct --name", f.Name, f.Unit)
	}
	f.inCluster = s
	return nil
}

const handoverFile = "kingbus-handover.conf"

func (f *facts) in(name string) string { return filepath.Join(f.dir, name) }
func (f *facts) handoverUnit() string  { return "kingbus-handover@" + f.Unit }
func (f *facts) packaged() string      { return f.Root + "/usr/share/kingbus/mysql/" + handoverFile }
func (f *facts) handoverPath() string  { return f.Root + machine.DropIn(f.Unit, handoverFile) }
func (f *facts) argumentsPath() string {
	return f.Root + machine.DropIn(f.handoverUnit(), "arguments.conf")
}
func (f *facts) certPath() string { return filepath.Join(f.certDir(), "kingbus-cert.pem") }
func (f *facts) keyPath() string  { return filepath.Join(f.certDir(), "kingbus-key.pem") }

// certDir returns a directory that AppArmor and SELinux let the server read.
func (f *facts) certDir() string {
	if strings.HasPrefix(f.dir, "/etc/mysql/") {
		return "/etc/mysql"
	}
	return f.dir
}

func (f *facts) has(path string) bool {
	_, exists := f.files[path]
	return exists
}

// lacksCertificate is false for MySQL, which keeps a certificate in its data directory.
func (f *facts) lacksCertificate() bool {
	return f.now.MariaDB && f.now.Get("ssl_cert") == "" && f.now.Get("ssl_key") == ""
}
