package lookup

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/zones"
)

// reply is what a look-up returns, and when. Without addresses, the name is not found.
type reply struct {
	after     time.Duration
	addresses string
}

var never = reply{after: time.Hour}

// resolvers mocks the patient and the impatient look-up.
type resolvers struct{ atomic.Pointer[[2]reply] }

func (r *resolvers) set(patient, impatient reply) { r.Store(&[2]reply{patient, impatient}) }

func (r *resolvers) cache() *cache {
	mock := func(i int) func(context.Context, string, string) ([]netip.Addr, error) {
		return func(ctx context.Context, _, host string) (found []netip.Addr, _ error) {
			now := r.Load()[i]
			if !notify.Pause(ctx, now.after) {
				return nil, &net.DNSError{Err: "i/o timeout", Name: host, IsTimeout: true}
			}
			for a := range strings.FieldsSeq(now.addresses) {
				found = append(found, netip.MustParseAddr(a))
			}
			if found == nil {
				return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
			}
			return found, nil
		}
	}
	return &cache{patient: mock(0), impatient: mock(1)}
}

type connTo struct {
	net.Conn
	address string
}

// expect connects to db1 over a mock, and compares the address or the error.
func expect(t *testing.T, c *cache, limit time.Duration, want string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	conn, err := c.before(func(ctx context.Context, _, address string) (net.Conn, error) {
		switch address {
		case "127.0.0.8:1":
			return nil, syscall.ECONNREFUSED
		case "127.0.0.9:1":
			<-ctx.Done()
		}
		return connTo{address: address}, ctx.Err()
	})(ctx, "tcp", "db1:1")
	if err != nil && err.Error() != want || err == nil && conn.(connTo).address != want {
		t.Fatalf("got %v and %v, want %s", conn, err, want)
	}
}

const notFound, timedOut = "dial tcp: lookup db1: no such host", "dial tcp: lookup db1: i/o timeout"

func TestFirstDial(t *testing.T) {
	for name, tc := range map[string]struct {
		patient, impatient reply
		want               string
	}{
		"healthy":                     {reply{0, "::ffff:127.0.0.1"}, never, "127.0.0.1:1"},
		"the first resolver is dead":  {never, reply{patience, "127.0.0.1"}, "127.0.0.1:1"},
		"only a slow resolver has it": {reply{time.Second, "127.0.0.1"}, reply{}, "127.0.0.1:1"},
		"all resolvers are dead":      {never, never, timedOut},
		"unknown":                     {reply{}, never, notFound},
		"the first address works":     {reply{0, "127.0.0.1 ::1"}, never, "127.0.0.1:1"},
		"the last address works":      {reply{0, "127.0.0.9 127.0.0.8 ::1"}, never, "[::1]:1"},
		"no address works":            {reply{0, "127.0.0.8 127.0.0.9"}, never, "connection refused"},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			var r resolvers
			r.set(tc.patient, tc.impatient)
			expect(t, r.cache(), 2*time.Second, tc.want)
		})
	}
}

func TestKept(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var r resolvers
		r.set(reply{0, "127.0.0.1"}, never)
		c := r.cache()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go c.keep(ctx, func() []string { return []string{"db1:1", "db1:2", "127.0.0.1:1", ""} })
		time.Sleep(time.Second)
		for _, step := range []struct {
			reply       reply
			pause, wait time.Duration
			want        string
		}{
			{never, freshFor, 2 * quick, "127.0.0.1:1"}, // before the first connection
			{never, 0, 1, "127.0.0.1:1"},
			{never, time.Hour, 2 * quick, "127.0.0.1:1"},
			{reply{5 * time.Second, ""}, time.Minute, 2 * quick, "127.0.0.1:1"},
			{reply{5 * time.Second, "127.0.0.2"}, 20 * time.Second, 1, "127.0.0.2:1"},
			{reply{0, "127.0.0.2"}, time.Minute, 1, "127.0.0.2:1"},
			{reply{0, "127.0.0.3"}, freshFor, 1, "127.0.0.3:1"},
			{reply{}, freshFor, 1, "127.0.0.3:1"}, // only the second resolver runs, and denies the name
			{reply{}, time.Hour, 1, "127.0.0.3:1"},
			{reply{0, "127.0.0.4"}, freshFor, 1, "127.0.0.4:1"},
		} {
			r.set(step.reply, never)
			time.Sleep(step.pause)
			expect(t, c, step.wait, step.want)
		}
		stop()
		r.set(reply{}, never)
		time.Sleep(keptFor)
		expect(t, c, time.Second, notFound) // the cluster no longer uses the name
	})
}

// TestBriefly: the wait for a silent resolver ends before the deadline that Go sets.
func TestBriefly(t *testing.T) {
	silent, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	dial := func(_ context.Context, network, address string) (net.Conn, error) { return net.Dial(network, address) }
	c, err := briefly(dial)(t.Context(), "udp", silent.LocalAddr().String())
	if _, packets := c.(net.PacketConn); err != nil || !packets { // Go would use the framing of TCP
		t.Fatalf("got %T and %v", c, err)
	}
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
		t.Fatal(err)
	}
}

// lossy is the socket of a resolver that loses each response without an address.
type lossy struct{ net.PacketConn }

func (l lossy) WriteTo(response []byte, to net.Addr) (int, error) {
	if answers := response[7]; answers == 0 {
		return len(response), nil
	}
	return l.PacketConn.WriteTo(response, to)
}

// TestImpatientSkipsNoQuery: a slow query must not count as one without a result.
func TestImpatientSkipsNoQuery(t *testing.T) {
	socket, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	go zones.Resolve(lossy{socket}, func(string) netip.Addr { return netip.MustParseAddr("127.0.0.2") })
	r := impatientResolver(func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("udp", socket.LocalAddr().String())
	})
	if found, err := r.LookupNetIP(t.Context(), "ip", "db1.test."); err == nil {
		t.Fatalf("got %v from a part of the responses", found)
	}
}
