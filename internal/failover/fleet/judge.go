package fleet

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/variable"
)

// This file gives package health what the cluster knows about a server. All callers judge through it.

// origin is the source that a replica would replace.
type origin struct {
	Listed
	// lost means that state is only what the cluster remembers.
	lost bool
}

// liveOrigin judges a server as the source.
func (f *Fleet) liveOrigin(l *Listed) origin {
	l.Findings = f.Alone(l)
	return origin{Listed: *l}
}

func (f *Fleet) lostOrigin(s mysqlctl.Server) origin {
	return origin{Listed{login: s, state: f.LastState(s)}, true}
}

// LastState returns what the cluster remembers of a source that does not answer.
func (f *Fleet) LastState(s mysqlctl.Server) instance.State {
	last := f.Stream.Status().Source
	stored, known := f.Now().Source.Guarantee(s.UUID)
	variables := map[string]string{}
	maps.Copy(variables, last.Variables)
	maps.Copy(variables, f.Now().Source.Values(s.UUID))
	st := instance.Of(variables, s.Maria())
	st.MachineZone = cmp.Or(variables[roster.MachineZone], f.poller.zones.get(s))
	delete(variables, roster.MachineZone)
	st.Version, st.SemiSync = last.Version, st.SemiSync || known && stored.SemiSync || f.Host.Link().SemiSync
	if !f.poller.filters.get(s).Restore(&st) {
		st.Known |= instance.BinlogFilter // then a replica without a filter is the safe choice
	}
	return st
}

// KeepValues stores those variables of a followed source that a failover compares and sets. It changes nothing
// unless linked is true for the settings.
func (f *Fleet) KeepValues(ctx context.Context, s mysqlctl.Server, linked func(*roster.Roster) bool) error {
	now, values := f.Stream.Status(), map[string]string{}
	for _, name := range health.StoringVariables() {
		if value, has := now.Source.Variables[name]; has {
			values[name] = value
		}
	}
	if zone := cmp.Or(f.poller.zones.get(s), f.Now().Source.Values(s.UUID)[roster.MachineZone]); zone != "" {
		values[roster.MachineZone] = zone
	}
	if maps.Equal(values, f.Now().Source.Values(s.UUID)) {
		return nil
	}
	return f.Store.PutIf(ctx, roster.ValuesKey, meta.Encode(roster.SourceValues{UUID: s.UUID, Values: values}), linked)
}

// caseOf returns a server as the source.
func (f *Fleet) caseOf(l *Listed) health.Case {
	link, now := f.Host.Link(), f.Stream.Status()
	c := health.Case{State: l.state, Name: l.Name, Managing: true, Pinned: link.Pinned, Accepted: f.Store.Accepted()}
	c.Rewinds = variable.Rewinds(f.Host.Variables().Rejoin)
	c.Own = link.Users
	c.Standing = health.Standing{
		Managed: true, Stored: now.Executed, Imported: now.Imported, Diverged: link.Diverged,
		Unverified: f.Now().Of(l.Name).Unverified, Distrust: f.Now().Distrust(l.login, l.seen),
		Remembered: f.Now().ShutOut[l.Name], Untracked: f.Syncs().untracked(l.state),
		Differences: f.Differing(l.login),
	}
	if former, noted := f.Now().Former(l.Name); f.Rejoins() || former.Rewound {
		c.Left, c.Rejoining = former.Left, noted && former.Left == "" && !l.Source
	}
	c.Records, c.SourceRecords = f.Now().Wrong.Open(l.login.UUID), f.Now().Wrong.Open(mysqlctl.UUIDOf(now.Source))
	c.Leader = f.Now().Settling(l.login.UUID, mysqlctl.UUIDOf(now.Source))
	c.Rebuilds = f.Host.Variables().Rejoin == variable.RejoinRebuild
	c.OwnSyncs = f.Now().Relaxed(l.state.UUID).Own
	if link.Expiring != nil {
		c.Expiring = link.Expiring(l.login.Address())
	}
	c.Shown, c.Expected = f.shownBy(l, link), f.Now().Expected()
	c.HasEvents = l.Source && f.Now().Source.HasEvents()
	if l.Source {
		c.Inherited = lacksOf(f.Now().Lacks, l.Name)
	}
	c.Never = l.Priority == mysqlctl.Never
	c.LeftAlone = l.login.Unguarded != "" || f.Host.Variables().Failover == variable.FailoverFollow
	if l.state.Variables[health.ProxyNetworks] != "" {
		c.Nodes = NodeAddresses(f.Host.Nodes(), l.login.Host)
	}
	if refusal := outsideHistory(now, l.state.Executed); refusal != nil {
		c.OutsideHistory = refusal.Reason
	}
	return c
}

