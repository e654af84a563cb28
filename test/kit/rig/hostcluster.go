package rig

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"kingbus/internal/admin/api"
	"kingbus/test/kit/mysqltest"
)

// NewForwardingCluster starts a node with --primary-listen on each of some hosts, and waits until they are ready.
func (h *Hosts) NewForwardingCluster(dir string, src *mysqltest.Instance, names []string, settings ...string) *Cluster {
	h.t.Helper()
	c := &Cluster{T: h.t, Dir: dir, Source: src, Names: names, Nodes: map[string]*Node{}}
	var initial []string
	for _, name := range names {
		initial = append(initial, name+"="+h.All[name].Address+":8407")
	}
	for _, name := range names {
		host := h.All[name]
		n := &Node{Listen: host.Address + ":8407", PrimaryListen: host.Address + ":3306"}
		n.Process = NewProcess(h.t, dir, name, src, append([]string{
			"--node-name", name, "--mysql-listen", host.Address + ":3307", "--peer-listen", n.Listen, "--peer-insecure",
			"--initial-cluster", strings.Join(initial, ","), "--primary-listen", n.PrimaryListen,
		}, settings...)...)
		n.Host, n.address, c.Nodes[name] = host, n.Listen, n
		n.Start()
	}
	for _, name := range names {
		c.Nodes[name].Await(name+" is ready", func(s api.Status) bool { return s.Ready })
	}
	return c
}

// WithNames is Host.Through for a program that looks up the names of the hosts. Only that program sees another
// /etc/hosts, because `ip netns exec` gives it mounts of its own.
func (h *Hosts) WithNames(on *Host) []string {
	h.t.Helper()
	text := "127.0.0.1 localhost\n"
	for name, host := range h.All {
		text += fmt.Sprintf("%s %s\n", host.Address, name)
	}
	file := filepath.Join(h.t.TempDir(), "hosts")
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		h.t.Fatal(err)
	}
	return append(on.Through(), "sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`, file)
}

// NameLoopback lets a host resolve its own name to 127.0.1.1, as Debian does.
func (h *Hosts) NameLoopback(on *Host) {
	h.t.Helper()
	on.names = filepath.Join(h.t.TempDir(), "hosts")
	if err := os.WriteFile(on.names, []byte("127.0.0.1 localhost\n127.0.1.1 "+on.Name+"\n"), 0o644); err != nil {
		h.t.Fatal(err)
	}
}

// inHost returns the socket that open creates on a host.
func inHost[T any](h *Host, open func() (T, error)) (socket T, err error) {
	if h == nil {
		return open()
	}
	entered := h.do(func() { socket, err = open() })
	return socket, errors.Join(entered, err)
}
