// Package maintenance makes one machine at a time safe to restart.
//
// The node of that machine stores a roster.Maintenance, which is the grant, and then moves the source and the leader
// away. While the record exists, no switchover and no placement brings either role back. Only that node removes it:
// after a new start of the machine, or at the word of an operator, and once its node and its servers have caught up.
// A restart of the node alone does not count, because package upgrades cause that before the reboot. If that node is
// removed, the leader removes the record.
package maintenance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/base/lookup"
	"kingbus/internal/base/machine"
	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/variable"
)

const (
	// DefaultQuiet is the default of Request.Seconds.
	DefaultQuiet = time.Hour
	// MaxQuiet is the limit of Request.Seconds.
	MaxQuiet = 7 * 24 * time.Hour
	// catchUpTime is how far a node or a replica may be behind, and still count as caught up.
	catchUpTime = 5 * time.Second
	lookEvery   = time.Second
	// electionTime is how long a request waits for a majority.
	electionTime = 15 * time.Second
)

// Request asks for the maintenance of the machine of the node that gets it. Repeat it until Progress.Done.
type Request struct {
	// End ends the maintenance without a restart of the machine.
	End bool `json:"end,omitempty"`
	// Servers are managed servers of the machine, in addition to those that have one of its addresses.
	Servers []string `json:"servers,omitempty"`
	// Seconds is how long the absence of the machine raises no alert. The default is an hour.
	Seconds float64 `json:"seconds,omitempty"`
	// Despite has the codes of the refusals that the operator accepts.
	Despite []string `json:"despite,omitempty"`
}

// Check returns an error if a field has an invalid value.
func (q Request) Check() error {
	if q.Seconds < 0 || q.Seconds > MaxQuiet.Seconds() {
		return errors.New("the time limit must be between 0 and 7 days")
	}
	return nil
}

// Progress is the response to a Request.
type Progress struct {
	// Done means that the machine may restart, or that its maintenance has ended.
	Done bool `json:"done"`
	// Waits says for what the request is waiting.
	Waits string `json:"waits,omitempty"`
	// Refusals are those that Request.Despite does not name. Nothing was changed then.
	Refusals []Refusal `json:"refusals,omitempty"`
	// Node is the node of the machine. Source and Leader have taken these roles from it.
	Node   string `json:"node"`
	Source string `json:"source,omitempty"`
	Leader string `json:"leader,omitempty"`
	// Until is when the absence of the machine begins to raise alerts.
	Until time.Time `json:"until,omitzero"`
}

// Config has what a Keeper needs.
type Config struct {
	Name  string // of this node
	Log   *slog.Logger
	Fleet *fleet.Fleet
	Group *cluster.Node
	// Boot identifies the present start of the machine. It is "" if that is unknown.
	Boot string
	// InPod means that Kubernetes decides when this node stops.
	InPod bool
	// Marker is a file that exists during the maintenance, and keeps the backup timer of the machine from starting.
	// Backup is a directory that exists while that timer makes or tests a backup. Both are "" without systemd.
	Marker, Backup string
	// MoveAway is switchover.Commands.MoveAway.
	MoveAway func(context.Context, mysqlctl.Server) (to string, err error)
	// Announce tells the next leader the cause of a transfer.
	Announce func(ctx context.Context, cause string) (withdraw func())
	// Note records an event.
	Note func(ctx context.Context, what string)
}

// Keeper begins and ends the maintenance of this machine. It is safe for concurrent use.
type Keeper struct {
	cfg Config
	mu  sync.Mutex // one step at a time
	// marking keeps an old look at the record from undoing a newer one.
	marking sync.Mutex
}

// New returns a Keeper.
func New(cfg Config) *Keeper { return &Keeper{cfg: cfg} }

// Step does as much of a request as is possible now.
func (k *Keeper) Step(ctx context.Context, q Request) (Progress, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	p := Progress{Node: k.cfg.Name}
	if k.cfg.InPod {
		return p, errors.New("this node runs in a pod, whose machine Kubernetes manages: use `kubectl drain`")
	}
	if format := k.cfg.Group.Format(); format < formats.Maintenance {
		return p, meta.TooEarly("a maintenance", formats.Maintenance, format)
	}
	limited, cancel := context.WithTimeout(ctx, electionTime)
	defer cancel()
	if err := k.cfg.Fleet.Stream.CatchUp(limited); err != nil {
		return p, fmt.Errorf("no majority of the nodes responds: %w. Start the missing nodes. If they do not return, "+
			"see docs/outage/majority-lost.md", err)
	}
	var err error
	if q.End {
		err = k.end(ctx, &p)
	} else {
		err = k.begin(ctx, q, &p)
	}
	return p, errors.Join(err, k.mark())
}

// mark creates or removes Config.Marker, as the record says.
func (k *Keeper) mark() (err error) {
	k.marking.Lock()
	defer k.marking.Unlock()
	switch {
	case k.cfg.Marker == "":
	case k.cfg.Fleet.Now().Maintenance().Node == k.cfg.Name:
		err = os.WriteFile(k.cfg.Marker, nil, 0o600)
	default:
		err = machine.Remove(k.cfg.Marker)
	}
	if err != nil {
		return fmt.Errorf("tell the backup timer of this machine about the maintenance: %w", err)
	}
	return nil
}

