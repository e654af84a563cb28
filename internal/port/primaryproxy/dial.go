package primaryproxy

import (
	"context"
	"errors"
	"net"
	"sync"
	"syscall"
	"time"

	"kingbus/internal/base/lookup"
)

// The end of a TCP connection that closes first keeps its port for a minute, in the state TIME_WAIT. All
// connections of the port go to one address, so some hundred a second would use up the node's ports. Therefore,
// the node lets the source close first. If it cannot, it uses the port again: Linux allows that for a socket
// that names its port, if TCP timestamps are on. A reset would need neither, but could cut off a response.
const (
	// closeWait is how long the node waits for the source to close a connection that the client has ended.
	closeWait = 100 * time.Millisecond
	// timeWait is how long Linux keeps a port.
	timeWait = time.Minute
	// sparedPorts is how many ports may be in TIME_WAIT before one is used again.
	sparedPorts = 64
)

// dialer connects to one source. It is safe for concurrent use.
type dialer struct {
	address string
	route   *lookup.Route

	mu     sync.Mutex
	closed []closedPort // the oldest first; at most the connections of one moment, and sparedPorts
}

// closedPort is the local port of a connection that this node has closed first.
type closedPort struct {
	port int
	at   time.Time
}

// dial connects to the source. It uses another goroutine, because dialing needs a large stack, which the caller
// would keep as long as the connection.
func (d *dialer) dial(ctx context.Context) (*net.TCPConn, error) {
	var server net.Conn
	var err error
	var dialing sync.WaitGroup
	dialing.Go(func() {
		how := net.Dialer{Timeout: dialTime, Control: sharePort}
		if port := d.take(); port != 0 {
			how.LocalAddr = &net.TCPAddr{Port: port}
			server, err = d.route.DialWith(ctx, how, "tcp", d.address)
			if !lacksPort(err) {
				return
			}
			how.LocalAddr = nil
		}
		server, err = d.route.DialWith(ctx, how, "tcp", d.address)
	})
	dialing.Wait()
	if err != nil {
		return nil, err
	}
	return server.(*net.TCPConn), nil // as the name of the network says
}

func lacksPort(err error) bool {
	return errors.Is(err, syscall.EADDRNOTAVAIL) || errors.Is(err, syscall.EADDRINUSE)
}

// take returns a port in TIME_WAIT, or 0 while there are few.
func (d *dialer) take() (port int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for len(d.closed) > 0 && time.Since(d.closed[0].at) > timeWait {
		d.closed = d.closed[1:]
	}
	if len(d.closed) > sparedPorts {
		port, d.closed = d.closed[0].port, d.closed[1:]
	}
	return port
}

// closedFirst notes the port of a connection that has ended in TIME_WAIT.
func (d *dialer) closedFirst(server *net.TCPConn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closed = append(d.closed, closedPort{server.LocalAddr().(*net.TCPAddr).Port, time.Now()})
}
