package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"kingbus/internal/admin/observe"
	"kingbus/internal/base/formats"
	"kingbus/internal/failover/logins"
	"kingbus/internal/failover/uplink"
	"kingbus/internal/hook"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/node/ports"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/datakey"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/raftlog/vfs"
	"kingbus/internal/replication/meter"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/replication/source"
	"kingbus/internal/settings/password"
	"kingbus/internal/settings/slot"
	"kingbus/internal/settings/variable"
	"kingbus/internal/storage/archive/upload"
	"kingbus/internal/storage/stream"
)

// core is the stream, with the parts that it calls from the moment it opens: for the entries that it replays, and
// for the requests and reports of other nodes.
type core struct {
	*Process
	stream    *stream.Stream
	variables *variable.Store
	networks  ports.Networks
	journal   *journal.Recorder // the events of the cluster

	hooks   hook.Set
	semi    *semisync.Replica     // acknowledges to the source
	waits   *semisync.AckReceiver // waits for replicas
	meter   *meter.Meter
	readers *slot.Readers

	requests  meta.Requests
	reports   meta.Reports
	following *logins.Current // has no source until the link is built
	witness   *source.Witness
}

// openCore creates the core, and opens its stream. It calls describe only when this node begins a switch of the
// source, which needs all other parts.
func (p *Process) openCore(key datakey.Identities, describe observe.Source) (*core, error) {
	peering, err := p.peering()
	if err != nil {
		return nil, err
	}
	c := &core{Process: p, following: logins.NewCurrent()}
	unarchived := upload.Unarchived // other nodes may have an archive
	if c.cfg.Archive.URL != "" {
		unarchived = upload.Hold
	}
	c.stream = stream.New(stream.Config{
		Dir:         c.cfg.DataDir,
		Log:         c.log.With("part", "store"),
		Cluster:     cluster.Config{Peering: peering, DataKey: key},
		Retention:   func() stream.Retention { return c.variables.Values().Retention },
		Kept:        slot.Kept,
		Unarchived:  unarchived,
		DiskReserve: c.cfg.DiskReserve,
		Hooks:       &c.hooks,
		FirstSettings: map[string]json.RawMessage{
			formats.LoopbackKey:          meta.Encode(true),
			formats.UnloggedPasswordsKey: password.NoneLogged(),
			formats.PermissionsKey:       meta.Encode([]string{}),
		},
		ApplySettings: c.applySettings,
		AmendSettings: func(ctx context.Context, before meta.Settings, values settingValues) settingValues {
			events := observe.Change(ctx, before, values, describe)
			return c.journal.Attach(ctx, before, variable.WithLoopback(values), events)
		},
		Requests: &c.requests,
		Reports:  &c.reports,
	})
	c.variables = variable.NewStore(c.stream, c.cfg.Variables)
	c.journal = journal.NewRecorder(c.stream, c.cfg.Peers.Name, c.log.With("part", "events"))
	c.observe()
	c.witness = uplink.NewWitness(&c.requests, c.stream, c.following, c.log.With("part", "source"))
	uplink.Answer(&c.requests, c.stream, c.following)
	return c, c.open()
}

type settingValues = map[string]json.RawMessage

func (c *core) open() error {
	err := c.stream.Open()
	if errors.Is(err, vfs.ErrLocked) {
		return fmt.Errorf("another kingbus process uses the data directory %s: stop it first, "+
			"or use another directory with --data-dir", c.cfg.DataDir)
	}
	if errors.Is(err, datakey.ErrKey) {
		return settingsError(err)
	}
	if errors.Is(err, cluster.ErrInsecure) {
		return settingsError(cluster.ErrInsecure)
	}
	if err != nil {
		return fmt.Errorf("open the data directory: %w", err)
	}
	c.waits.Begin(c.stream.Status().End)
	c.stops = append(c.stops, stage{"stream", func(context.Context) error {
		if err := c.stream.Close(); err != nil && c.stream.Err() == nil { // Run returns a failure of the storage
			return err
		}
		return nil
	}})
	return c.checkPeers()
}

// checkPeers refuses a data directory that needs other nodes if this node accepts none.
func (c *core) checkPeers() error {
	if c.cfg.Peers.Listen != "" {
		return nil
	}
	if members := len(c.stream.Cluster().Members()); members > 1 {
		return fmt.Errorf("the data directory %s belongs to a cluster of %d nodes, which cannot reach this one: "+
			"give --peer-listen HOST:PORT", c.cfg.DataDir, members)
	}
	if c.stream.Status().Node.ClusterID == 0 {
		return fmt.Errorf("the node in the data directory %s waits to be added to a cluster, but no other node can "+
			"connect to it: give --peer-listen HOST:PORT, or use an empty directory", c.cfg.DataDir)
	}
	return nil
}

// observe creates the observers of the stream, before it is opened.
func (c *core) observe() {
	own, log := c.cfg.Variables, c.log.With("part", "semi-sync")
	c.semi = semisync.NewReplica(own.SemiSync, own.Acknowledge, c.stream, log)
	c.waits = semisync.NewAckReceiver(own.Waits, c.stream, log)
	c.waits.Tell(func(name string, at binlog.Position) {
		c.semi.Has(name, c.cfg.Peers.Name, at)
		c.stream.ReportNow()
	})
	c.meter = meter.New(meter.Config{Slow: c.cfg.SlowCommit, Log: c.log.With("part", "meter")})
	c.readers = slot.NewReaders(nil)
	c.applySettings(meta.Settings{})
	c.semi.Observe(&c.hooks)
	c.meter.Observe(&c.hooks)
	c.waits.Observe(&c.hooks)
	c.hooks.Transmit = append(c.hooks.Transmit, c.readers)
	c.atStop("semi-sync", c.waits.Close)
	c.atStop("meter", c.meter.Close)
	// The positions that the replicas of each node have acknowledged, by name. Only a cluster that
	// waits for replicas needs them.
	replicas := meta.NewSection[map[string]binlog.Position](&c.reports, "replicas")
	replicas.Report(c.waits.Have)
	replicas.Watch(func(node string, has map[string]binlog.Position) {
		for name, at := range has {
			c.semi.Has(name, node, at)
		}
	})
}

// applySettings applies the variables of the cluster whenever they change.
func (c *core) applySettings(s meta.Settings) {
	v, err := variable.Effective(c.cfg.Variables, s)
	if err != nil {
		c.log.Error("this node cannot read a variable of the cluster", "error", err, "next_step", uplink.SameVersion)
	}
	c.networks.Allow(v.PrimaryNetworks)
	c.waits.Configure(v.Waits, v.Acknowledge.Replicas > 0)
	c.semi.Configure(v.SemiSync, v.Acknowledge)
	for name, at := range c.waits.Have() { // other nodes learn the positions from the next report
		c.semi.Has(name, c.cfg.Peers.Name, at)
	}
	c.waits.Begin(c.stream.End()) // after a catch-up, the whole binlog and the settings may be new
}