// look returns the site as soon as unmet returns "" for it, or after catchUpTime.
func (k *Keeper) look(ctx context.Context, own []string, unmet func(site) string) (s site, err error) {
	f := k.cfg.Fleet
	s = site{node: k.cfg.Name, own: own, applied: k.cfg.Group.Status().Applied, stored: f.Stream.Status().Executed}
	if _, known := f.LastSource(); !known && f.Host.Link().Address != "" {
		s.unmanaged = lookup.IsOwn(ctx, f.Stream.Status().Source.Host)
	}
	for late := time.Now().Add(catchUpTime); ; {
		before := k.busy(ctx, nil) // if a switch ends during the listing, that shows the former roles
		if s.servers, err = f.List(ctx); err != nil {
			return s, err
		}
		s.members, s.present, s.busy = k.cfg.Group.Members(), f.Now().Maintenance(), cmp.Or(before, k.busy(ctx, own))
		if unmet(s) == "" || time.Now().After(late) || !notify.Pause(ctx, lookEvery/2) {
			return s, ctx.Err()
		}
	}
}

// busy returns the work that a restart of this machine would break, or "".
func (k *Keeper) busy(ctx context.Context, own []string) string {
	now := k.cfg.Fleet.Now()
	switch {
	case now.Idle() != nil:
		return "the end of the switchover or the failover"
	case now.Rewinding():
		return "the end of a rewind"
	}
	for _, s := range now.Managed() {
		donates := false
		if slices.Contains(own, s.Name) && !s.Maria() {
			// A server that does not respond is not being copied.
			_ = k.cfg.Fleet.Polling().On(ctx, s, func(c mysqlctl.Conn) (err error) {
				donates, err = c.Donates(ctx)
				return err
			})
		}
		if donates {
			return "the end of the backup or the rebuild that copies " + s.Name
		}
		if slices.Contains(own, s.Name) && now.Of(s.Name).Copying != (roster.Copying{}) {
			return "the end of the rebuild of " + s.Name
		}
	}
	return ""
}

// runningBackup returns the work of this machine's timer, or "".
func (k *Keeper) runningBackup() string {
	if _, err := os.Stat(k.cfg.Backup); errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	return "the end of the backup on this machine"
}

