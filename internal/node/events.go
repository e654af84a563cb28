package node

import (
	"time"

	"kingbus/internal/admin/observe"
	"kingbus/internal/health/verdict"
)

// describeSource implements observe.Source.
func (n *Node) describeSource() (string, verdict.Verdict) {
	return n.logins.SourceAddress(), n.monitor.Verdict()
}

// observedLink implements observe.Config.Link.
func (n *Node) observedLink() observe.Link {
	f := n.following.Load()
	if !f.Configured() || f.Setting.Stopped {
		return observe.Link{}
	}
	l := observe.Link{Address: f.Source.Addr(), SemiSync: n.semi.Status(), Stalled: n.monitor.Stalled()}
	if f.Puller == nil {
		l.Error, l.ErrorAt = f.Problem.Error(), time.Now()
		return l
	}
	s := f.Puller.Status()
	l.Connected, l.Heard, l.Error, l.ErrorAt = s.Connected, s.LastHeard, s.Error, s.ErrorAt
	if last, err := n.servers.Store.Switch(); err == nil && last != nil { // the Runner logs the error
		l.Switching = !last.Ended()
	}
	if advice := n.reach.Advice(); advice.Operator {
		l.Objection = advice.Text
	}
	return l
}
