package webhook

import (
	"cmp"
	"maps"
	"slices"

	"kingbus/internal/admin/check"
	"kingbus/internal/health"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/settings/config"
)

// report is what a node with an address or a corrupt log tells the others.
type report struct {
	// Errors has an entry for each address that is set, by the key of the setting. It is "" if nothing fails.
	Errors map[string]string `json:"errors"`
	// Conditions are those about the node itself. The leader cannot see all of them.
	Conditions []condition `json:"conditions,omitempty"`
}

func (n *Notifier) publish(node string, present []condition) {
	r := &report{Errors: map[string]string{}}
	for _, t := range []*target{&n.hook, &n.beat} {
		if err := cmp.Or(t.invalid, t.failed, t.skipped); err != nil {
			r.Errors[t.key] = err.Error()
		} else if t.isSet() {
			r.Errors[t.key] = ""
		}
	}
	for _, c := range present {
		if c.Name == node && c.Code != noLeader && len(r.Conditions) < maxItems {
			r.Conditions = append(r.Conditions, c)
		}
	}
	n.own.Store(r)
}

// publishLog is publish for a node without addresses. It reports only a corrupt log, so that `kingbus check` shows
// that on every node.
func (n *Notifier) publishLog() {
	if !n.cfg.Corrupt() {
		n.own.Store(nil)
		return
	}
	v := n.cfg.View()
	n.publish(v.Node, []condition{v.ofNode(logCorrupt)})
}

// corruptLogs returns a finding for each other node that reports a corrupt log.
func (n *Notifier) corruptLogs(members []cluster.MemberStatus) (out []health.Finding) {
	corrupt := func(c condition) bool { return c.Code == logCorrupt }
	for _, m := range members {
		if r, _ := n.reports.Of(m.Name); r != nil && m.Up && !m.Self && slices.ContainsFunc(r.Conditions, corrupt) {
			out = append(out, check.CorruptLog(m.Name))
		}
	}
	return out
}

// reported returns what the other nodes say about themselves.
func (n *Notifier) reported() (out []condition) {
	for _, r := range n.reports.All() {
		if r != nil {
			out = append(out, r.Conditions...)
		}
	}
	return out
}

// Findings returns a finding for each node whose requests fail, or that lacks an address which another node has.
// It adds the corrupt logs of the other nodes.
func (n *Notifier) Findings(members []cluster.MemberStatus) (out []health.Finding) {
	out = n.corruptLogs(members)
	errorsOf := func(m cluster.MemberStatus) map[string]string {
		r := n.own.Load()
		if !m.Self {
			r, _ = n.reports.Of(m.Name)
		}
		return cmp.Or(r, &report{}).Errors
	}
	anywhere := map[string]string{}
	for _, m := range members {
		maps.Copy(anywhere, errorsOf(m))
	}
	kinds := map[string]health.Finding{
		config.NotifyURL:    {ID: "notify_fails"},
		config.HeartbeatURL: {ID: "heartbeat_fails"},
	}
	for _, key := range config.URLKeys() {
		_, wanted := anywhere[key]
		for _, m := range members {
			cause, has := errorsOf(m)[key]
			if wanted && !has && !m.Learner {
				cause = "only other nodes have this setting"
			}
			if cause != "" && (m.Up || m.Self) {
				out = append(out, health.Finding{
					ID: kinds[key].ID, About: health.AboutNode, Name: m.Name, Brief: "cannot notify",
					Text: "it cannot call its " + key + ": " + cause,
					Next: "check the address of `kingbus notify set`, or " + key + "-file on that node, and run " +
						"`kingbus notify test` there",
				})
			}
		}
	}
	return out
}
