package node

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"kingbus/internal/admin/check"
	"kingbus/internal/base/notify"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/meta"
)

// forwardedReport is the section "forwarded" of the reports. It has the connections only while a node asks.
type forwardedReport struct {
	check.Forwarded
	Listens bool `json:"listens"`
	// Asks is the time of this node's request. Answered has the Asks of each node that Forwarded answers.
	Asks     int64            `json:"asks,omitempty"`
	Answered map[string]int64 `json:"answered,omitempty"`
}

// applications finds out for `kingbus check` how clients reach the source.
type applications struct {
	n       *Node
	section meta.Section[forwardedReport]
	report  atomic.Pointer[forwardedReport]
	asks    atomic.Int64
	// ports returns the local ports of the forwarded connections. It is nil without primary-listen.
	ports func() []uint16
}

func (n *Node) startApplications() error {
	a := &n.applications
	a.n = n
	a.report.Store(&forwardedReport{})
	a.section.Report(func() forwardedReport {
		report := *a.report.Load()
		report.Listens = a.ports != nil
		if at := a.asks.Load(); time.Since(time.Unix(0, at)) < check.InspectTime {
			report.Asks = at
		}
		return report
	})
	if a.ports == nil {
		return nil
	}
	wake := make(chan struct{}, 1)
	a.section.Watch(func(node string, other forwardedReport) {
		if other.Asks != a.report.Load().Answered[node] {
			select {
			case wake <- struct{}{}:
			default:
			}
		}
	})
	n.background("report of forwarded connections", func(ctx context.Context) error {
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-wake:
				a.answer(ctx)
			}
		}
	})
	return nil
}

// uncheckedPort reports whether a running node may have primary-listen, and is too old to say whether it checks
// responses.
func (n *Node) uncheckedPort() bool {
	for name := range n.addresses.All() {
		if r, ok := n.applications.section.Of(name); !ok || r.Listens && !n.monitor.ReportsPort(name) {
			return true
		}
	}
	return false
}

// answer reports the forwarded connections if another node asks for them.
func (a *applications) answer(ctx context.Context) {
	next := &forwardedReport{Answered: map[string]int64{}}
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
			a.n.log.Debug("cannot ask the source how it sees this node", "error", err)
		}
	}
	a.report.Store(next)
	a.n.stream.ReportToAll()
}

// own returns the forwarded connections of this node. seen is c as the source sees it.
func (a *applications) own(c mysqlctl.Conn, seen instance.Origin) check.Forwarded {
	return check.Forwarded{
		Host: seen.Host, Translated: !c.HasAddress(fmt.Sprintf("%s:%d", seen.Host, seen.Port)), Ports: a.ports(),
	}
}

// onSource calls do with the managing account if there is one, because that has PROCESS.
func (a *applications) onSource(ctx context.Context, do func(mysqlctl.Conn) error) error {
	if s, managed := a.n.servers.Source(); managed {
		return mysqlctl.Network(nil).Through(&a.n.dialer).On(ctx, s, do)
	}
	return a.n.onSource(ctx, a.n.following.Load(), do)
}

// inspect returns the evidence. It returns nil during a switch, whose fence waits until no new clients come.
func (a *applications) inspect(ctx context.Context) *check.Applications {
	if sw, _ := a.n.roster.Switch(); sw != nil && !sw.Ended() { // the runner logs the error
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
			found.Nodes[a.n.cfg.Peers.Name] = a.own(c, st.OwnSession)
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
func (a *applications) withoutOwn(all []instance.Origin) []instance.Origin {
	managed, _ := a.n.servers.Source()
	own := []string{a.n.following.Load().source.User, managed.User, a.n.cfg.Reads.User}
	own = append(own, a.n.users.Table().ReadsUsers()...)
	return slices.DeleteFunc(all, func(s instance.Origin) bool { return s.User != "" && slices.Contains(own, s.User) })
}

// ask adds the other nodes that may forward connections. One that does not reply gets the zero value.
func (a *applications) ask(ctx context.Context, nodes map[string]check.Forwarded) {
	ctx, cancel := context.WithTimeout(ctx, check.InspectTime/2)
	defer cancel()
	request := time.Now().UnixNano()
	a.asks.Store(request)
	a.n.stream.ReportToAll()
	for _, m := range a.n.stream.Cluster().Members() {
		if last, known := a.section.Last(m.Name); m.Self || known && !last.Listens {
			continue
		}
		nodes[m.Name] = check.Forwarded{}
		for {
			report, reports := a.section.Of(m.Name)
			if report.Answered[a.n.cfg.Peers.Name] >= request {
				nodes[m.Name] = report.Forwarded
				break
			}
			if !reports || !notify.Pause(ctx, 10*time.Millisecond) {
				break
			}
		}
	}
}