// ownServers returns the names of the servers of this machine.
func (k *Keeper) ownServers(ctx context.Context, named []string) ([]string, error) {
	for _, name := range named {
		if _, err := k.cfg.Fleet.Store.Server(name); err != nil {
			return nil, err
		}
	}
	names := slices.Clone(named)
	for _, s := range k.cfg.Fleet.Local(ctx) {
		names = append(names, s.Name)
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

func (k *Keeper) begin(ctx context.Context, q Request, p *Progress) error {
	own, err := k.ownServers(ctx, q.Servers)
	if err != nil {
		return err
	}
	if p.Waits = k.runningBackup(); p.Waits != "" {
		return nil
	}
	source, _ := k.cfg.Fleet.LastSource()
	stays := source.Unguarded != "" || k.cfg.Fleet.Host.Variables().Failover == variable.FailoverFollow
	s, err := k.look(ctx, own, func(s site) string {
		if s.other().Node != "" || s.busy != "" { // that takes long, so the operator hears of it at once
			return ""
		}
		waits, _ := s.judge()
		return waits
	})
	if err != nil {
		return err
	}
	s.unmanaged = s.unmanaged || stays && s.hasSource()
	p.Waits, p.Refusals = s.judge()
	p.Refusals = slices.DeleteFunc(p.Refusals, func(r Refusal) bool { return slices.Contains(q.Despite, r.Code) })
	if p.Waits != "" || len(p.Refusals) > 0 {
		return nil
	}
	now := time.Now().UTC()
	p.Until = now.Add(cmp.Or(time.Duration(q.Seconds*float64(time.Second)), DefaultQuiet))
	grant := roster.Maintenance{Node: s.node, Servers: own, Boot: k.cfg.Boot, Began: now, Until: p.Until}
	if err := k.replace(ctx, s.present, grant); errors.Is(err, roster.ErrChanged) {
		p.Waits = "another machine, which has asked first"
		return nil
	} else if err != nil {
		return err
	}
	err = k.mark() // from now on, no backup begins
	if p.Waits = cmp.Or(k.awaitWitnesses(ctx, s), k.runningBackup()); p.Waits == "" && err == nil {
		err = k.moveRoles(ctx, s, source, p)
	}
	if p.Waits != "" || err != nil {
		// The request may have been cancelled.
		return errors.Join(err, k.replace(context.WithoutCancel(ctx), grant, s.present))
	}
	k.cfg.Note(ctx, "the machine of node "+s.node+" is in maintenance")
	p.Done = true
	return nil
}

// awaitWitnesses waits until each voter that counts as working has applied the grant. A node that has just died still
// looks up for some seconds. The result is what the request has to wait for, or "".
func (k *Keeper) awaitWitnesses(ctx context.Context, s site) string {
	s.applied = k.cfg.Group.Status().Applied
	for late := time.Now().Add(catchUpTime); ; {
		silent := s.unconfirmed(k.cfg.Group.Members())
		if silent == "" {
			return ""
		}
		if time.Now().After(late) || !notify.Pause(ctx, lookEvery/10) {
			return "the node " + silent + " to respond"
		}
	}
}

// moveRoles moves the source first, because that step can be refused, and then nothing must have changed.
func (k *Keeper) moveRoles(ctx context.Context, s site, source mysqlctl.Server, p *Progress) (err error) {
	if fit, _ := s.spares(); s.hasSource() && !s.unmanaged && len(fit) > 0 {
		if p.Source, err = k.cfg.MoveAway(ctx, source); err != nil {
			return fmt.Errorf("the machine is not in maintenance, because the switchover has failed: %w", err)
		}
	}
	s.members = k.cfg.Group.Members()
	leads := slices.ContainsFunc(s.members, func(m cluster.MemberStatus) bool { return m.Self && m.Leader })
	if to := s.nextLeader(); leads && to != "" {
		withdraw := k.cfg.Announce(ctx, "maintenance of "+s.node)
		if err := k.cfg.Group.HandOverTo(ctx, to); err != nil {
			withdraw()
			return fmt.Errorf("the machine is not in maintenance, because %s has not become the leader: %w. Run the "+
				"command again", to, err)
		}
		p.Leader = to
	}
	return nil
}

// replace stores a record, or returns roster.ErrChanged if the present one is not the one that the caller has seen.
func (k *Keeper) replace(ctx context.Context, seen, next roster.Maintenance) error {
	ctx, cancel := context.WithTimeout(ctx, fleet.SlowTime)
	defer cancel()
	return k.cfg.Fleet.Store.Update(ctx, func(now *roster.Roster) (roster.Change, error) {
		switch m := now.Maintenance(); {
		case m.Node != seen.Node || !m.Began.Equal(seen.Began):
			return nil, roster.ErrChanged
		case next.Node == "":
			return roster.Change{formats.MaintenanceKey: nil}, nil
		}
		return roster.Change{formats.MaintenanceKey: meta.Encode(next)}, nil
	})
}

// end handles Request.End. Run finishes it if the client does not wait.
func (k *Keeper) end(ctx context.Context, p *Progress) (err error) {
	m := k.cfg.Fleet.Now().Maintenance()
	if m.Node != k.cfg.Name {
		p.Done = true
		return nil
	}
	if !m.Ending {
		m.Ending = true
		if err := k.replace(ctx, m, m); err != nil {
			return err
		}
	}
	p.Waits, err = k.finish(ctx, m)
	p.Done = err == nil && p.Waits == ""
	return err
}

// finish removes the record once the servers have caught up. The caller has let the node catch up.
func (k *Keeper) finish(ctx context.Context, m roster.Maintenance) (waits string, _ error) {
	s, err := k.look(ctx, nil, site.unfinished)
	if waits = s.unfinished(); err != nil || waits != "" {
		return waits, err
	}
	if err := k.replace(ctx, m, roster.Maintenance{}); err != nil {
		return "", err
	}
	k.cfg.Note(ctx, "the maintenance of the machine of node "+m.Node+" has ended")
	return "", nil
}

// Run ends the maintenance of this machine after its restart, until ctx ends. It returns nil.
func (k *Keeper) Run(ctx context.Context) error {
	for notify.Pause(ctx, notify.Next(lookEvery)) {
		switch m := k.cfg.Fleet.Now().Maintenance(); {
		case m.Node == "":
		case k.isOver(m):
			k.tryToFinish(ctx)
		case k.isOrphan(m):
			_ = k.replace(ctx, m, roster.Maintenance{}) // the next look tries again
		}
		_ = k.mark() // the next look tries again, and Step reports the error
	}
	return nil
}

// isOrphan reports whether this node leads, and the node of a maintenance was removed.
func (k *Keeper) isOrphan(m roster.Maintenance) bool {
	isIts := func(n cluster.MemberStatus) bool { return n.Name == m.Node }
	return k.cfg.Group.Leading() != nil && !slices.ContainsFunc(k.cfg.Group.Members(), isIts)
}

func (k *Keeper) isOver(m roster.Maintenance) bool {
	return m.Node == k.cfg.Name && (m.Ending || m.Boot != k.cfg.Boot)
}

func (k *Keeper) tryToFinish(ctx context.Context) {
	k.mu.Lock()
	defer k.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	waits, err := "", k.cfg.Fleet.Stream.CatchUp(ctx)
	if m := k.cfg.Fleet.Now().Maintenance(); err == nil && k.isOver(m) {
		waits, err = k.finish(ctx, m)
	}
	if err != nil || waits != "" {
		k.cfg.Log.Debug("the maintenance cannot end yet", "waits", waits, "error", err)
	}
}
