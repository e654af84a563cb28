// Package install sets the machine of a MySQL or MariaDB server up: option files, a certificate, the cluster's CA,
// the handover, and the memory limit of the local node. It does what needs root there, and package prepare does the
// rest with SQL.
//
// Run collects facts, decides without I/O, and looks for all obstacles before its first change. It keeps no state
// besides its files, so it can be repeated. It never changes an option file that exists, because people may have
// edited it. The only exceptions are in copy.go and tuning.go, for the lines that must not override the operator's.
//
// MariaDB persists no variables, so its files must make it start read-only, and wait for semi-sync. That would block
// a server that kingbus does not manage. So these settings wait in a file that the server ignores, until a later run.
package install

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/base/setupnote"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/optionfile"
	"kingbus/internal/mysql/service"
	"kingbus/internal/settings/follow"
	"kingbus/internal/setup/prepare"
)

// The files in the include directory. The playbook of earlier releases has written all but addedFile.
const (
	prefix      = "zz-kingbus"
	mainFile    = prefix + ".cnf"
	addedFile   = prefix + "-added%s.cnf"
	startFile   = prefix + "-start.cnf"
	pendingFile = prefix + "-start.pending"
)

// Config says what Run may do.
type Config struct {
	// Unit, IncludeDir and Name are "" if Run has to find them. Name is that of the managed server.
	Unit, IncludeDir, Name string
	// Login and Places are the arguments of service.Options.Connect.
	Login  service.Login
	Places optionfile.Places
	// Options is the output of `kingbus server options --all`, or "".
	Options string
	// BindAddress is for a server that listens only on loopback.
	BindAddress string
	// BeforeCopy means that a restore will replace the data of the server.
	BeforeCopy bool
	// Followed is the operator's word that kingbus manages and follows the server. It counts only without Cluster.
	Followed                           bool
	NoHandover                         bool
	RestartServer, RestartNode, DryRun bool
	// Cluster is nil if this machine cannot ask one. Node is nil if it runs none.
	Cluster Cluster
	Node    *Node
	// Root is the prefix of /etc/systemd and /usr/share. It is "" except in tests.
	Root string
	// Say reports each change before it begins.
	Say func(text string)
}

// Cluster is the API of a node.
type Cluster interface {
	View(ctx context.Context) (prepare.View, error)
	Servers(ctx context.Context) ([]fleet.Listed, error)
	Switching(ctx context.Context) (bool, error)
	// AnnounceKey lets the cluster accept the next key of a managed server, or with "" that of the source.
	AnnounceKey(ctx context.Context, name, fingerprint string) error
	// CA returns the zero value if the cluster has no CA of its own.
	CA(ctx context.Context) (ClusterCA, error)
	PutCAFile(ctx context.Context, f roster.CAFile) error
	Pins(ctx context.Context) (Pins, error)
	PutAuthority(ctx context.Context, a follow.Authority) error
}

// Node is the kingbus node on this machine.
type Node struct {
	// Instance is its name among several, or "". Settings is the path of its YAML file.
	Instance, Settings string
	// Limit is the memory-limit in its settings, and Running that with which it runs. Wanted is the one to add if it
	// has none, and WantedText the same as the operator wrote it. 0 is none.
	Limit, Running, Wanted uint64
	WantedText             string
	// CanStop returns an error unless the other nodes keep a majority. Ready returns one until the node is back.
	CanStop, Ready func(context.Context) error
}

func (n *Node) unit() string {
	if n.Instance == "" {
		return "kingbus"
	}
	return "kingbus@" + n.Instance
}

// Restart says whether a process runs with its new settings.
type Restart string

// The values of Restart.
const (
	RestartNone   Restart = "none"
	RestartNeeded Restart = "needed"
	RestartDone   Restart = "done"
)

// Result is what Run has done, or would do.
type Result struct {
	Unit       string `json:"unit"`
	MariaDB    bool   `json:"mariadb"`
	IncludeDir string `json:"include_dir"`
	DryRun     bool   `json:"dry_run"`
	Changed    bool   `json:"changed"`
	// Files are the new and the changed files, and Actions the other changes.
	Files         []File   `json:"files"`
	Actions       []string `json:"actions"`
	ServerRestart Restart  `json:"server_restart"`
	NodeRestart   Restart  `json:"node_restart"`
	// Pending means that a MariaDB still lacks the settings with which it waits for kingbus.
	Pending  bool     `json:"pending"`
	Warnings []string `json:"warnings"`
	Next     string   `json:"next"`
}

// File is a file without its secrets.
type File struct {
	Path string `json:"path"`
	Mode string `json:"mode"`
	Text string `json:"text"`
}

// LeavesWork reports whether the machine needs another run.
func (r Result) LeavesWork() bool {
	return r.Pending || r.ServerRestart == RestartNeeded || r.NodeRestart == RestartNeeded || r.DryRun && r.Changed
}

// Run adds what the machine lacks.
func Run(ctx context.Context, cfg Config) (Result, error) {
	f, err := look(ctx, cfg)
	if err != nil {
		return Result{}, fmt.Errorf("nothing was changed: %w", err)
	}
	p := decide(f)
	if err := p.check(ctx); err != nil {
		return Result{}, fmt.Errorf("nothing was changed: %w", err)
	}
	if p.canMakeRoom(ctx) {
		if !cfg.DryRun {
			return p.runInRoom(ctx)
		}
		p.out.Changed, p.out.Actions = true, append([]string{p.roomAction()}, p.out.Actions...)
	}
	if !cfg.DryRun {
		err = p.apply(ctx)
	}
	p.out.Next = p.next()
	return p.out, err
}

// Adds reports whether Run would give a MariaDB all of some lines, which prepare asks for.
func Adds(lines []string) bool {
	ours := slices.Concat(durable, health.MariaConfiguration(), health.MariaStartOptions(),
		[]string{connectErrors, fullMetadata})
	other := func(line string) bool {
		name, _, _ := strings.Cut(line, " = ")
		return !slices.Contains(ours, line) && !slices.Contains([]string{"log_bin", "ssl_cert", "ssl_key"}, name)
	}
	return slices.Contains(lines, "rpl_semi_sync_master_wait_no_slave = ON") && !slices.ContainsFunc(lines, other)
}

// Leftovers says what an operator may remove from the machines after `kingbus server leave`.
const Leftovers = "On each database machine, you can now remove these parts of `kingbus server install`:\n" +
	"  - /etc/systemd/system/UNIT.service.d/" + handoverFile + "; then run `systemctl daemon-reload`\n" +
	"  - the lines " + relayLog + " and max_connect_errors in " + tuningFile + "\n" +
	"  - " + mysqlctl.ClusterCAFile + ", unless SHOW REPLICA STATUS still names it\n" +
	"  - " + setupnote.Dir + "/server-UNIT.json\n" +
	"  - with MariaDB, the lines rpl_semi_sync_master_*, skip_slave_start and init_slave in " + startFile + ",\n" +
	"    and on the source also read_only\n" +
	"Keep the other lines and the certificate, because replication and applications rely on them."
