package node

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"kingbus/internal/admin/check"
	"kingbus/internal/base/formats"
	"kingbus/internal/base/lookup"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/raftlog/vfs"
)

// This file has what concerns a node that shares its machine with servers or with other nodes.

const (
	// requestMachine gives any node a list of serverFiles, and asks for its check.Machine.
	requestMachine = "machine"
	machineTime    = 2 * time.Second
)

// avoidsLoopback implements lookup.Route.Avoid. A new cluster gets its first settings before its identity.
func (n *Node) avoidsLoopback() bool {
	return !n.stream.HasIdentity() || n.variables.AvoidsLoopback()
}

// loopbackServers returns the servers that would take this node's clients for local ones, unless it avoidsLoopback.
func (n *Node) loopbackServers(logins []check.Login) (addresses []string) {
	from := n.variables.Values().ReadsFrom
	reads := n.cfg.Reads.User != "" || len(n.users.Table().ReadsUsers()) > 0
	if reads && n.route.Loops(from) {
		addresses = append(addresses, from)
	}
	for _, l := range logins {
		if (n.cfg.PrimaryListen != "" || reads && from == "") && n.route.Loops(l.Address) {
			addresses = append(addresses, l.Address)
		}
	}
	slices.Sort(addresses)
	return slices.Compact(addresses)
}

// protecting implements upload.Config.Protecting. Each new cluster avoids loopback, but only some have a need for it.
func (n *Node) protecting() uint16 {
	r := n.rehearsal.Load()
	if r == nil {
		return 0
	}
	avoids := r.report.Load().Avoids
	for _, other := range r.section.All() {
		avoids = avoids || other.Avoids
	}
	if !avoids {
		return 0
	}
	record, _ := formats.Find(formats.Setting, formats.LoopbackKey)
	return record.Since
}

// serverFiles says where a server has its data and its binlog.
type serverFiles struct {
	Name string `json:"name"`
	// Host is from the server's address, and Hostname is what the server calls its machine.
	Host     string   `json:"host"`
	Hostname string   `json:"hostname"`
	Dirs     []string `json:"dirs"`
}

func (n *Node) answerMachine() error {
	meta.Handle(&n.requests, requestMachine, n.ownMachine)
	return nil
}

// inspectMachines asks all nodes for their machines. A node that is down or older has the zero value.
func (n *Node) inspectMachines(ctx context.Context, servers check.Servers) map[string]check.Machine {
	ctx, cancel := context.WithTimeout(ctx, machineTime)
	defer cancel()
	var files []serverFiles
	for _, s := range append([]check.Server{servers.Source}, servers.Replicas...) {
		host, _, _ := net.SplitHostPort(s.Address) // the settings have checked it
		v := s.State.Variables
		files = append(files,
			serverFiles{s.Name, host, v["hostname"], []string{v["datadir"], filepath.Dir(v["log_bin_basename"])}})
	}
	all := map[string]check.Machine{}
	var mu sync.Mutex
	var asked sync.WaitGroup
	for _, m := range n.clusterStatus().Members {
		asked.Go(func() {
			var machine check.Machine
			if m.Self {
				machine, _ = n.ownMachine(ctx, files)
			} else if m.Up && m.Error == "" {
				_ = meta.AskMember(ctx, n.stream.Cluster(), m.Name, requestMachine, files, &machine)
			}
			mu.Lock()
			defer mu.Unlock()
			all[m.Name] = machine
		})
	}
	asked.Wait()
	return all
}

// ownMachine is describeMachine with a time limit. A file system that hangs keeps one goroutine.
func (n *Node) ownMachine(ctx context.Context, servers []serverFiles) (check.Machine, error) {
	ctx, cancel := context.WithTimeout(ctx, machineTime)
	defer cancel()
	found := make(chan check.Machine, 1)
	select {
	case n.describing <- struct{}{}:
		go func() {
			found <- describeMachine(ctx, n.cfg.DataDir, servers)
			<-n.describing
		}()
	case <-ctx.Done():
	}
	select {
	case m := <-found:
		return m, nil
	case <-ctx.Done():
		return check.Machine{}, ctx.Err()
	}
}

// describeMachine takes a server for a local one if it has the name and an address of this machine. A tunnel or a
// container has only the address, and a cloned machine only the name.
func describeMachine(ctx context.Context, dataDir string, servers []serverFiles) check.Machine {
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // only Linux has it
	here, _ := os.Hostname()
	m := check.Machine{Boot: strings.TrimSpace(string(boot))}
	shared := func(dir string) bool {
		same, _ := vfs.SameFileSystem(dataDir, dir) // a hidden directory is no evidence
		return same && filepath.IsAbs(dir)
	}
	for _, s := range servers {
		if s.Hostname == here && lookup.IsOwn(ctx, s.Host) && slices.ContainsFunc(s.Dirs, shared) {
			m.Shares = append(m.Shares, s.Name)
		}
	}
	return m
}
