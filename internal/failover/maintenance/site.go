package maintenance

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/cluster"
)

// The codes of the refusals.
const (
	Majority = "majority"
	Replica  = "replica"
)

// Refusal is something that a restart of the machine would stop, and that waiting does not change.
type Refusal struct {
	// Code is majority or replica.
	Code string `json:"code"`
	Text string `json:"text"`
}

// site is what a node knows about the cluster and the servers. Its methods do no I/O.
type site struct {
	node string
	// own names the managed servers of this machine. unmanaged means that it has a source which kingbus cannot move.
	own       []string
	unmanaged bool
	present   roster.Maintenance
	members   []cluster.MemberStatus
	servers   []fleet.Listed
	// applied and stored are the log and the binlog of a moment ago. Under load, nobody ever has the newest ones.
	applied uint64
	stored  gtid.Set
	// busy is the work that needs this machine, or "".
	busy string
}

// other returns the maintenance of another machine. It is zero if there is none, or if that machine is overdue and
// down: it then counts as missing.
func (s site) other() roster.Maintenance {
	m := s.present
	i := slices.IndexFunc(s.members, func(n cluster.MemberStatus) bool { return n.Name == m.Node })
	if i < 0 || m.Node == s.node || m.Quiet() == 0 && !s.members[i].Up {
		return roster.Maintenance{}
	}
	return m
}

// hasSource reports whether the source is a managed server of this machine.
func (s site) hasSource() bool {
	return slices.ContainsFunc(s.servers, func(l fleet.Listed) bool { return l.Source && s.isOwn(l) })
}

func (s site) isOwn(l fleet.Listed) bool { return slices.Contains(s.own, l.Name) }

// spares returns the replicas on other machines that could become the source, and why the others could not.
func (s site) spares() (fit []fleet.Listed, obstacles []string) {
	for _, l := range s.servers {
		switch {
		case l.Source || s.isOwn(l):
		case l.Error != "" || l.Obstacle != "":
			obstacles = append(obstacles, l.Name+": "+cmp.Or(l.Error, l.Obstacle))
		default:
			fit = append(fit, l)
		}
	}
	return fit, obstacles
}

// isHeldUp reports whether only a lock or a backlog keeps a replica on another machine from becoming the source.
func (s site) isHeldUp(l fleet.Listed) bool {
	lasting := func(f health.Finding) bool {
		return f.ID != "server_locked" && f.ID != "applier_blocked" && f.ID != "applier_lag"
	}
	blocking := l.Findings.Open().With(health.BlocksSwitchover)
	return !l.Source && !s.isOwn(l) && len(blocking) > 0 && !slices.ContainsFunc(blocking, lasting)
}

func (s site) hasCaughtUp(l fleet.Listed) bool { return l.Lacks.Subtract(s.stored).Equal(l.Lacks) }

// judge returns what the restart of this machine has to wait for, or else what it would stop.
func (s site) judge() (waits string, refusals []Refusal) {
	if m := s.other(); m.Node != "" {
		return fmt.Sprintf("the end of the maintenance of %s, by its restart or by `kingbus maintenance --end` there",
			m.Node), nil
	}
	fit, _ := s.spares()
	i := slices.IndexFunc(s.members, func(m cluster.MemberStatus) bool {
		return !m.Self && !m.Learner && works(m) && (m.Installing != nil || m.Applied < s.applied)
	})
	switch {
	case s.busy != "":
		waits = s.busy
	case i >= 0:
		waits = "the node " + s.members[i].Name + " to catch up"
	case len(fit) > 0 && !slices.ContainsFunc(fit, s.hasCaughtUp):
		waits = "the replica " + fit[0].Name + " to catch up"
	}
	if held := slices.IndexFunc(s.servers, s.isHeldUp); len(fit) == 0 && held >= 0 && s.hasSource() {
		return "the replica " + s.servers[held].Name + ": " + s.servers[held].Obstacle, nil
	}
	if s.busy != "" { // a switch or a rebuild changes what the servers show
		return waits, nil
	}
	return waits, s.refusals()
}

// unconfirmed returns a voter on which the judgement has relied, and that now lacks the entry applied, or "".
func (s site) unconfirmed(now []cluster.MemberStatus) string {
	for _, m := range s.members {
		has := func(n cluster.MemberStatus) bool { return n.Name == m.Name && max(n.Applied, n.Match) >= s.applied }
		if !m.Self && !m.Learner && works(m) && !slices.ContainsFunc(now, has) {
			return m.Name
		}
	}
	return ""
}

func works(m cluster.MemberStatus) bool { return (m.Up || m.Self) && !m.Hangs && !m.Full }

func (s site) refusals() (all []Refusal) {
	var missing []string
	voters, staying := 0, 0
	for _, m := range s.members {
		if !works(m) && !m.Self {
			missing = append(missing, m.Name)
		}
		if !m.Learner {
			voters++
		}
		if !m.Learner && !m.Self && works(m) {
			staying++
		}
	}
	lost := ""
	if len(missing) > 0 {
		lost = fmt.Sprintf(". Missing nodes: %s. If such a machine does not return, run `kingbus node remove %s`, and "+
			"add another one", strings.Join(missing, ", "), missing[0])
	}
	if 2*staying <= voters {
		all = append(all, Refusal{Majority, fmt.Sprintf("only %d of %d voters would remain, so the cluster would "+
			"store no binlog, and commits would wait with semi-sync%s", staying, voters, lost)})
	}
	fit, obstacles := s.spares()
	switch why := strings.Join(append([]string{""}, obstacles...), "; "); {
	case s.unmanaged:
		all = append(all, Refusal{Replica, "the source runs on this machine, and kingbus does not move it, so " +
			"applications could not write"})
	case s.hasSource() && len(fit) == 0:
		all = append(all, Refusal{Replica, "no replica on another machine can become the source, so applications " +
			"could not write" + why + lost})
	case len(missing) > 0 && len(s.own) > 0 && (len(fit) == 0 || len(fit) == 1 && s.hasSource()):
		all = append(all, Refusal{Replica, "a node is missing already, and this restart would also take away the " +
			"last replica" + lost})
	}
	return all
}

// unfinished returns what this machine still has to do after its maintenance, or "".
func (s site) unfinished() string {
	if s.busy != "" { // a failover may be taking the role of its server
		return s.busy
	}
	for _, l := range s.servers {
		switch {
		case !slices.Contains(s.present.Servers, l.Name):
		case l.State == nil:
			return "the server " + l.Name + " to respond: " + l.Error
		case l.Source:
		case !l.State.Replicating:
			return "the server " + l.Name + " to replicate: see `kingbus server list`"
		case !s.hasCaughtUp(l) && !l.Findings.Contains("replication_delay"):
			return "the server " + l.Name + " to catch up"
		}
	}
	return ""
}

// nextLeader returns another voter that can lead, or "".
func (s site) nextLeader() string {
	for _, m := range s.members {
		if !m.Self && !m.Learner && m.Up && m.Unfit(s.applied) == "" {
			return m.Name
		}
	}
	return ""
}
