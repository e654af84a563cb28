package operations

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/check"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// A server counts the interrupted logins of a host until one of its logins succeeds. All clients of a port have
// the host of the node.

// job is the account of the badly configured clients. None of their logins succeeds, so MySQL has not cached its
// password.
var job = mysqltest.User{Name: "job", Password: rig.Password, Grants: "SELECT"}

// badClient is a client with one fault. After the greeting, it does what such a driver does before it gives up.
type badClient struct {
	fault string
	act   func(net.Conn, *wire.Conn)
}

var badClients = []badClient{
	{"no TLS and no public key", func(_ net.Conn, c *wire.Conn) { exchange(c, response("caching_sha2_password")) }},
	{"unknown plugin", func(_ net.Conn, c *wire.Conn) { exchange(c, response("mysql_old_password")) }},
	{"failed TLS handshake", func(socket net.Conn, c *wire.Conn) {
		send(c, head(wire.ClientSSL))
		_ = tls.Client(socket, &tls.Config{ServerName: "elsewhere", RootCAs: x509.NewCertPool()}).Handshake()
	}},
	{"says nothing", func(net.Conn, *wire.Conn) { time.Sleep(fastPace) }},
	{"garbage", func(socket net.Conn, _ *wire.Conn) { _, _ = socket.Write([]byte("GET / HTTP/1.1\r\n\r\n")) }},
	{fault: "wrong password"},
}

// head returns the beginning of a login, which alone asks for TLS.
func head(more uint32) []byte {
	const usual = wire.ClientLongPassword | wire.ClientProtocol41 | wire.ClientSecureConnection | wire.ClientPluginAuth
	b := binary.LittleEndian.AppendUint32(nil, usual|more)
	b = append(binary.LittleEndian.AppendUint32(b, 1<<24), 45) // the largest packet, and the collation
	return append(b, make([]byte, 23)...)
}

// response returns a login without TLS, after which the server asks for more.
func response(plugin string) []byte {
	return append(head(0), job.Name+"\x00\x20"+strings.Repeat("x", 32)+plugin+"\x00"...)
}

// send ignores errors, because a bad client fails anyway.
func send(c *wire.Conn, payload []byte) {
	if c.WritePacket(payload) == nil {
		_ = c.Flush()
	}
}

func exchange(c *wire.Conn, payload []byte) {
	send(c, payload)
	_, _ = c.ReadPacket(maxPacket)
}

const maxPacket = 1 << 16

// try connects once. It returns nil if it has got a greeting, and has then failed in its own way.
func (b badClient) try(ctx context.Context, from *rig.Host, address string) error {
	ctx, cancel := context.WithTimeout(ctx, wait.Limit())
	defer cancel()
	if b.act == nil {
		_, err := wire.Dial(ctx, wire.ClientConfig{
			Address: address, Dial: from.Dial, User: job.Name, Password: []byte("wrong"), TLSMode: wire.TLSPreferred,
		})
		if wire.IsCode(err, wire.ErAccessDenied) {
			return nil
		}
		return err
	}
	socket, err := from.Dial(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer func() { _ = socket.Close() }()
	c := wire.NewConn(socket, 0, 0)
	defer c.CloseOn(ctx)()
	greeting, err := c.ReadPacket(maxPacket)
	if err == nil {
		_, err = wire.ParseGreeting(greeting)
	}
	if err == nil {
		b.act(socket, c)
	}
	return err
}

// annoy sends a bad client to the port of a node.
func (r *round) annoy(ctx context.Context, n *rig.Node, b badClient) {
	err := b.try(ctx, r.hosts.All[badHost], n.PrimaryListen)
	if wire.IsCode(err, wire.ErHostIsBlocked) {
		r.blocked.Do(func() { r.t.Errorf("a server has blocked %s: %v", n.Name, err) })
	}
	if err == nil {
		r.done.add("bad clients, " + b.fault)
	}
}

// startBadClients lets a bad client retry at each port while the faults happen.
func (r *round) startBadClients() (stop func()) {
	ctx, cancel := context.WithCancel(r.t.Context())
	var clients sync.WaitGroup
	for _, n := range r.cluster.Nodes {
		clients.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				r.annoy(ctx, n, badClients[i%len(badClients)])
				rig.Pause(ctx, slowPace)
			}
		})
	}
	return func() {
		cancel()
		clients.Wait()
	}
}

