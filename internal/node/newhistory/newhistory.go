// Package newhistory lets the cluster follow a source whose binlog does not continue the stored one. It says first
// what that does to each client, server and slot.
package newhistory

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"kingbus/internal/admin"
	"kingbus/internal/admin/api"
	"kingbus/internal/base/input"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/logins"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/failover/uplink"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/node/linkstatus"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/replication/source"
	"kingbus/internal/settings/follow"
	"kingbus/internal/settings/slot"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
)

// changeTime limits each step of Begin that needs a majority of the nodes.
const changeTime = 10 * time.Second

// Planner plans and begins new histories.
type Planner struct {
	Log       *slog.Logger
	Stream    *stream.Stream
	Binlog    catalogue.Catalogue
	Follow    *follow.Store
	Following *logins.Current
	Slots     *slot.Store
	Fleet     *fleet.Fleet
	Logins    *logins.Logins
	Uplink    *uplink.Keeper
	Link      *linkstatus.Link
	Journal   *journal.Recorder
	// Cluster returns this node's view of its cluster, and Readers the clients of all nodes.
	Cluster func() api.Cluster
	Readers func(context.Context) ([]api.Reader, error)
}

// Begin plans a new history with the source in the settings, and begins it unless the request
// is a dry run. It works on any node.
func (p *Planner) Begin(ctx context.Context, r history.Request) (history.Plan, error) {
	compared, plan, err := p.planHistory(ctx, r)
	switch {
	case err != nil || r.DryRun:
		return plan, err
	case plan.Obstacle != "":
		return plan, admin.NewError(api.CodeConflict, plan.Obstacle, "nothing was changed")
	case r.Confirm != "" && r.Confirm != plan.ID:
		return plan, stream.ErrHistoryOutdated
	}
	ctx, cancel := context.WithTimeout(meta.WithCatchUp(ctx, p.Stream.CatchUp), changeTime)
	defer cancel()
	if h := plan.History; h != nil {
		if err := p.Stream.BeginHistory(ctx, compared.Source, *h); err != nil {
			return plan, err
		}
		plan.History, plan.Begun = new(p.Stream.Histories().Get(h.Number)), true
		what := fmt.Sprintf("history %d began with %s after %s; abandoned: %s; never received: %s", h.Number,
			plan.Source, h.End, cmp.Or(history.Brief(h.Abandoned), "none"), cmp.Or(history.Brief(h.Lost()), "none"))
		p.Log.Warn("a new history has begun", "details", what)
		p.Journal.Note(ctx, journal.Event{Kind: journal.HistoryBegun, What: what, Servers: []string{plan.Source}})
		if err := p.Fleet.Store.Renew(ctx, plan.Source, mysqlctl.UUIDOf(p.Stream.Status().Source)); err != nil {
			return plan, fmt.Errorf("the history has begun, but remove the managed source and add it again: %w", err)
		}
	}
	if err := p.Follow.Start(ctx, ""); err != nil && !errors.Is(err, follow.ErrFollowed) {
		return plan, fmt.Errorf("start replication, as `kingbus source start` does: %w", err)
	}
	return plan, nil
}

// planHistory compares the source with the stream.
func (p *Planner) planHistory(
	ctx context.Context, r history.Request,
) (c source.Comparison, plan history.Plan, err error) {
	start, err := follow.ParseStart(r.Start)
	if err != nil {
		return c, plan, admin.NewError(api.CodeBadRequest, err.Error(), "give the name of a file of the source")
	}
	f, err := p.followingNow(ctx)
	if err != nil {
		return c, plan, err
	}
	r.Reused.AddSet(r.Skipped)
	puller, err := p.Uplink.NewPuller(f)
	if err == nil {
		c, err = puller.Compare(ctx, start, r.Reused)
	}
	if err != nil {
		return c, plan, admin.NewError(
			api.CodeConflict,
			fmt.Sprintf(
				"cannot compare %s with the binlog of kingbus: %v",
				f.Source.Addr(),
				err,
			),
			"nothing was changed",
		)
	}
	plan.Source, plan.ID = f.Source.Addr(), "none"
	link := p.Link.Status(p.Following.Load(), p.Stream.Status(), p.Cluster())
	if c.Continues && !link.Diverged {
		return c, plan, nil
	}
	h := c.History
	if err := noteSkipped(&h, r.Skipped); err != nil {
		return c, plan, err
	}
	if err := p.Binlog.Locate(ctx, &h); err != nil {
		return c, plan, err
	}
	list := append(slices.Clip(p.Stream.Histories()), h)
	if list.Current() != h.Number {
		return c, plan, stream.ErrHistoryOutdated
	}
	plan.History, plan.ID, plan.Obstacle = &h, h.ID(), list.Obstacle()
	plan.RestoredTo = c.Applied.Unlogged.String()
	if first := c.Applied.Obstacle(r.Restored); first != "" && plan.Obstacle != "" {
		plan.Obstacle = first + ". In addition, " + plan.Obstacle
	} else if first != "" {
		plan.Obstacle = first
	}
	if link.Running == "Yes" && plan.Obstacle == "" {
		plan.Obstacle = "kingbus follows the source now. Run `kingbus source stop` first"
	}
	plan.Effects, err = p.effects(ctx, list, plan.Source)
	return c, plan, err
}

