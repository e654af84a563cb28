// Package uplink keeps a node's link to the source that the settings name. It replaces the source.Puller when they
// change, keeps the standby session, and lets other nodes ask the leader about the source.
package uplink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/logins"
	"kingbus/internal/failover/trust"
	"kingbus/internal/hook"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/replication/source"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/follow"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/stream"
)

// Config has what a Keeper needs.
type Config struct {
	Settings  *config.Config
	Log       *slog.Logger
	Stream    *stream.Stream
	Binlog    catalogue.Catalogue
	Follow    *follow.Store
	Following *logins.Current
	Logins    *logins.Logins
	Trust     *trust.Verifier
	Fleet     *fleet.Fleet
	Reports   *meta.Reports
	Hooks     hook.Set
	// Listen is where the node accepts replicas.
	Listen net.Addr
}

// Keeper owns the Puller and the standby session of a node. Only it replaces Config.Following.
type Keeper struct {
	Config
	standby  *source.Standby
	standbys meta.Section[*bool]       // whether a node has a standby session
	linked   atomic.Pointer[time.Time] // see WatchLinks
}

// New returns a Keeper. From now on, a leader prefers a successor that has a standby session.
func New(cfg Config) *Keeper {
	k := &Keeper{Config: cfg, standbys: meta.NewSection[*bool](cfg.Reports, "standby")}
	k.standby = source.NewStandby(k.wantsStandby)
	k.standbys.Report(func() *bool { return new(k.standby.Alive()) })
	k.Stream.Cluster().Prefer(func(name string) bool {
		has, _ := k.standbys.Of(name)
		return has != nil && *has
	})
	return k
}

// Begin publishes the first source. Replicas can ask for its status before Run starts.
func (k *Keeper) Begin(setting follow.Setting) { k.Following.Replace(k.newFollowing(setting)) }

// SameVersion is the next step if a node cannot read the cluster's setting for the source.
const SameVersion = "install the version of the other nodes on this node"

// Run runs one Puller after another until ctx ends.
func (k *Keeper) Run(ctx context.Context) error {
	revision := uint64(0) // the setting may have changed since Begin
	for {
		f := k.Following.Load()
		setting := f.Setting
		if err := k.pull(ctx, f, &setting, &revision); err != nil || ctx.Err() != nil {
			return err
		}
		if setting != f.Setting { // otherwise, it is time to try again
			k.Log.Info("the setting of the source changed",
				"source", cmp.Or(k.Logins.SourceOf(setting).Addr(), "-"), "stopped", setting.Stopped)
		}
		k.Following.Replace(k.newFollowing(setting))
	}
}

// modeChanged reports whether source-tls has changed the TLS mode since f began.
func (k *Keeper) modeChanged(f *logins.Following) bool {
	return f.Configured() && k.Logins.SourceOf(f.Setting).TLS != f.Source.TLS
}

// pull runs the Puller until the cluster's setting or the TLS mode changes. Then it stores the new setting and its
// revision in setting and revision. retry fires when f should be tried again.
func (k *Keeper) pull(ctx context.Context, f *logins.Following, setting *follow.Setting, revision *uint64) error {
	ctx, cancel := context.WithCancel(ctx)
	going, over := context.WithCancel(ctx) // ends when the Puller ends
	defer over()
	done := make(chan error, 1)
	go func() {
		if f.Puller == nil {
			done <- nil
			return
		}
		err := f.Puller.Run(ctx)
		if errors.Is(err, source.ErrUntilReached) {
			k.stopFollowing(ctx, f.Setting)
			err = nil
		}
		if ctx.Err() != nil {
			err = nil
		}
		if err != nil {
			cancel() // the node stops
		}
		done <- err
		over()
	}()
	for {
		wait, end := going, context.CancelFunc(func() {})
		if f.Problem != nil { // it may disappear by itself, for example if a missing file was created
			wait, end = context.WithTimeout(ctx, problemRetry)
		}
		awaited := k.Follow.Await(wait, *revision)
		end()
		if ctx.Err() != nil {
			break
		}
		next, at, err := k.Follow.Setting()
		*revision = at
		if err != nil {
			k.Log.Error("this node cannot read the cluster's new setting of the source, and follows the old one",
				"error", err, "next_step", SameVersion)
		} else if next != *setting || k.modeChanged(f) {
			*setting = next
			break
		}
		if awaited == nil && f.Puller != nil {
			f.Puller.RetryNow() // the new key of the source may have been accepted
		}
		if awaited != nil { // problemRetry has passed; or UNTIL was reached, and then START REPLICA was repeated
			break
		}
	}
	cancel()
	return <-done
}

// stopFollowing stops replication for the cluster after START REPLICA UNTIL, unless the setting has
// changed from as. It retries until it succeeds or ctx ends.
func (k *Keeper) stopFollowing(ctx context.Context, as follow.Setting) {
	log, end := k.Log.With("source", cmp.Or(k.Logins.SourceOf(as).Addr(), "-")), k.Stream.Status().SourceEnd
	log.Info("reached the end condition of START REPLICA UNTIL", "until", as.Until, "file", end.File, "pos", end.Pos)
	for {
		err := k.Follow.StopIf(ctx, as)
		if err == nil || ctx.Err() != nil {
			return
		}
		log.Warn("cannot stop replication for the cluster; trying again", "error", err)
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
		}
	}
}

