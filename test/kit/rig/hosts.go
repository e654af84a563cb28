package rig

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"kingbus/test/kit/need"
	"kingbus/test/kit/zones"
)

// Hosts are machines of a test. Each is a network namespace. Another namespace, the router, connects
// them, and can cut them off from each other. No other network is reachable from there.
type Hosts struct {
	t      *testing.T
	router *Host
	All    map[string]*Host

	denied atomic.Bool // see DenyNames
}

// Host is one of these machines. Its methods may be called for nil, which is this machine.
type Host struct {
	Name    string
	Address string
	space   string // name of the namespace

	names     string      // the file that replaces /etc/hosts, or ""
	resolvers string      // the file that replaces /etc/resolv.conf, or ""
	moved     atomic.Bool // see Hosts.Move
}

// spaces is how the names of all namespaces begin. The id of the process that made them follows.
const spaces = "kingbus-e2e-"

// NewHosts creates hosts. They disappear when the test ends. If the test is killed, the next one
// removes them.
func NewHosts(t *testing.T, names ...string) *Hosts {
	t.Helper()
	needHosts(t)
	removeHosts(t, func(name string) bool {
		id, _, _ := strings.Cut(strings.TrimPrefix(name, spaces), "-")
		pid, err := strconv.Atoi(id)
		return err == nil && errors.Is(unix.Kill(pid, 0), unix.ESRCH)
	})
	prefix := fmt.Sprintf("%s%d-%s-", spaces, os.Getpid(), strings.ReplaceAll(t.Name(), "/", "-"))
	h := &Hosts{t: t, router: &Host{Name: "router", space: prefix + "router"}, All: map[string]*Host{}}
	t.Cleanup(func() { removeHosts(t, func(name string) bool { return strings.HasPrefix(name, prefix) }) })
	script := fmt.Sprintf(`set -e
ip netns add %[1]s
ip netns exec %[1]s sh -c 'echo 1 > /proc/sys/net/ipv4/ip_forward'
`, h.router.space)
	for i, name := range names {
		one := &Host{Name: name, Address: fmt.Sprintf("198.18.%d.2", i), space: prefix + name}
		h.All[name] = one
		script += fmt.Sprintf(`ip netns add %[2]s
ip link add eth0 netns %[2]s type veth peer name %[3]s netns %[1]s
ip -n %[1]s address add 198.18.%[4]d.1/24 dev %[3]s
ip -n %[1]s link set dev %[3]s up
`, h.router.space, one.space, name, i) + one.configure()
	}
	h.must("", "sh", "-c", script)
	h.rules(`table ip cuts {
	set silent { type ipv4_addr . ipv4_addr; }
	set refused { type ipv4_addr . ipv4_addr; }
	chain forward {
		type filter hook forward priority filter;
		ip saddr . ip daddr @silent drop
		ip saddr . ip daddr @refused reject with tcp reset
	}
	chain drops { type filter hook forward priority filter; }
}`)
	return h
}

// configure returns the commands that set up the network of a host.
func (h *Host) configure() string {
	return fmt.Sprintf(`ip -n %[1]s address add %[2]s/24 dev eth0
ip -n %[1]s link set dev lo up
ip -n %[1]s link set dev eth0 up
ip -n %[1]s route add default via %[3]s
`, h.space, h.Address, netip.MustParseAddr(h.Address).Prev())
}

// Reboot gives a host a new network stack, which knows none of the former connections, and resets each one at its
// next packet. The processes of the host must have ended. Cuts stay.
func (h *Hosts) Reboot(name string) {
	h.t.Helper()
	host := h.All[name]
	h.must("", "sh", "-c", fmt.Sprintf(`set -e
ip -n %[2]s link set dev eth0 netns %[1]s
ip netns delete %[2]s
ip netns add %[2]s
ip -n %[1]s link set dev eth0 netns %[2]s
`, h.router.space, host.space)+host.configure())
}

// needHosts declares what a test with hosts needs.
func needHosts(t *testing.T) {
	t.Helper()
	need.Root(t)
	need.Program(t, "ip")
	need.Program(t, "nft")
	probe := exec.Command("true")
	probe.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET}
	if err := probe.Run(); err != nil {
		need.Lacks(t, fmt.Sprintf("network namespaces, which most containers forbid: %v", err))
	}
}

// removeHosts removes some of the hosts on this machine.
func removeHosts(t *testing.T, remove func(name string) bool) {
	t.Helper()
	found, err := filepath.Glob("/run/netns/" + spaces + "*")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range found {
		name := filepath.Base(path)
		if !remove(name) {
			continue
		}
		out, err := exec.Command("ip", "netns", "delete", name).CombinedOutput()
		if _, gone := os.Stat(path); err != nil && gone == nil {
			t.Errorf("remove the network namespace %s: %v: %s", name, err, out)
		}
	}
}

func (h *Hosts) must(input string, command ...string) {
	h.t.Helper()
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stdin = strings.NewReader(input)
	if out, err := cmd.CombinedOutput(); err != nil {
		h.t.Fatalf("the network of the test: %v: %s", err, out)
	}
}

// rules changes the packet filter of the router.
func (h *Hosts) rules(text string) {
	h.t.Helper()
	h.must(text, append(h.router.Through(), "nft", "-f", "-")...)
}

// Cut stops all packets in some directions until Heal, or until the next cut replaces this one. They are
// lost or, if refuse is set, answered with a reset of the connection.
func (h *Hosts) Cut(ways []Way, refuse bool) {
	h.t.Helper()
	set := "silent"
	if refuse {
		set = "refused"
	}
	var pairs []string
	for _, w := range ways {
		pairs = append(pairs, h.All[w.From].Address+" . "+h.All[w.To].Address)
	}
	h.rules(fmt.Sprintf("%s; add element ip cuts %s { %s }", noCut, set, strings.Join(pairs, ", ")))
}

// Drop loses the packets that match an expression of nftables, until Heal or Cut. Each interface of the router has
// the name of its host.
func (h *Hosts) Drop(format string, args ...any) {
	h.t.Helper()
	h.rules("add rule ip cuts drops " + fmt.Sprintf(format, args...) + " drop")
}

// Heal ends the cut.
func (h *Hosts) Heal() {
	h.t.Helper()
	h.rules(noCut)
}

const noCut = "flush set ip cuts silent; flush set ip cuts refused; flush chain ip cuts drops"

// Through returns the command that runs a program on the host: see child.Through.
func (h *Host) Through() []string {
	if h == nil {
		return nil
	}
	command := []string{"ip", "netns", "exec", h.space}
	if h.resolvers != "" { // `ip netns exec` gives the program mounts of its own
		command = append(command, "sh", "-c", `mount --bind "$0" /etc/resolv.conf && exec "$@"`, h.resolvers)
	}
	if h.names != "" {
		command = append(command, "sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`, h.names)
	}
	return command
}

// Dial connects from the host.
func (h *Host) Dial(ctx context.Context, network, address string) (c net.Conn, err error) {
	d := net.Dialer{}
	if h == nil {
		return d.DialContext(ctx, network, address)
	}
	err = errors.Join(h.do(func() { c, err = d.DialContext(ctx, network, address) }), err)
	return c, err
}

// do calls f on a thread of the host. Sockets that f creates belong to the host for good.
func (h *Host) do(f func()) error { return zones.Enter("/run/netns/"+h.space, f) }
