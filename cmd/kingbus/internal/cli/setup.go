package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/enroll"
	"kingbus/internal/base/input"
	"kingbus/internal/node/encryption"
	"kingbus/internal/settings/config"
)

// Setup is what init, join and `recover --init` share: the flags that describe this machine, and the steps that
// make it a node.
type Setup struct {
	Process Process
	Cmd     *cobra.Command
	host    string
	names   []string
	noStart bool

	// These are set by Inspect.
	Machine  enroll.Machine
	Progress enroll.Progress
	DataDir  string

	Warnings []string
}

// localSettings are the flags of a Setup that become settings of this node only.
var localSettings = []string{
	"node-name", "data-dir", "mysql-listen", "admin-listen", "peer-listen", "primary-listen",
	"data-key-file", "data-key-command",
}

const defaultPeerListen = "0.0.0.0:8407"

// NewSetup adds the flags that describe this machine to a command, except those that it has already.
func NewSetup(cmd *cobra.Command, p Process) *Setup {
	s, own := &Setup{Process: p, Cmd: cmd}, &cobra.Command{}
	f := own.Flags()
	f.SortFlags, cmd.Flags().SortFlags = false, false
	f.StringVar(&s.host, "host", "", "`NAME` or address at which nodes and clients reach this machine "+
		"(default: its host name)")
	f.StringSliceVar(&s.names, "tls-name", nil, "another `NAME` or address for the certificate, such as that of a "+
		"load balancer")
	f.String("node-name", "", "`NAME` of this node in the cluster (default: the host name up to the first dot)")
	f.String("data-dir", "", "empty `DIR` for the binlog (default: /var/lib/kingbus)")
	DataKeyFlags(own)
	f.String("mysql-listen", "0.0.0.0:3307", "`ADDR` for replicas and CDC clients")
	f.String("admin-listen", fmt.Sprint("0.0.0.0:", DefaultAdminPort), "`ADDR` of the HTTP API")
	f.String("peer-listen", defaultPeerListen, "`ADDR` for the other nodes")
	f.String("primary-listen", "", "`ADDR` at which kingbus forwards applications to the source")
	f.String("config", "", "`FILE` for the settings; the keys are stored beside it (default: "+Packaged+")")
	f.BoolVar(&s.noStart, "no-start", false, "write the files, but do not start the service")
	cmd.Flags().AddFlagSet(f)
	return s
}

// FlagTexts returns the values of flags that are not empty.
func (s *Setup) FlagTexts(names ...string) map[string]string {
	texts := map[string]string{}
	for _, name := range names {
		if value := s.Cmd.Flags().Lookup(name).Value.String(); value != "" {
			texts[name] = value
		}
	}
	return texts
}

// Inspect finds the files of the node, and refuses a machine that is a node already.
func (s *Setup) Inspect() error {
	if runtime.GOOS != "linux" {
		return UsageError("a node runs on Linux only")
	}
	for flag, path := range s.FlagTexts("config", "data-dir") {
		if input.Unexpanded(path) {
			return UsageError("--%s: kingbus expands neither ~ nor variables: write the full path", flag)
		}
	}
	file, err := s.settingsFile()
	if err != nil {
		return WithCode(ExitUsage, err)
	}
	s.Machine = enroll.Machine{Settings: file, Service: serviceAccount(file)}
	if s.DataDir = s.FlagTexts("data-dir")["data-dir"]; s.DataDir == "" {
		if filepath.Dir(file) != filepath.Dir(Packaged) {
			return UsageError("settings outside of %s need --data-dir", filepath.Dir(Packaged))
		}
		s.DataDir = strings.TrimSuffix("/var/lib/kingbus-"+s.Machine.Instance(), "-")
	}
	if s.DataDir, err = filepath.Abs(s.DataDir); err != nil {
		return err
	}
	s.Progress, err = s.Machine.Inspect(s.Cmd.Name(), s.DataDir)
	if errors.Is(err, enroll.ErrInstalled) {
		return fmt.Errorf("%w; nothing was changed. For a second node on this machine, give --instance NAME. "+
			"To begin again, stop the node, and move %s, %s and its data directory away", err, file, s.Machine.Keys())
	}
	if s.Progress.Installed {
		fmt.Fprintf(s.Process.Stderr, "continuing with the settings in %s; to change one, edit that file\n", file)
	}
	return err
}

