package check

import (
	"maps"
	"slices"
	"strings"

	"kingbus/internal/health"
)

// This file judges what `kingbus server install` and `kingbus backup schedule` set up. Its findings are remarks, so
// they raise no alarm. WithAlike turns most of them into obstacles.

// Setup is what a node that runs under systemd has found out about its machine.
type Setup struct {
	// Servers has the running servers whose units the node knows.
	Servers []Installed `json:"servers,omitempty"`
	// Timer means that the backup timer is enabled and active. Scheduled means that it should be, and NoTimer that the
	// operator has declined it.
	Timer     bool `json:"timer,omitempty"`
	Scheduled bool `json:"scheduled,omitempty"`
	NoTimer   bool `json:"no_timer,omitempty"`
}

// Installed describes a server on the machine of a node.
type Installed struct {
	// Name is "" if the server is not managed.
	Name string `json:"name,omitempty"`
	// Earlier means that it was set up without a note, so what it lacks may have been declined.
	Earlier bool `json:"earlier,omitempty"`
	// Lacks has the missing parts in words, and Command adds them.
	Lacks      []string     `json:"lacks,omitempty"`
	Command    string       `json:"command"`
	Overridden []Overridden `json:"overridden,omitempty"`
}

// Overridden is a line of the operator that has no effect. Needed means that kingbus needs the value that wins.
type Overridden struct {
	Text   string `json:"text"`
	Fix    string `json:"fix"`
	Needed bool   `json:"needed,omitempty"`
}

const scheduleCommand = "kingbus backup schedule"

func onMachine(node string) string { return "run that as root on the machine of the node " + node }

// OfSetups returns what the machines are known to lack.
func OfSetups(s Servers) (all health.Findings) {
	nodes := slices.Sorted(maps.Keys(s.Machines))
	// One timer beside a server is lost with that server. One elsewhere belongs to a backup machine.
	timers, elsewhere := 0, false
	for _, m := range s.Machines {
		if m.Setup != nil && m.Setup.Timer {
			timers, elsewhere = timers+1, elsewhere || len(m.Setup.Servers) == 0
		}
	}
	for _, node := range nodes {
		m := s.Machines[node].Setup
		if m == nil {
			continue
		}
		for _, x := range m.Servers {
			all = append(all, x.findings(node)...)
		}
		needed := timers == 1 && !elsewhere && len(m.Servers) > 0 || timers == 0 && m.Scheduled
		if needed && !m.Timer && !m.NoTimer {
			all = append(all, hintIf(slices.ContainsFunc(m.Servers, Installed.earlier), health.Finding{
				ID: "timer_missing", Command: scheduleCommand, Detail: node,
				Text: "the machine of the node " + node + " has no active backup timer, and the cluster has too few " +
					"to go on after the loss of a machine",
				Next: onMachine(node) + ". It asks for the password of " + health.BackupUser,
			}))
		}
	}
	for i, f := range all {
		f.Effects, f.Acceptable = health.Remark, true
		if f.Accepted = s.Accepted.Covers(f); f.Accepted {
			f.Effects, f.Goals = health.Warning, goals(health.Failover)
		}
		all[i] = f
	}
	return all
}

func (x Installed) earlier() bool { return x.Earlier }

// hintIf gives a finding the code that fails no goal, if a healthy site can have it.
func hintIf(healthy bool, f health.Finding) health.Finding {
	if healthy {
		f.ID = "machine_hint"
	}
	return f
}

func (x Installed) findings(node string) (all health.Findings) {
	if x.Name == "" {
		return health.Findings{{
			ID: "machine_incomplete", Detail: node, Command: "kingbus server prepare REPLICA",
			Text: "the server on the machine of the node " + node + " is set up for kingbus, but is not managed",
			Next: "REPLICA is its address, and " + prepareLogin,
		}}
	}
	if lacks := strings.Join(x.Lacks, "; "); lacks != "" {
		all = append(all, hintIf(x.Earlier, health.Finding{
			ID: "machine_incomplete", Server: x.Name, Detail: x.Name + ": " + lacks,
			Text: "its machine lacks " + lacks, Command: x.Command, Next: onMachine(node),
		}))
	}
	for _, line := range x.Overridden {
		all = append(all, hintIf(line.Needed, health.Finding{
			ID: "option_overridden", Server: x.Name, Text: line.Text, Next: line.Fix, Detail: x.Name + ": " + line.Text,
		}))
	}
	return all
}

// setups adds what the machines lack, and which of them are unknown.
func (f *findings) setups(c Cluster) {
	f.warn(OfSetups(c.Servers)...)
	known, voters, timer := map[string]bool{}, 0, false
	var silent, unknown []string
	for _, member := range c.Members {
		m, answered := c.Servers.Machines[member.Name]
		if !member.Learner {
			voters++
		}
		if !answered {
			silent = append(silent, member.Name)
		} else if m.Setup != nil {
			timer = timer || m.Setup.Timer || m.Setup.NoTimer || m.Setup.Scheduled
			for _, x := range m.Setup.Servers {
				known[x.Name] = true
			}
		}
	}
	for _, s := range append([]Server{c.Servers.Source}, c.Servers.Replicas...) {
		if s.Managed && s.Error == "" && !known[s.Name] && c.Servers.Machines != nil {
			unknown = append(unknown, s.Name)
		}
	}
	remark := func(applies bool, found health.Finding) {
		found.Effects = health.Remark
		if applies {
			f.warn(found)
		}
	}
	remark(len(unknown) > 0, health.Finding{
		ID: "machine_unknown",
		Text: "nothing is known about the handover, the option files and the timer of " + someOf(unknown) +
			", because no node of this version shares a systemd with such a server",
		Next: "if it has a machine of its own, check that yourself: see docs/prepare.md#set-up-the-machines",
	})
	if len(known) == 0 { // containers and managed services need none of this
		return
	}
	remark(len(silent) > 0, health.Finding{
		ID: "machine_unknown", Unknown: true, Text: "these nodes have not described their machines: " + someOf(silent),
		Next: "start each one, and check again. If one is lost for good, remove it with `kingbus node remove NAME`",
	})
	remark(len(silent) == 0 && len(unknown) > 0 && voters == 2, health.Finding{
		ID:   "machine_incomplete",
		Text: "the cluster has only two voters, and no node on the machine of " + someOf(unknown),
		Next: "make that machine a node, with the first command of docs/add-machine.md",
	})
	// With recent backups, the site has a backup machine, or a job of its own.
	a := c.Archive
	remark(!timer && a != nil && a.Backups != nil && (!a.Backups.Any() || a.Backups.Old), health.Finding{
		ID: "machine_hint", Text: "no machine has a backup timer, and the archive has no recent backup",
		Command: scheduleCommand, Next: "run that as root on each database machine, unless you have other backups",
	})
}
