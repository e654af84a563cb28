package replication

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// badClient is a client that never completes its login. It knows no authentication method of the server.
type badClient struct {
	tls    bool
	silent bool // it sends nothing
	stalls bool // it stays connected
}

// try makes one attempt. It reports whether the server has asked for more than the client can give.
func (b badClient) try(ctx context.Context, address string) bool {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return false
	}
	socket := c
	defer socket.Close()
	defer context.AfterFunc(ctx, func() { _ = socket.Close() })()
	receives := func(kind byte) bool {
		reply := make([]byte, 1<<10)
		n, _ := c.Read(reply)
		return n > 4 && reply[4] == kind
	}
	if !receives(10) {
		return false
	}
	sequence := byte(0)
	send := func(payload []byte) {
		sequence++
		_, _ = c.Write(append([]byte{byte(len(payload)), 0, 0, sequence}, payload...)) // the next read fails, too
	}
	flags := wire.ClientLongPassword | wire.ClientProtocol41 | wire.ClientSecureConnection | wire.ClientPluginAuth
	if b.tls {
		flags |= wire.ClientSSL
	}
	head := append(binary.LittleEndian.AppendUint32(nil, flags), make([]byte, 28)...)
	head[7], head[8] = 1, 45 // the longest packet, and utf8mb4
	if b.tls {
		send(head)
		c = tls.Client(c, &tls.Config{InsecureSkipVerify: true})
	}
	if !b.silent {
		send(append(head, "repl\x00\x14aaaaaaaaaaaaaaaaaaaaunknown_password\x00"...))
		if !receives(0xfe) {
			return false
		}
	}
	if b.stalls {
		_, _ = io.Copy(io.Discard, c)
	}
	return true
}

// retryLogins lets 120 clients retry their logins, until they have failed more often than the server allows. Then it
// calls meanwhile, and ends them all at once.
func retryLogins(t *testing.T, address string, kinds []badClient, meanwhile func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	var failed atomic.Int64
	for i := range 120 {
		clients.Go(func() {
			for ctx.Err() == nil {
				if kinds[i%len(kinds)].try(ctx, address) {
					failed.Add(1)
				} else {
					rig.Pause(ctx, rig.CommandPause)
				}
			}
		})
	}
	wait.For(t, "failed logins", func() error {
		return wait.That(failed.Load() >= 130, "%+v: only %d have reached the server", kinds, failed.Load())
	})
	meanwhile()
}

// surviveBadClients checks that bad clients cause no error for a good one, even across a crash of the node.
func surviveBadClients(t *testing.T, p *rig.Process, address string) {
	t.Helper()
	good := func() {
		t.Helper()
		c, err := wire.Dial(t.Context(), wire.ClientConfig{
			Address: address, User: "repl", Password: []byte(rig.Password), TLSMode: wire.TLSRequired,
			ConnectTimeout: wait.Limit(),
		})
		if err != nil {
			t.Fatalf("a good client: %v", err)
		}
		_ = c.Quit()
	}
	retryLogins(t, address, []badClient{{}, {tls: true}}, good)
	stalling := []badClient{{stalls: true}, {stalls: true, tls: true}, {stalls: true, silent: true}}
	retryLogins(t, address, stalling, func() {
		good()
		p.Kill()
		p.Start()
		good()
	})
	good()
}