func (s *Setup) settingsFile() (string, error) {
	name, file := InstanceOf(s.Cmd), s.FlagTexts("config")["config"]
	switch {
	case name != "" && file != "":
		return "", fmt.Errorf("--%s and --config cannot be used together: both name settings", InstanceFlag)
	case name != "" && !InstanceRE().MatchString(name):
		return "", fmt.Errorf("--%s: a name has 1 to 64 letters, digits, dots, underscores and dashes",
			InstanceFlag)
	case name != "":
		return filepath.Abs(filepath.Join(filepath.Dir(s.Process.Settings), name+InstanceExt))
	}
	return filepath.Abs(cmp.Or(file, s.Process.Getenv("KINGBUS_CONFIG"), s.Process.Settings))
}

// Local returns the settings of this machine. It checks that the node could start with them.
func (s *Setup) Local() (enroll.Local, error) {
	hostname, err := os.Hostname()
	if err != nil {
		return enroll.Local{}, err
	}
	host := strings.Trim(cmp.Or(s.host, hostname), "[]")
	hosts := slices.Concat([]string{host}, s.names)
	for _, name := range hosts {
		if net.ParseIP(name) == nil && !HostRE().MatchString(name) {
			return enroll.Local{}, UsageError("--host and --tls-name need a host name or an IP address, " +
				"without a port")
		}
	}
	if net.ParseIP(host).IsUnspecified() {
		return enroll.Local{}, UsageError("--host %s is not the address of one machine: give its name or address",
			host)
	}
	if err := s.CheckVisible("--data-dir", s.DataDir); err != nil {
		return enroll.Local{}, err
	}
	settings := s.FlagTexts(localSettings...)
	settings["data-dir"] = s.DataDir
	if !s.Cmd.Flags().Changed("peer-listen") { // the flag of recover has no default
		settings["peer-listen"] = defaultPeerListen
	}
	settings["peer-advertise"] = net.JoinHostPort(host, "1") // the port is known after the flags are checked
	cfg, err := config.Load(config.Input{Flags: settings})
	if err != nil {
		return enroll.Local{}, WithCode(ExitUsage, err)
	}
	if err := s.checkDataKey(cfg.DataKey, settings); err != nil {
		return enroll.Local{}, err
	}
	_, port, _ := net.SplitHostPort(cfg.Peers.Listen) // Load has checked it
	settings["peer-advertise"] = net.JoinHostPort(host, port)
	settings["node-name"] = cmp.Or(cfg.Peers.Name, config.HostNodeName(hostname))
	if err := portsFree(s.Cmd.Context(), settings); err != nil {
		return enroll.Local{}, WithCode(ExitUsage, err)
	}
	return enroll.Local{Settings: settings, Hosts: append(hosts, OwnNames(hostname)...)}, nil
}

// portsFree returns an error if the node could not listen at one of its addresses.
func portsFree(ctx context.Context, settings map[string]string) error {
	for _, key := range localSettings {
		address := settings[key]
		if !strings.HasSuffix(key, "-listen") || address == "" && key == "primary-listen" {
			continue
		}
		if _, port, err := input.Address(address); err != nil || port == 0 {
			return fmt.Errorf("--%s needs HOST:PORT, with a port that is not 0", key)
		}
		l, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
		if err != nil {
			return fmt.Errorf("--%s: %w; choose another address", key, err)
		}
		defer func() { _ = l.Close() }() // it stays open, so that two flags with one port conflict
	}
	return nil
}

// Warn prints warnings, and keeps them for the result.
func (s *Setup) Warn(warnings ...string) {
	for _, w := range warnings {
		fmt.Fprintf(s.Process.Warnings(), "warning: %s\n", w)
	}
	s.Warnings = append(s.Warnings, warnings...)
}

// startTime is how long a new node may take until it answers.
const startTime = time.Minute

// startEvery is the time between two queries of whether the node has started.
const startEvery = 250 * time.Millisecond

