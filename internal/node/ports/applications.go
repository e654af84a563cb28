package ports

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"kingbus/internal/admin/check"
	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/logins"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/account"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/stream"
)

// ForwardedReport is the section "forwarded" of the reports. It has the connections only while a node asks.
type ForwardedReport struct {
	check.Forwarded
	Listens bool `json:"listens"`
	// Asks is the time of this node's request. Answered has the Asks of each node that Forwarded answers.
	Asks     int64            `json:"asks,omitempty"`
	Answered map[string]int64 `json:"answered,omitempty"`
}

// ApplicationsConfig has what Applications needs.
type ApplicationsConfig struct {
	Settings  *config.Config
	Log       *slog.Logger
	Stream    *stream.Stream
	Users     *account.Store
	Following *logins.Current
	Fleet     *fleet.Fleet
	Logins    *logins.Logins
	Dialer    *dialer.Dialer
	Reports   *meta.Reports
}

// Applications finds out for `kingbus check` how clients reach the source.
type Applications struct {
	ApplicationsConfig
	section meta.Section[ForwardedReport]
	report  atomic.Pointer[ForwardedReport]
	asks    atomic.Int64
	wake    chan struct{}
	// ports returns the local ports of the forwarded connections. It is nil without primary-listen.
	ports func() []uint16
}

// NewApplications returns Applications that report nothing yet.
func NewApplications(cfg ApplicationsConfig) *Applications {
	section := meta.NewSection[ForwardedReport](cfg.Reports, "forwarded")
	return &Applications{ApplicationsConfig: cfg, section: section, wake: make(chan struct{}, 1)}
}

// Publish begins the exchange of reports. Call it after Port.Open, if the node has a port.
func (a *Applications) Publish() {
	a.report.Store(&ForwardedReport{})
	a.section.Report(func() ForwardedReport {
		report := *a.report.Load()
		report.Listens = a.ports != nil
		if at := a.asks.Load(); time.Since(time.Unix(0, at)) < check.InspectTime {
			report.Asks = at
		}
		return report
	})
	if a.ports == nil {
		return
	}
	a.section.Watch(func(node string, other ForwardedReport) {
		if other.Asks != a.report.Load().Answered[node] {
			select {
			case a.wake <- struct{}{}:
			default:
			}
		}
	})
}

// Run answers the other nodes until ctx ends. Only a node with a port needs it.
func (a *Applications) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-a.wake:
			a.answer(ctx)
		}
	}
}

// answer reports the forwarded connections if another node asks for them.
func (a *Applications) answer(ctx context.Context) {
	next := &ForwardedReport{Answered: map[string]int64{}}
	for node, other := range a.section.All() {
		if other.Asks != 0 {
			next.Answered[node] = other.Asks
		}
	}
	if maps.Equal(next.Answered, a.report.Load().Answered) {
		return
	}
	if len(next.Answered) > 0 {
		ctx, cancel := context.WithTimeout(ctx, check.InspectTime)
		defer cancel()
		err := a.onSource(ctx, func(c mysqlctl.Conn) error {
			st, err := instance.Read(ctx, c, instance.Privileges|instance.Sessions)
			next.Forwarded = a.own(c, st.OwnSession)
			return err
		})
		if err != nil {
			a.Log.Debug("cannot ask the source how it sees this node", "error", err)
		}
	}
	a.report.Store(next)
	a.Stream.ReportToAll()
}

// own returns the forwarded connections of this node. seen is c as the source sees it.
func (a *Applications) own(c mysqlctl.Conn, seen instance.Origin) check.Forwarded {
	return check.Forwarded{
		Host: seen.Host, Translated: !c.HasAddress(fmt.Sprintf("%s:%d", seen.Host, seen.Port)), Ports: a.ports(),
	}
}

// onSource calls do with the managing account if there is one, because that has PROCESS.
func (a *Applications) onSource(ctx context.Context, do func(mysqlctl.Conn) error) error {
	if s, managed := a.Fleet.Source(); managed {
		return mysqlctl.Network(nil).Through(a.Dialer).On(ctx, s, do)
	}
	return a.Logins.OnSource(ctx, a.Following.Load(), do)
}

// Inspect returns the evidence. It returns nil during a switch, whose fence waits until no new clients come.
func (a *Applications) Inspect(ctx context.Context) *check.Applications {
	if sw, _ := a.Fleet.Store.Switch(); sw != nil && !sw.Ended() { // the runner logs the error
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, check.InspectTime)
	defer cancel()
	var found check.Applications
	err := a.onSource(ctx, func(c mysqlctl.Conn) error {
		st, err := instance.Read(ctx, c, instance.Privileges|instance.Sessions)
		if err != nil {
			return err
		}
		if grant, hidden := st.Hidden(instance.Sessions); hidden {
			found.Error, found.Grant = "the account lacks "+grant, "GRANT "+grant+" TO "+st.Account
			return nil
		}
		if found.Before = a.withoutOwn(st.Sessions); len(found.Before) == 0 {
			return nil
		}
		found.Nodes = map[string]check.Forwarded{}
		if a.ports != nil {
			found.Nodes[a.Settings.Peers.Name] = a.own(c, st.OwnSession)
		}
		a.ask(ctx, found.Nodes)
		err = st.Add(ctx, c, instance.Sessions)
		found.After = a.withoutOwn(st.Sessions)
		return err
	})
	if err != nil {
		return &check.Applications{Error: verdict.Plain(err.Error())}
	}
	return &found
}

// withoutOwn removes the sessions that have an account of kingbus.
func (a *Applications) withoutOwn(all []instance.Origin) []instance.Origin {
	managed, _ := a.Fleet.Source()
	own := []string{a.Following.Load().Source.User, managed.User, a.Settings.Reads.User, health.BackupUser}
	own = append(own, a.Users.Table().ReadsUsers()...)
	return slices.DeleteFunc(all, func(s instance.Origin) bool { return s.User != "" && slices.Contains(own, s.User) })
}

// ask adds the other nodes that may forward connections. One that does not reply gets the zero value.
func (a *Applications) ask(ctx context.Context, nodes map[string]check.Forwarded) {
	ctx, cancel := context.WithTimeout(ctx, check.InspectTime/2)
	defer cancel()
	request := time.Now().UnixNano()
	a.asks.Store(request)
	a.Stream.ReportToAll()
	for _, m := range a.Stream.Cluster().Members() {
		if last, known := a.section.Last(m.Name); m.Self || known && !last.Listens {
			continue
		}
		nodes[m.Name] = check.Forwarded{}
		for {
			report, reports := a.section.Of(m.Name)
			if report.Answered[a.Settings.Peers.Name] >= request {
				nodes[m.Name] = report.Forwarded
				break
			}
			if !reports || !notify.Pause(ctx, 10*time.Millisecond) {
				break
			}
		}
	}
}
