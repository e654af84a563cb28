package inspection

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
	"kingbus/internal/base/lookup"
	"kingbus/internal/base/machine"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/raftlog/vfs"
)

// This file has what concerns a node that shares its machine with servers or with other nodes.

const (
	// requestMachine gives any node a list of serverFiles, and asks for its check.Machine.
	requestMachine = "machine"
	machineTime    = 4 * time.Second
)

// serverFiles says where a server has its data and its binlog.
type serverFiles struct {
	Name string `json:"name"`
	// Host is from the server's address, and Hostname is what the server calls its machine.
	Host     string   `json:"host"`
	Hostname string   `json:"hostname"`
	Dirs     []string `json:"dirs"`
	// Port is that on its machine.
	Port    string `json:"port,omitempty"`
	Managed bool   `json:"managed,omitempty"`
}

// inspectMachines asks all nodes for their machines. A node that does not respond is missing.
func (in *Inspector) inspectMachines(ctx context.Context, servers check.Servers) map[string]check.Machine {
	ctx, cancel := context.WithTimeout(ctx, machineTime)
	defer cancel()
	var files []serverFiles
	for _, s := range append([]check.Server{servers.Source}, servers.Replicas...) {
		host, _, _ := net.SplitHostPort(s.Address) // the settings have checked it
		v := s.State.Variables
		dirs := []string{v["datadir"], filepath.Dir(v["log_bin_basename"])}
		files = append(files, serverFiles{s.Name, host, v["hostname"], dirs, v["port"], s.Managed})
	}
	all := map[string]check.Machine{}
	var mu sync.Mutex
	var asked sync.WaitGroup
	for _, m := range in.Cluster().Members {
		asked.Go(func() {
			var found check.Machine
			var err error
			switch {
			case m.Self:
				found, err = in.Machine.describe(ctx, files)
			case m.Up && m.Error == "":
				err = meta.AskMember(ctx, in.Stream.Cluster(), m.Name, requestMachine, files, &found)
			default:
				return
			}
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				all[m.Name] = found
			}
		})
	}
	asked.Wait()
	return all
}

// Machine describes the machine of this node.
type Machine struct {
	DataDir string
	// DefaultLimit is the memory limit of the node, or 0 if its settings have one.
	DefaultLimit int64
	// OnServer calls a function with a connection to a managed server.
	OnServer func(ctx context.Context, name string, do func(mysqlctl.Conn) error) error

	root       string // of /etc, in tests
	systemctl  func(context.Context, ...string) (string, error)
	describing chan struct{} // see describe
}

// NewMachine completes a Machine, and begins to answer the requests of other nodes.
func NewMachine(own Machine, requests *meta.Requests) *Machine {
	own.systemctl, own.describing = machine.Systemctl, make(chan struct{}, 1)
	meta.Handle(requests, requestMachine, own.describe)
	return &own
}

// describe is describeMachine with a time limit. A file system that hangs keeps one goroutine.
func (own *Machine) describe(ctx context.Context, servers []serverFiles) (check.Machine, error) {
	ctx, cancel := context.WithTimeout(ctx, machineTime)
	defer cancel()
	found := make(chan check.Machine, 1)
	select {
	case own.describing <- struct{}{}:
		go func() {
			found <- own.describeMachine(ctx, servers)
			<-own.describing
		}()
	case <-ctx.Done():
	}
	select {
	case m := <-found:
		return m, ctx.Err() // otherwise, a part may be missing
	case <-ctx.Done():
		return check.Machine{}, ctx.Err()
	}
}

// describeMachine takes a server for a local one if it has the name and an address of this machine. A tunnel or a
// container has only the address, and a cloned machine only the name.
func (own *Machine) describeMachine(ctx context.Context, servers []serverFiles) check.Machine {
	here, _ := os.Hostname()
	m := check.Machine{Boot: Boot()}
	shared := func(dir string) bool {
		same, _ := vfs.SameFileSystem(own.DataDir, dir) // a hidden directory is no evidence
		return same && filepath.IsAbs(dir)
	}
	local := slices.DeleteFunc(slices.Clone(servers), func(s serverFiles) bool {
		return s.Hostname != here || !lookup.IsOwn(ctx, s.Host)
	})
	for _, s := range local {
		if slices.ContainsFunc(s.Dirs, shared) {
			m.Shares = append(m.Shares, s.Name)
		}
	}
	m.Setup = own.setup(ctx, here, servers, local)
	return m
}

// Boot identifies the present start of this machine. It is "" except on Linux.
func Boot() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id))
}