// Start starts the installed node, and waits until ready accepts its view of the cluster. The client is
// nil if the operator has to start the node first.
func (s *Setup) Start(ctx context.Context, ready func(api.Cluster) bool) (*config.Config, *Client, error) {
	cfg, err := config.Load(config.Input{File: s.Machine.Settings})
	if err != nil {
		return nil, nil, err
	}
	started, err := startService(ctx, s.Machine, cfg, s.noStart)
	if err != nil || !started && !s.Progress.Installed {
		return cfg, nil, err
	}
	c, err := ClientOf(cfg)
	if err != nil {
		return nil, nil, err
	}
	shown := NewProgress(s.Process.Stderr, "")
	defer shown.End()
	for end := time.Now().Add(startTime); ; {
		group, err := api.OpGetCluster.Call(ctx, c.Client)
		if err == nil && ready(group) {
			return cfg, c, nil
		}
		if time.Now().After(end) {
			return nil, nil, fmt.Errorf(
				"the node has not started within %s: %w. Start it with `%s`, and look at its log",
				startTime,
				cmp.Or(err, errors.New("it has no leader")),
				StartCommand(s.Machine),
			)
		}
		shown.Show("waiting for the node to start", 0, 0)
		select {
		case <-ctx.Done():
			return nil, nil, ctx.Err()
		case <-time.After(startEvery):
		}
	}
}

// Command returns a command line that uses the new node.
func (s *Setup) Command(words string) string {
	switch {
	case s.Machine.Settings == s.Process.Settings:
		return "kingbus " + words
	case InstanceOf(s.Cmd) != "":
		return "kingbus " + words + " --instance " + InstanceOf(s.Cmd)
	}
	return "kingbus " + words + " --config " + input.Shell(s.Machine.Settings)
}

// Explain adds the next step to an error of the command, and gives it an exit code.
func (s *Setup) Explain(err error) error {
	if errors.Is(err, fs.ErrPermission) && os.Geteuid() != 0 {
		err = fmt.Errorf("%w; run this as root, or choose other places with --config and --data-dir", err)
	}
	return WithCode(ExitFailed, err)
}

// Encrypts reports whether the new node gets a data key.
func (s *Setup) Encrypts() bool { return len(s.FlagTexts("data-key-file", "data-key-command")) > 0 }

// checkDataKey reads the key of a new node, and makes its path in settings absolute.
func (s *Setup) checkDataKey(from config.DataKey, settings map[string]string) error {
	_, warning, err := encryption.ReadKey(s.Cmd.Context(), from)
	if warning != "" {
		s.Warn(warning)
	}
	if err != nil || !from.Given() {
		return WithCode(ExitUsage, err)
	}
	if from.Command != "" {
		program := strings.Fields(from.Command)[0]
		if strings.Contains(program, "/") && !filepath.IsAbs(program) {
			return UsageError("--data-key-command: the node runs in another directory, so write the full path")
		}
		return s.CheckVisible("--data-key-command", program)
	}
	if settings["data-key-file"], err = filepath.Abs(from.File); err != nil {
		return err
	}
	return s.CheckVisible("--data-key-file", settings["data-key-file"])
}

// HostRE matches the names that a certificate can have.
var HostRE = input.Pattern(`^(\*\.)?[A-Za-z0-9_][A-Za-z0-9_.-]{0,250}$`)

// OwnNames returns the names and addresses of this machine.
func OwnNames(hostname string) []string {
	var names []string
	if HostRE().MatchString(hostname) {
		names = append(names, hostname)
	}
	addresses, _ := net.InterfaceAddrs() // after an error, the certificate has only names
	for _, a := range addresses {
		if network, ok := a.(*net.IPNet); ok && network.IP.IsGlobalUnicast() {
			names = append(names, network.IP.String())
		}
	}
	return append(names, "localhost", "127.0.0.1", "::1")
}

// JoinLine returns the command that joins the cluster of the node with the API at address.
func JoinLine(address string) string {
	if host, port, err := net.SplitHostPort(address); err == nil && port == strconv.Itoa(DefaultAdminPort) {
		address = host
	}
	return "kingbus join " + input.Shell(address)
}