// noteSkipped sets the skipped GTIDs of a history.
func noteSkipped(h *history.History, skipped gtid.Set) error {
	switch {
	case skipped.IsEmpty():
		return nil
	case skipped.IsMaria() || !h.Missing.Intersect(h.Reused).ContainsSet(skipped):
		return admin.NewError(api.CodeConflict, "`restore --skip-gtid` has not left out all of "+
			history.Brief(skipped)+" on this server: they would be in its gtid_purged",
			"check the set, or name it with --reused")
	}
	h.Skipped = skipped
	return nil
}

// followingNow returns the source as the cluster has it now, if a history can begin.
func (p *Planner) followingNow(ctx context.Context) (*logins.Following, error) {
	ctx, cancel := context.WithTimeout(ctx, changeTime)
	defer cancel()
	if err := p.Stream.CatchUp(ctx); err != nil {
		return nil, admin.NewError(api.CodeNoLeader, "this node cannot reach a majority: "+err.Error(), "")
	}
	if last, err := p.Fleet.Store.Switch(); err != nil || last != nil && !last.Ended() {
		return nil, cmp.Or(err, roster.ErrBusy)
	}
	setting, _, err := p.Follow.Setting()
	f := &logins.Following{Setting: setting, Source: p.Logins.SourceOf(setting)}
	if err == nil && !f.Configured() {
		err = follow.ErrNoSource
	}
	return f, err
}

// effects returns what the last history of a list does to clients, managed servers and slots.
// address is that of its source.
func (p *Planner) effects(ctx context.Context, list history.List, address string) ([]history.Effect, error) {
	readers, err := p.Readers(ctx)
	if err != nil {
		return nil, err
	}
	servers, err := p.Fleet.List(ctx)
	if err != nil {
		return nil, err
	}
	out := append(readerEffects(list, servers, readers), serverEffects(list, servers, readers, address)...)
	for _, s := range p.Slots.Status() {
		out = append(out, list.ForSlot(s.Name, s.File))
	}
	return out, nil
}

// readerEffects returns what the last history of a list does to the clients that are not managed servers.
func readerEffects(list history.List, servers []fleet.Listed, readers []api.Reader) (out []history.Effect) {
	for _, r := range readers {
		if !slices.ContainsFunc(servers, func(s fleet.Listed) bool { return isServer(r, s) }) {
			out = append(out, list.ForPosition("replica", r.Name, r.Sent))
		}
	}
	return out
}

// isServer reports whether a client is a managed server.
func isServer(r api.Reader, s fleet.Listed) bool {
	uuid := s.UUID
	if s.State != nil {
		uuid = s.State.UUID
	}
	return strings.EqualFold(uuid, cmp.Or(r.UUID, history.MariaServer(r.ServerID)))
}

// serverEffect returns what the last history of a list does to a managed server that is not its source.
// A connected server will also apply what it was sent.
func serverEffect(list history.List, s fleet.Listed, readers []api.Reader) history.Effect {
	e := history.Effect{Kind: "server", Name: s.Name}
	if s.State != nil {
		e = list.ForServer(s.Name, s.State.Executed)
	}
	i := slices.IndexFunc(readers, func(r api.Reader) bool { return isServer(r, s) })
	if i >= 0 && (s.State == nil || e.Continues && readers[i].Sent.After(list.Get(list.Current()).Fork)) {
		e = list.ForPosition(e.Kind, e.Name, readers[i].Sent)
	}
	switch {
	case s.State == nil && i < 0:
		e.Text = "unknown, because it does not answer. Make sure that no application writes to it"
	case s.State == nil:
		e.Text += ". It does not answer: make sure that no application writes to it"
	case !s.State.ReadOnly:
		e.Text += ". It STILL ACCEPTS WRITES, which the new history will lack"
	}
	return e
}

// serverEffects returns what the last history of a list does to the managed servers. address is that of its
// source.
func serverEffects(
	list history.List, servers []fleet.Listed, readers []api.Reader, address string,
) (out []history.Effect) {
	next, managed := list.Get(list.Current()).Server, false
	for _, s := range servers {
		e := serverEffect(list, s, readers)
		if s.Address() == address || s.State != nil && strings.EqualFold(s.State.UUID, next) {
			managed, e.Continues, e.Text = true, true, "becomes the source"
			if s.Address() != address && !strings.EqualFold(next, s.UUID) {
				e.Text += ". With a new identity, it gets no automatic failover until `kingbus server remove " +
					input.Shell(s.Name) + "` and `kingbus server add`"
			}
		}
		out = append(out, e)
	}
	if len(servers) > 0 && !managed {
		out = append(out, history.Effect{
			Kind: "server", Name: address, Continues: true,
			Text: "becomes the source, but is not managed. Until `kingbus server add`, kingbus can neither replace " +
				"it nor rebuild other servers from it",
		})
	}
	return out
}
