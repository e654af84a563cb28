package routing

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/health/verdict"
	"kingbus/internal/port/primaryproxy"
	"kingbus/internal/raftlog/meta"
)

// A load balancer ends the sessions of a node that is not ready. That only helps if the fault is the node's own. So a
// node withdraws after three results in this order: its probe fails, the probe of another node succeeds, and its own
// still fails. No cause that all nodes share can have these results. A port without signs of a fault is not probed.

const (
	// withdrawAfter is the least age of a fault at which a node withdraws. contrastTime of it must follow the
	// success of another node.
	withdrawAfter, contrastTime = 5 * time.Second, 3 * time.Second
	// lastingAfter is the age from which the verdict has a fault, although no other node can take over.
	lastingAfter = 12 * time.Second
	// probeEvery is the least time between two probes of a port that works, unless another node needs the result.
	probeEvery = 5 * time.Second
	// returnAfter is how many probes in a row must succeed before a node is ready again.
	returnAfter = 3
)

// staleTarget is the fault of a node whose disk hangs, and that has therefore missed a switch.
const staleTarget primaryproxy.Reason = "stale_target"

// Port is the part of *primaryproxy.Forwarder that Readiness needs.
type Port interface {
	Address() string
	Starting() bool
	Traffic() primaryproxy.Traffic
	Probe(ctx context.Context) primaryproxy.Reason
	Disconnect()
}

// Surroundings is what a node knows besides its port.
type Surroundings struct {
	// Linked means that the leader receives the binlog, and that no switch has fenced the source.
	Linked bool
	// Emergency means that this node forwards without a majority.
	Emergency bool
	// DiskHangs means that this node cannot apply new settings.
	DiskHangs bool
	// LoginFails means that the source did not accept the last regular login of this node.
	LoginFails bool
}

// forwardingReport is the section "forwarding" of the reports.
type forwardingReport struct {
	Target string `json:"target"`
	// Fault is the result of the last probe. Began identifies a series of faults.
	Fault primaryproxy.Reason `json:"fault,omitempty"`
	Began int64               `json:"began,omitempty"`
	// Lasting means that the fault counts for the verdict. Withdrawn means that the node is not ready.
	Lasting   bool `json:"lasting,omitempty"`
	Withdrawn bool `json:"withdrawn,omitempty"`
	// Serves means that open connections get responses despite the fault.
	Serves bool `json:"serves,omitempty"`
	// Starting is Port.Starting.
	Starting bool `json:"starting,omitempty"`
	// Passed has the Began of each node, as it was before the last successful probe.
	Passed map[string]int64 `json:"passed,omitempty"`
}

// Readiness judges the port of a node, and knows the results of the other nodes. It is safe for concurrent use.
type Readiness struct {
	name    string
	port    Port // nil without primary-listen
	log     *slog.Logger
	section meta.Section[*forwardingReport]
	report  atomic.Pointer[forwardingReport]
}

// NewReadiness returns the Readiness of a node. port is nil if the node has none.
func NewReadiness(name string, port Port, reports *meta.Reports, log *slog.Logger) *Readiness {
	r := &Readiness{name: name, port: port, log: log}
	r.section = meta.NewSection[*forwardingReport](reports, "forwarding")
	r.report.Store(&forwardingReport{})
	r.section.Report(r.own)
	return r
}

// own returns the report of this node, or nil. A new target outdates all results at once.
func (r *Readiness) own() *forwardingReport {
	if r.port == nil {
		return nil
	}
	last := r.report.Load()
	if target := r.port.Address(); target != last.Target {
		return &forwardingReport{Target: target}
	}
	if last.Fault == "" && r.port.Starting() { // all nodes share this cause, so it needs no probe
		last = new(*last)
		last.Starting = true
	}
	return last
}

// Of returns the state of a node's port. It has no fault if the node reports nothing.
func (r *Readiness) Of(node string) verdict.Path {
	report, _ := r.section.Of(node)
	if node == r.name {
		report = r.own()
	}
	if report == nil || !report.Lasting {
		return verdict.Path{Node: node, Starting: report != nil && report.Starting}
	}
	return verdict.Path{
		Node: node, Fault: faultText(report.Fault), Withdrawn: report.Withdrawn, Unsure: report.Serves,
		Down: report.Fault == primaryproxy.Draining,
	}
}