// replicaCase returns a server as the replacement of a source.
func (r Reader) replicaCase(ctx context.Context, l *Listed, from origin) health.Case {
	errant := func() gtid.Set {
		known := from.state.Executed.Clone()
		known.AddSet(r.fleet.Stream.Status().WithImported())
		return l.state.Errant(known)
	}
	var err error
	switch { // the server may be ahead of what this node has seen
	case errant().IsEmpty():
	case !from.lost:
		var newer instance.State
		newer, err = r.Read(ctx, from.login, instance.GTIDs)
		from.state.Executed = newer.Executed
	case r.fleet.rehearses:
		err = r.fleet.Stream.CatchUp(ctx)
	}
	c := r.fleet.caseOf(l)
	c.Source, c.Final, c.Surplus = &from.state, from.lost, errant()
	if !from.lost {
		c.Expected = r.fleet.expectedOf(&from.Listed)
	}
	c.HasEvents = r.fleet.Now().Source.HasEvents()
	if zone := c.NeededZone(); zone != "" {
		_ = r.On(ctx, l.login, func(conn mysqlctl.Conn) (err error) { // a failover tries each value again
			c.LacksZone, err = instance.LacksZone(ctx, conn, zone)
			return err
		})
	}
	if !c.Surplus.IsEmpty() && c.Rewinding == "" {
		verdict, harm := r.fleet.Errants().harmOf(ctx, r, l.login, c.Surplus)
		c.Emptied, c.Harm = verdict.Emptied, cmp.Or(err, harm)
		if !c.MariaDB() { // its dump begins at a position in each domain
			c.Scan, l.scan = verdict.Scan, verdict.Scan
		}
	}
	return c
}

// judgeAll judges the servers that have answered. The replicas are judged for a switchover if the source
// is among them, and otherwise for a failover.
func (r Reader) judgeAll(ctx context.Context, list []Listed) {
	s, managed := r.fleet.LastSource()
	from := r.fleet.lostOrigin(s)
	for i := range list {
		l := &list[i]
		switch l.Source = l.Source && !r.fleet.Replaced(l.Name); {
		case l.Source:
			r.addClients(ctx, l, list)
			from = r.fleet.liveOrigin(l)
		case l.Name == s.Name && l.err == nil:
			r.fleet.liveOrigin(l)
		}
	}
	each(list, func(l *Listed) {
		switch {
		case l.err != nil || l.Source:
		case from.lost && (!managed || l.Name == s.Name):
			l.Obstacle = "the present source is not a managed server, or kingbus does not follow it yet"
		default:
			r.judge(ctx, l, from)
		}
	})
}

// judge adds the findings of a replica, why it cannot replace the source, and what will not work if it does.
func (r Reader) judge(ctx context.Context, l *Listed, from origin) {
	l.Findings = health.Judge(r.replicaCase(ctx, l, from))
	if err := refusal(l, from, roster.Switch{}); err != nil {
		l.Obstacle = err.Error()
		l.OnlyFailover = !l.stopping && len(l.Findings.With(health.Unfit)) == 0 &&
			len(from.Findings.With(health.BlocksSwitchover)) == 0
	}
	for _, f := range l.Findings.Open().Without(from.blocks() | health.Unready | health.ClaimCDC | health.Remark) {
		if f.ID == "not_innodb" || f.Assign.Name != "" { // one concerns only a copy, and a failover sets the other
			continue
		}
		if !from.Findings.Contains(f.ID) || f.ID == health.BinlogFilter { // otherwise, nothing gets worse
			l.Warnings = append(l.Warnings, f.Line())
		}
	}
}

// blocks returns the effect that keeps a replica from replacing this source.
func (o origin) blocks() health.Effect {
	if o.lost {
		return health.BlocksFailover
	}
	return health.BlocksSwitchover
}

// refusal returns why a replica cannot replace the source, unless the operator has overruled that.
func refusal(l *Listed, from origin, sw roster.Switch) error {
	manualFailover := sw.Failover && !sw.Automatic // the stop may be called off. Choose still avoids the server
	if l.stopping && !sw.Promoted && !manualFailover {
		return errStopping
	}
	own := slices.DeleteFunc(l.Findings.With(from.blocks()), func(f health.Finding) bool {
		return f.ID == health.OtherVersion && sw.Older ||
			locksOut(f) && sw.LockOut ||
			sw.Overrules(f.ID) ||
			sw.Promoted && (f.ID == health.PriorityNever || f.ID == health.OtherSettings || f.Has(health.Suspect))
	})
	err := from.Findings.With(health.BlocksSwitchover).Refusal()
	if err != nil && len(own.With(health.BlocksControl)) == 0 {
		return fmt.Errorf("kingbus cannot replace the present source: %w", err)
	}
	return own.Refusal()
}

// Alone returns the findings of a server without a comparison with the source.
func (f *Fleet) Alone(l *Listed) health.Findings { return health.Judge(f.caseOf(l)) }

// Differing returns the reasons for health.RowsDiffer at a server.
func (f *Fleet) Differing(s mysqlctl.Server) []health.Difference {
	return f.Now().Differing(s.UUID, mysqlctl.UUIDOf(f.Stream.Status().Source))
}

// DifferenceFindings returns the findings health.RowsDiffer of all managed servers, without asking them.
func (f *Fleet) DifferenceFindings() (all health.Findings) {
	source := mysqlctl.UUIDOf(f.Stream.Status().Source)
	for _, s := range f.Now().Managed() {
		for _, d := range f.Differing(s) {
			all = append(all, d.Finding(s.Name, s.UUID == source, s.Maria()))
		}
	}
	return all
}
