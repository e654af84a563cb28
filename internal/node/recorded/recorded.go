// Package recorded adds the commands of operators to the events of the cluster, if no setting shows them.
package recorded

import (
	"context"
	"fmt"
	"slices"

	"kingbus/internal/admin"
	"kingbus/internal/admin/observe"
	"kingbus/internal/failover/placement"
	"kingbus/internal/failover/rejoin"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/storage/archive/backups"
)

// Note records the event of a command, unless the command has failed. It returns err.
func Note(ctx context.Context, in *journal.Recorder, err error, kind journal.Kind, format string, args ...any) error {
	if err == nil {
		in.Note(ctx, journal.Event{Kind: kind, What: fmt.Sprintf(format, args...)})
	}
	return err
}

// Group records the changes of the members that operators ask for.
type Group struct {
	*cluster.Node
	Journal *journal.Recorder
	Watcher *observe.Watcher
	Placer  *placement.Placer
}

// Add implements admin.Group.
func (g Group) Add(ctx context.Context, name, address string) error {
	err := g.Node.Add(ctx, name, address)
	return Note(ctx, g.Journal, err, journal.NodeAdded, "node %s at %s was added", name, address)
}

// Promote implements admin.Group.
func (g Group) Promote(ctx context.Context, name string) error {
	return Note(ctx, g.Journal, g.Node.Promote(ctx, name), journal.NodePromoted, "node %s became a voter", name)
}

// Remove implements admin.Group.
func (g Group) Remove(ctx context.Context, name string) error {
	return Note(ctx, g.Journal, g.Node.Remove(ctx, name), journal.NodeRemoved, "node %s was removed", name)
}

// Transfer implements admin.Group.
func (g Group) Transfer(ctx context.Context, name string) error {
	already := slices.ContainsFunc(g.Members(), func(m cluster.MemberStatus) bool { return m.Leader && m.Name == name })
	if slices.ContainsFunc(g.Members(), func(m cluster.MemberStatus) bool { return m.Name == name }) {
		g.Placer.Suspend()
	}
	withdraw := g.Watcher.Announce(ctx, "transfer by an operator")
	err := g.Node.Transfer(ctx, name)
	if err != nil || already {
		withdraw()
	}
	return err
}

// FinishUpgrade implements admin.Group.
func (g Group) FinishUpgrade(ctx context.Context) error {
	before := g.Format()
	if err := g.Node.FinishUpgrade(ctx); err != nil || g.Format() == before {
		return err
	}
	return Note(ctx, g.Journal, nil, journal.SettingChanged, "the upgrade to data format %d was finished", g.Format())
}

// Servers records the commands for managed servers whose event is not that of a setting.
type Servers struct {
	admin.Servers
	Journal *journal.Recorder
}

// Attach implements admin.Servers.
func (s Servers) Attach(ctx context.Context, name string) error {
	return s.note(ctx, s.Servers.Attach(ctx, name), journal.ServerRejoined, name, "became a replica of kingbus")
}

// note is Note for an event about one server.
func (s Servers) note(ctx context.Context, err error, kind journal.Kind, name, what string) error {
	if err == nil {
		s.Journal.Note(ctx, journal.Event{Kind: kind, What: name + " " + what, Servers: []string{name}})
	}
	return err
}

// Rebuild implements admin.Servers.
func (s Servers) Rebuild(ctx context.Context, name string, lose gtid.Set) (rejoin.Rebuild, error) {
	far, err := s.Servers.Rebuild(ctx, name, lose)
	return far, s.noteRebuild(ctx, name, far, err)
}

// ForceCopy implements admin.Servers.
func (s Servers) ForceCopy(
	ctx context.Context, name string, lose gtid.Set, since rejoin.Baseline,
) (rejoin.Rebuild, error) {
	far, err := s.Servers.ForceCopy(ctx, name, lose, since)
	return far, s.noteRebuild(ctx, name, far, err)
}

func (s Servers) noteRebuild(ctx context.Context, name string, far rejoin.Rebuild, err error) error {
	if !far.Done {
		return err
	}
	return s.note(ctx, err, journal.ServerRebuilt, name, "was rebuilt, and became a replica of kingbus")
}

// Accept implements admin.Servers.
func (s Servers) Accept(ctx context.Context, findings health.Findings) error {
	err := s.Servers.Accept(ctx, findings)
	for _, f := range findings {
		err = Note(ctx, s.Journal, err, journal.SettingChanged,
			"finding %s of %s was accepted: %s", f.ID, f.Server, roster.Clip(f.Text))
	}
	return err
}

// EndDrifts implements admin.Servers.
func (s Servers) EndDrifts(
	ctx context.Context, matches func(backups.Drift) bool, how backups.DriftEnd,
) (backups.Drifts, error) {
	ended, err := s.Servers.EndDrifts(ctx, matches, how)
	for _, d := range ended {
		err = Note(ctx, s.Journal, err, journal.SettingChanged,
			"finding backup_test_failed of %s has ended: %s", d.Server, how)
	}
	return ended, err
}

// Revoke implements admin.Servers.
func (s Servers) Revoke(ctx context.Context, id string) error {
	err := s.Servers.Revoke(ctx, id)
	return Note(ctx, s.Journal, err, journal.SettingChanged, "finding %s is no longer accepted", id)
}