func faultText(fault primaryproxy.Reason) string {
	switch fault {
	case primaryproxy.SourceUnreachable:
		return "cannot log in at the source"
	case primaryproxy.SourceBlocks:
		return "is refused by the source"
	case primaryproxy.ResponsesHeld:
		return "cannot verify that kingbus has the commits of the source"
	case primaryproxy.Draining:
		return "is being stopped"
	case primaryproxy.NoMajority, primaryproxy.NoSource, staleTarget:
		return "has not caught up with the leader"
	}
	return "refuses connections with the reason " + string(fault)
}

// Run judges the port until ctx ends.
func (r *Readiness) Run(ctx context.Context, around func() Surroundings) {
	var j judgement
	for notify.Pause(ctx, notify.Next(time.Second)) {
		was := j.Withdrawn
		r.step(ctx, &j, around())
		r.report.Store(new(j.forwardingReport))
		switch {
		case j.Withdrawn && !was:
			r.log.Warn("not ready: this node cannot forward applications, but another one can", "reason", j.Fault,
				"next_step", "check this node's disk, and its network path to the source")
		case was && !j.Withdrawn:
			r.log.Info("the port no longer keeps this node from being ready")
		}
		if j.Withdrawn && !j.Serves && j.successes == 0 && j.Fault != primaryproxy.Draining &&
			j.Fault != primaryproxy.SourceBlocks { // clients without a load balancer would wait for TCP
			r.port.Disconnect()
		}
	}
}

// judgement is the state of the probes at one target.
type judgement struct {
	forwardingReport
	// failing is when the fault began. linked is since when it has lasted with a link, and contrasted since when
	// another node is known not to share it.
	failing, linked, contrasted time.Time
	probed, served              time.Time
	doubt                       bool
	successes                   int
}

// step probes the port if there is a reason for that.
func (r *Readiness) step(ctx context.Context, j *judgement, s Surroundings) {
	target, traffic, now := r.port.Address(), r.port.Traffic(), time.Now()
	// Without a link, a login could take the connection that the leader needs.
	rests := s.Emergency || !s.Linked && target != "" && !j.Withdrawn && !s.DiskHangs
	if rests || target != j.Target {
		*j = judgement{forwardingReport: forwardingReport{Target: target}}
	}
	if rests {
		return
	}
	if traffic.Served {
		j.served = now
	}
	if !s.Linked {
		j.linked = now
	}
	j.doubt = j.doubt || traffic.Doubtful || s.LoginFails
	var asked, spare, stale bool
	faults := map[string]int64{}
	for node, other := range r.section.All() {
		if other == nil {
			continue
		}
		spare = spare || other.Fault == "" || j.Withdrawn && !other.Lasting
		stale = stale || s.DiskHangs && other.Fault == "" && other.Target != "" && other.Target != target
		if other.Fault != "" && other.Fault != primaryproxy.Draining {
			faults[node], asked = other.Began, asked || j.Passed[node] != other.Began
			asked = asked || j.doubt && !other.Lasting // it must not withdraw because of an outdated success
		} else if j.Fault != "" && j.contrasted.IsZero() && other.Passed[r.name] == j.Began {
			j.contrasted = now
		}
	}
	if !spare {
		j.contrasted = time.Time{}
	}
	switch {
	case stale:
		j.fail(staleTarget)
	case target == "", j.Fault != "", asked, j.doubt && now.Sub(j.probed) >= probeEvery:
		if fault := r.port.Probe(ctx); fault != "" {
			j.fail(fault)
		} else {
			j.succeed(faults)
		}
	}
}

func (j *judgement) fail(fault primaryproxy.Reason) {
	now := time.Now()
	if j.Fault == "" {
		j.failing, j.linked, j.Began = now, now, now.UnixNano()
	}
	j.Fault, j.Passed, j.successes = fault, nil, 0
	j.Withdrawn = !j.contrasted.IsZero() && now.Sub(j.contrasted) >= contrastTime && now.Sub(j.failing) >= withdrawAfter
	j.Lasting = j.Withdrawn || now.Sub(j.linked) >= lastingAfter
	j.Serves = fault != staleTarget && now.Sub(j.served) < 2*probeEvery
}

func (j *judgement) succeed(faults map[string]int64) {
	j.successes++
	if !j.Withdrawn || j.successes >= returnAfter {
		report := forwardingReport{Target: j.Target, Passed: faults}
		*j = judgement{forwardingReport: report, probed: time.Now(), served: j.served}
	}
}