const (
	// stormSize is the number of connections in the storm on one port. It is above max_connect_errors.
	stormSize   = 128
	stormAtOnce = 8
)

// storm sends many bad clients to each port of a healthy cluster. A port gets only one fault, because a node that
// notices one would reset the count for the others. The faults take turns.
func (r *round) storm() {
	before, err := r.look()
	if err != nil {
		r.t.Fatal(err)
	}
	r.ledger.takeErrors()
	var ports sync.WaitGroup
	for i, name := range nodeNames {
		n, b := r.cluster.Nodes[name], badClients[((r.plan.number-1)*len(nodeNames)+i)%len(badClients)]
		r.note("%d clients at %s: %s", stormSize, name, b.fault)
		ports.Go(func() { r.stormPort(n, b, r.plan.number%len(badClients) >= len(badClients)/2) })
	}
	ports.Wait()
	failures := r.ledger.takeErrors()
	after, err := r.look()
	calm := err == nil && after.Node.Term == before.Node.Term && r.current == r.source
	switch {
	case r.t.Failed() || calm && len(failures) > 0:
		r.t.Fatalf("the errors of applications beside the bad clients: %v", errors.Join(failures...))
	case !calm:
		r.result("the machine was busy, and the leader or the source changed during the storm")
		r.repair(afterResume)
		r.restore()
		r.prepare()
	}
}

// stormPort ends with a login of an application. With busy, applications also log in meanwhile. That resets the
// server's count, so some rounds are without it.
func (r *round) stormPort(n *rig.Node, b badClient, busy bool) {
	ctx := r.t.Context()
	login := func() {
		c, err := writer{applications: r.ledger, address: n.PrimaryListen}.connect(ctx)
		r.ledger.failed(n, err)
		if err == nil {
			_ = c.Close() // never fails
		}
	}
	earlier := r.done.of("bad clients, " + b.fault)
	var clients sync.WaitGroup
	for range stormAtOnce {
		clients.Go(func() {
			for i := range stormSize / stormAtOnce {
				r.annoy(ctx, n, b)
				if busy && i%stormAtOnce == 0 {
					login()
				}
			}
		})
	}
	clients.Wait()
	login()
	if r.done.of("bad clients, "+b.fault) == earlier {
		r.ledger.failed(n, fmt.Errorf("no client with the fault %q has reached the source", b.fault))
	}
}

// blockNode gets a follower blocked from its own host, past its port. That also shows that the servers of this
// test count. The status must name the block while the link works, and its remedy must end it.
func (r *round) blockNode() {
	r.awaitWrites("after the last round")
	db := r.current
	n := r.cluster.Fit()[slices.IndexFunc(r.cluster.Fit(), func(n *rig.Node) bool { return n != r.lastLeader })]
	if db.proxied { // the nodes do not use the address at which it counts
		db = r.find(func(s *server) bool { return !s.proxied })
		r.lastLeader.Insist("source", "switch", db.Name)
	}
	wait.For(r.t, db.Name+" blocks "+n.Name, func() (err error) {
		for i := 0; i < stormSize && err == nil; i++ {
			err = badClients[0].try(r.t.Context(), n.Host, db.Addr())
		}
		return wait.That(wire.IsCode(err, wire.ErHostIsBlocked), "the last login has ended with %v", err)
	})
	_, _ = r.lastLeader.Run("check") // it makes the nodes log in, and finds obstacles
	var remedy string
	r.await("the status names the block", func(s api.Status) error {
		w := s.Verdict.Writes
		_, remedy, _ = strings.Cut(w.Next, "`")
		remedy, _, _ = strings.Cut(remedy, "`")
		return cmp.Or(
			wait.That(s.Source.Connected && w.Code == verdict.WritesBlocked &&
				s.Verdict.Headline == "applications cannot connect through "+n.Name, "%s: %+v", s.Verdict.Headline, w),
			wait.That(len(s.VoterFindings) == 1 && s.VoterFindings[0].ID == check.VoterBlocked, "%+v", s.VoterFindings),
		)
	})
	db.query(remedy)
	r.await("the end of the block after "+remedy, func(s api.Status) error {
		return wait.That(s.Verdict.Writes.Code == verdict.WritesFree && len(s.VoterFindings) == 0, "%+v", s.Verdict)
	})
}