// problemRetry is the delay before the node tries again to follow a source that it could not
// follow.
const problemRetry = 5 * time.Second

func (k *Keeper) newFollowing(s follow.Setting) *logins.Following {
	f := &logins.Following{Setting: s, Source: k.Logins.SourceOf(s)}
	if f.Source.Host == "" || s.Stopped {
		return f
	}
	if f.Puller, f.Problem = k.NewPuller(f); f.Problem != nil {
		f.Puller = nil
		if last := k.Following.Load().Problem; last == nil || last.Error() != f.Problem.Error() {
			k.Log.Error("this node cannot follow the source with the settings of the cluster; trying again", "error",
				f.Problem)
		}
	}
	return f
}

// NewPuller returns a Puller for a source. It does not connect.
func (k *Keeper) NewPuller(f *logins.Following) (*source.Puller, error) {
	src := f.Source
	start, err := follow.ParseStart(src.Start)
	if err != nil {
		return nil, err
	}
	until, err := follow.ParseUntil(f.Setting.Until)
	if err != nil {
		return nil, err
	}
	if _, err := k.Trust.Load(src.TLSFiles); err != nil {
		return nil, fmt.Errorf("TLS towards the source: %w", err)
	}
	hostname, _ := os.Hostname() // used only by SHOW REPLICAS
	_, port, _ := net.SplitHostPort(k.Listen.String())
	reportPort, _ := strconv.ParseUint(port, 10, 16)
	cfg := k.Logins.SourceLogin(f)
	cfg.Stream, cfg.Stored = settingStream{source.Adapt(k.Stream), k.Follow, f.Setting}, k.Binlog
	cfg.SkipFiles, cfg.Managed, cfg.Standby = k.Stream.SkipFiles, k.Fleet.Store.Knows, k.standby
	cfg.Partial = func(uuid string) bool { return k.Fleet.Store.Now().Partial(uuid).ID != "" }
	cfg.Waited = func(uuid string) bool {
		g, known := k.Fleet.Store.Now().Source.Guarantee(uuid)
		return known && g.SemiSync && len(g.Bypasses) == 0 && !g.Unread
	}
	cfg.Log, cfg.Hooks = k.Log.With("part", "source"), k.Hooks
	cfg.Administrator = func() *source.Administrator { return k.administrator(src) }
	cfg.Security = fmt.Sprint(src.TLS, src.TLSFiles)
	cfg.Start, cfg.Until, cfg.Filters = start, until, k.Fleet.Filters
	cfg.Heartbeat, cfg.Retry = src.Heartbeat, source.Backoff{Max: reconnectEvery}
	cfg.ReportHost, cfg.ReportPort = hostname[:min(len(hostname), 60)], uint16(reportPort)
	return source.New(cfg)
}

// administrator returns the managing account of the source, or nil. Only the managed address gets
// its password, even if the link uses another one.
func (k *Keeper) administrator(src config.Source) *source.Administrator {
	s, managed := k.Fleet.Source()
	if !managed || src.Addr() != k.Logins.SourceAddress() { // the setting may have just changed
		return nil
	}
	return &source.Administrator{Host: s.Host, Port: s.Port, User: s.User, Password: s.Password, CA: s.CA}
}

// reconnectEvery is the longest delay before the leader tries again to connect to a source that
// does not answer. A managed source takes no writes after its start until kingbus follows it.
const reconnectEvery = 2 * time.Second

// settingStream is the stream of a Puller. The Puller may lead only while the cluster's setting is
// the one for which it was created. A new leader has applied all changes of the setting, but a
// Puller with an earlier setting may still run for a moment.
type settingStream struct {
	source.Stream
	follow  *follow.Store
	setting follow.Setting
}

func (s settingStream) Lead(ctx context.Context) (context.Context, error) {
	lead, err := s.Stream.Lead(ctx)
	if err != nil {
		return lead, err
	}
	if now, _, err := s.follow.Setting(); err == nil && now != s.setting {
		<-ctx.Done()
		return nil, context.Cause(ctx)
	}
	return lead, nil
}

// ReceivedUntil returns a time until which the stream has all that the source has committed, or zero.
func (k *Keeper) ReceivedUntil() time.Time {
	f := k.Following.Load()
	if f == nil || f.Puller == nil {
		return time.Time{}
	}
	link := f.Puller.Status()
	return receivedUntil(link, k.Stream.Status())
}

func receivedUntil(link source.Status, st stream.Status) time.Time {
	// The first events of a connection do not show yet how far the stream is behind.
	settled := link.Heartbeats > 0 || link.LastHeard.Sub(link.Since) >= time.Second
	switch last := time.Unix(int64(st.LastEventTime), 0); {
	case !link.Connected:
		return time.Time{}
	case settled && link.End == st.SourceEnd:
		return link.LastHeard.Add(-link.LastEventAge)
	case st.LastEventTime > 0 && last.Before(link.LastHeard):
		return last
	}
	return time.Time{}
}
