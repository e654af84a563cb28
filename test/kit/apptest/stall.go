package apptest

import (
	"syscall"
	"time"

	"kingbus/test/kit/child"
)

// Victim is a process of a site that a test can stall.
type Victim struct {
	Name          string
	pause, resume func()
}

// Stall stops the process for a while, as a busy hypervisor does.
func (v Victim) Stall(d time.Duration) {
	v.pause()
	defer v.resume()
	time.Sleep(d)
}

// group stalls a process with its children, because a container runs its program as a child. It does nothing after
// they have ended.
func group(name string, p *child.Process) Victim {
	send := func(sig syscall.Signal) func() {
		return func() {
			if !p.Ended() {
				_ = syscall.Kill(-p.Cmd.Process.Pid, sig) // it may have ended just now
			}
		}
	}
	return Victim{name, send(syscall.SIGSTOP), send(syscall.SIGCONT)}
}

// Victims returns the processes that take part in a payment, named by their present roles. Go's workers are missing,
// because they run in the process of the test.
func (p *Payers) Victims() []Victim {
	s := p.site
	all := []Victim{
		{"the source", s.Source.Pause, s.Source.Resume},
		{"the replica", s.Replica.Pause, s.Replica.Resume},
		group("HAProxy", s.proxy.Process),
	}
	leader := s.AwaitLeader()
	for _, name := range s.Names {
		n := s.Nodes[name]
		if n == leader {
			name += ", the leader"
		}
		all = append(all, group(name, n.Proc))
	}
	for _, process := range p.processes {
		all = append(all, group(process.Name, process.Process))
	}
	return all
}
