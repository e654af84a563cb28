package replication

import (
	"errors"
	"flag"
	"fmt"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/child"
	"kingbus/test/kit/haproxy"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

var (
	connectFor = flag.Duration("connect-for", 0, "run TestLocalPorts at least this long")
	connectTLS = flag.Bool("connect-tls", false, "let the clients of TestLocalPorts use TLS")
)

// localPorts is the number of local ports of the node. Linux's default is 28,232.
const localPorts = 500

// TestLocalPorts: clients that connect for each request, as PHP does, do not use up the local ports of a node.
// The hosts are network namespaces, because Linux uses the ports of the loopback device again at once. The node and
// HAProxy take turns, and the test logs their rates.
func TestLocalPorts(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	dir, hosts := rig.Dir(t), rig.NewHosts(t, "db1", "n1", "lb", "app")
	db, app := hosts.All["db1"], hosts.All["app"]
	setKernel(t, hosts.All["n1"], "ip_local_port_range", fmt.Sprint("40000 ", 40000+localPorts-1))
	// The clients and HAProxy close first. They get all ports, and may use those in TIME_WAIT again.
	setKernel(t, hosts.All["lb"], "tcp_tw_reuse", "1")
	setKernel(t, app, "tcp_tw_reuse", "1")
	src := rig.StartSource(t, dir, mysqltest.Options{
		Name: "db1", Through: db.Through(), Host: db.Address, Dial: app.Dial,
	})
	node := hosts.NewForwardingCluster(dir, src, []string{"n1"}).Nodes["n1"]
	sides := []*requests{
		{name: "kingbus", address: node.PrimaryListen, from: app},
		{name: "HAProxy", address: startHAProxy(t, dir, hosts.All["lb"], src.Addr()), from: app},
	}
	for _, s := range sides {
		wait.For(t, "a first request through "+s.name, func() error { return s.request(t, 1) })
	}
	for began := time.Now(); sides[0].done.Load() < 2*localPorts || time.Since(began) < *connectFor; {
		for _, s := range sides {
			s.turn(t)
		}
	}
	for _, s := range sides {
		t.Logf("%s: %d connections, %.0f a second", s.name, s.done.Load(), float64(s.done.Load())/s.took.Seconds())
	}
}

// requests are the clients of one proxy.
type requests struct {
	name, address string
	from          *rig.Host
	done          atomic.Int64
	took          time.Duration
}

// turn lets 16 clients connect without a pause. One of them has large responses.
func (r *requests) turn(t *testing.T) {
	var clients errgroup.Group
	began := time.Now()
	for i := range 16 {
		size := 100
		if i == 0 {
			size = 200_000
		}
		clients.Go(func() (err error) {
			for ; err == nil && time.Since(began) < 500*time.Millisecond; r.done.Add(1) {
				err = r.request(t, size)
			}
			return err
		})
	}
	if err := clients.Wait(); err != nil {
		t.Fatalf("through %s, after %d connections: %v", r.name, r.done.Load(), err)
	}
	r.took += time.Since(began)
}

// request logs in, checks one response, and disconnects.
func (r *requests) request(t *testing.T, size int) error {
	mode := wire.TLSDisabled
	if *connectTLS {
		mode = wire.TLSRequired
	}
	c, err := wire.Dial(t.Context(), wire.ClientConfig{
		Address: r.address, Dial: r.from.Dial, User: "repl", Password: []byte(rig.Password),
		TLSMode: mode, GetServerPublicKey: true, ConnectTimeout: wait.Limit(), ReadTimeout: wait.Limit(),
	})
	if err != nil {
		return err
	}
	result, err := c.Query(t.Context(), fmt.Sprintf("SELECT REPEAT('x', %d)", size))
	if err == nil && string(result.Rows[0][0]) != strings.Repeat("x", size) {
		err = fmt.Errorf("got %d bytes of %d", len(result.Rows[0][0]), size)
	}
	return errors.Join(err, c.Quit())
}

// setKernel sets a variable of net.ipv4 on a host.
func setKernel(t *testing.T, h *rig.Host, name, value string) {
	t.Helper()
	set := exec.Command("sh", "-c", `echo "$1" > /proc/sys/net/ipv4/$0`, name, value)
	if out, err := child.Through(h.Through(), set).CombinedOutput(); err != nil {
		t.Fatalf("set %s on %s: %v: %s", name, h.Name, err, out)
	}
}

// startHAProxy starts HAProxy in TCP mode on a host, and returns its address.
func startHAProxy(t *testing.T, dir string, h *rig.Host, server string) string {
	t.Helper()
	binary, err := haproxy.Find(t.Context(), nil)
	if err != nil {
		need.Lacks(t, err)
	}
	address := h.Address + ":3306"
	p, err := binary.Start(haproxy.Options{
		Dir: dir, Config: haproxy.Forward(address, server), Connections: 100, Through: h.Through(),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return address
}
