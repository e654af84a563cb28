package replication

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/badclient"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// retryLogins lets 120 clients retry their logins, until they have failed more often than the server allows. Then it
// calls meanwhile, and ends them all at once.
func retryLogins(t *testing.T, address string, kinds []badclient.Client, meanwhile func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	var failed atomic.Int64
	for i := range 120 {
		b := kinds[i%len(kinds)]
		b.User, b.Dial = "repl", new(net.Dialer).DialContext
		clients.Go(func() {
			for ctx.Err() == nil {
				if b.Try(ctx, address) == nil {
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
	leaving := []badclient.Client{{Fault: badclient.UnknownPlugin}, {Fault: badclient.UnknownPluginTLS}}
	retryLogins(t, address, leaving, good)
	stalling := []badclient.Client{
		{Fault: badclient.UnknownPlugin, Stalls: true},
		{Fault: badclient.UnknownPluginTLS, Stalls: true},
		{Fault: badclient.Silent, Stalls: true},
	}
	retryLogins(t, address, stalling, func() {
		good()
		p.Kill()
		p.Start()
		good()
	})
	good()
}
