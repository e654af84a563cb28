package node

import (
	"context"
	"crypto/tls"
	"net"
	"path/filepath"
	"runtime"
	"time"

	"kingbus/internal/admin"
	"kingbus/internal/admin/console"
	"kingbus/internal/admin/enroll"
	"kingbus/internal/admin/webhook"
	"kingbus/internal/base/keys"
	"kingbus/internal/failover/maintenance"
	"kingbus/internal/failover/roster"
	"kingbus/internal/failover/switchover"
	"kingbus/internal/node/certificates"
	"kingbus/internal/node/enrolment"
	"kingbus/internal/node/inspection"
	"kingbus/internal/node/recorded"
	"kingbus/internal/settings/token"
)

// httpAPI is the HTTP API, with the notifications about its status.
type httpAPI struct {
	url         string // for the log
	listener    net.Listener
	server      *admin.Server
	notifier    *webhook.Notifier
	maintenance *maintenance.Keeper
	ended       <-chan struct{} // nil before serve
}

func (n *Node) newAPI(web net.Listener) (*httpAPI, error) {
	a := &httpAPI{url: "http://" + web.Addr().String(), listener: web}
	adminToken, err := n.token(keys.TokenFile, n.cfg.Admin.TokenFile)
	if err != nil {
		return nil, err
	}
	readToken, err := n.token(keys.ReadTokenFile, n.cfg.Admin.ReadTokenFile)
	if err != nil {
		return nil, err
	}
	var tlsConfig *tls.Config
	if n.cfg.Admin.TLS.Cert != "" {
		if tlsConfig, err = n.certificates.ServerTLS(n.cfg.Admin.TLS, certificates.ToAPI); err != nil {
			return nil, err
		}
		n.certificates.Show(certificates.ToAPI, tlsConfig)
		a.url = "https://" + web.Addr().String()
	}
	log := n.log.With("part", "admin")
	a.notifier = n.newNotifier(func() webhook.View { return a.server.View() })
	commands := switchover.NewCommands(n.servers).WithPorts(n.port.Drainers)
	commands.RecentDDL = n.recentDDL
	a.maintenance = n.newMaintenance(commands)
	servers := managedServers{n.servers.Store, n.servers, n.rejoiner, commands}
	group := recorded.Group{Node: n.stream.Cluster(), Journal: n.journal, Watcher: n.watcher, Placer: n.placer}
	a.server, err = admin.New(admin.Config{
		Token:       adminToken.Value,
		ReadToken:   readToken.Value,
		LocalToken:  n.localToken(),
		Tokens:      token.NewStore(n.stream),
		CutOff:      n.cutOff,
		Joining:     enroll.NewStore(n.stream).Joining,
		Audit:       n.audit,
		Others:      n.consoles,
		Enroll:      n.enrolment(web.Addr()),
		TLS:         tlsConfig,
		Users:       n.users,
		Follow:      n.follow,
		Logins:      n.credentials,
		CA:          n.ca,
		NewHistory:  n.planner().Begin,
		Emergency:   n.port.Emergency.Begin,
		Notifier:    a.notifier,
		Maintain:    a.maintenance.Step,
		Maintenance: func() roster.Maintenance { return n.servers.Now().Maintenance() },
		Removals:    n.removals(),
		Starves:     n.port.Emergency.Starves,
		Primary:     n.port.Primary,
		Servers:     recorded.Servers{Servers: servers, Journal: n.journal},
		Inspect:     n.inspector().Inspect,
		Connections: n.port.Connections,
		Restore:     n.restorer(),
		Search:      n.searcher(),
		Undo:        n.undoer(),
		Memory:      n.memory,
		Dumps:       n.server,
		Variables:   n.variables,
		Settings:    n.cfg.Given(),
		Slots:       n.slots,
		Archive:     n.archiver,
		Status:      n.status,
		Waits:       n.unserved,
		Binlog:      n.binlog,
		Vouch:       n.witness.Vouch,
		Group:       group,
		Events:      n.journal.List,
		Unplanned:   n.watcher.Unplanned,
		ArchiveLag:  n.cfg.Archive.Lag,
		Log:         log,
		Metrics:     n.meter,
		Version:     n.version,
		GoVersion:   runtime.Version(),
		Flags:       n.cfg.CommandFlags,
		CatchUp:     n.stream.CatchUp,
		Console: func(stopping context.Context, answers admin.Answers) admin.Console {
			return console.New(stopping, answers, log)
		},
	})
	return a, err
}

// serve starts the server. A second call only makes it stop before the parts that have started since the first.
func (a *httpAPI) serve(t *tasks) {
	if a.ended == nil {
		a.ended = t.run("admin", func() error { return a.server.Serve(a.listener) })
	}
	t.stops = append(t.stops, stage{"admin", func(ctx context.Context) error {
		// Running requests get one second. A long download must not delay the stop.
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		err := a.server.Shutdown(ctx)
		<-a.ended
		return err
	}})
}

// enrolment returns nil for a node without a CA.
func (n *Node) enrolment(web net.Addr) admin.Enroll {
	if n.cfg.CA.Cert == "" {
		return nil
	}
	return enrolment.Enrolment{
		Settings: n.cfg, Stream: n.stream, Variables: n.variables, Journal: n.journal, Certificates: n.certificates,
		Store: enroll.NewStore(n.stream), Web: web,
	}
}

// inspector needs all parts but the HTTP API. It begins to answer the questions of other nodes about this machine.
func (n *Node) inspector() *inspection.Inspector {
	machine := inspection.Machine{DataDir: n.cfg.DataDir, OnServer: n.logins.OnServer}
	if n.cfg.MemoryLimit == 0 {
		machine.DefaultLimit = n.memory.Limit()
	}
	return &inspection.Inspector{
		Stream: n.stream, Users: n.users, Following: n.following, Fleet: n.servers, Logins: n.logins, Trust: n.trust,
		Dialer: n.dialer, Reads: n.reads, Rehearsal: n.rehearsal, Port: n.port, Consoles: n.consoles,
		Archiver: n.archiver, Needs: n.needs, Machine: inspection.NewMachine(machine, &n.requests),
		Cluster: n.clusterStatus, HiddenStatementTables: n.hiddenStatementTables,
	}
}

// localToken implements admin.Config.LocalToken. A node also starts without it, as on a full disk.
func (n *Node) localToken() func() string {
	local, err := n.token(keys.LocalTokenFile, "")
	if err != nil {
		n.log.Warn("this node has no local token, which commands need while the shared tokens are off", "error", err,
			"next_step", "fix the cause, and restart the node")
		return nil
	}
	return local.Value
}

// token opens a token for the HTTP API. If file is "", it is in the data folder, and the first start
// creates it.
func (n *Node) token(name, file string) (*keys.Token, error) {
	if file == "" {
		dir := filepath.Join(n.cfg.DataDir, "keys")
		if _, err := keys.EnsureToken(dir, name); err != nil {
			return nil, err
		}
		file = filepath.Join(dir, name)
	}
	return keys.OpenToken(file, func(err error) {
		if err != nil {
			n.log.Error("cannot use the new token of the HTTP API; the old one stays valid", "path", file, "error", err)
			return
		}
		n.log.Info("the HTTP API has a new token", "path", file)
	})
}
