package child

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
)

// Test processes take TCP ports from here on, each in a range of its own. All ranges lie below the
// ports that Linux gives to outgoing connections. So a port stays free while the program that used
// it is stopped.
const (
	firstPort = 10_000
	rangeSize = 1_000
	ranges    = 22
)

// ports is the range of this process. A listener on its first port keeps other processes away.
var ports struct {
	sync.Mutex
	claim net.Listener
	first int
	given int
}

// FreePort returns a TCP port of 127.0.0.1 that no process listens on, and that no caller has got
// lately.
func FreePort() (int, error) {
	ports.Lock()
	defer ports.Unlock()
	if ports.claim == nil {
		for _, i := range rand.Perm(ranges) {
			l, err := listen(firstPort + i*rangeSize)
			if err == nil {
				ports.claim, ports.first = l, firstPort+i*rangeSize
				break
			}
		}
		if ports.claim == nil {
			return 0, fmt.Errorf("all %d ranges of ports for tests are taken: other processes listen on 127.0.0.1:%d,"+
				" %d, …", ranges, firstPort, firstPort+rangeSize)
		}
	}
	var err error
	for range rangeSize {
		port := ports.first + 1 + ports.given%(rangeSize-1)
		ports.given++
		if err = probe(port); err == nil {
			return port, nil
		}
	}
	return 0, fmt.Errorf("no free port on 127.0.0.1: %w", err)
}

// probe returns an error if a port is in use.
func probe(port int) error {
	return withoutForks(func() error {
		l, err := listen(port)
		if err != nil {
			return err
		}
		return l.Close()
	})
}

func listen(port int) (net.Listener, error) {
	return net.Listen("tcp4", "127.0.0.1:"+strconv.Itoa(port))
}

// FreeAddress returns 127.0.0.1 with a free port.
func FreeAddress() (string, error) {
	port, err := FreePort()
	return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)), err
}
