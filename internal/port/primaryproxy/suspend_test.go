package primaryproxy

import (
	"io"
	"net"
	"testing"
	"time"

	"kingbus/test/kit/wait"
)

// TestSuspend: what arrives during a suspension passes only if the target stays, and a response only with its proof.
func TestSuspend(t *testing.T) {
	const request, response = "a login", "response" // a login may wait for any time
	for name, tc := range map[string]struct {
		age               time.Duration // of the doubt
		end               func(f *Forwarder, target string)
		unproven          bool
		request, response string
	}{
		"same source":  {end: (*Forwarder).Target, request: request, response: response},
		"other source": {end: func(f *Forwarder, _ string) { f.Target("127.0.0.1:1") }},
		"fence":        {end: func(f *Forwarder, _ string) { f.Suspend("", time.Now()) }},
		"no majority":  {age: suspendTime - time.Second, end: func(*Forwarder, string) {}},
		"no proof":     {end: (*Forwarder).Target, unproven: true},
	} {
		t.Run(name, func(t *testing.T) {
			source, open := listen(t), opened(t)
			target := source.Addr().String()
			var f *Forwarder
			f = forwarder(noLogin, func(string) Prover {
				return proofs(func(bool) Proof {
					if tc.unproven && f.counts.forwarded.Load() > 0 {
						return Proof{Gone: true}
					}
					return Proof{Safe: time.Now().Add(time.Nanosecond)}
				})
			})
			f.Target(target)
			address, _ := serve(t, f)
			client, server := open(net.Dial("tcp", address)), open(source.Accept())
			wait.For(t, "the connection", func() error { return wait.That(f.Status().Connections == 1, "none") })

			f.Suspend(target, time.Now().Add(-tc.age))
			if why := f.Probe(t.Context()); why == "" {
				t.Error("a probe has passed the suspension")
			}
			f.Disconnect()
			_, _ = io.WriteString(client, request)
			_, _ = io.WriteString(server, response)
			time.Sleep(100 * time.Millisecond) // so that both could pass
			if tc.unproven {
				_, _ = io.Copy(io.Discard, server) // until the Gate has closed the connection
			}
			tc.end(f, target)
			if got, _ := io.ReadAll(io.LimitReader(client, int64(len(response)))); string(got) != tc.response {
				t.Errorf("the client got %q", got)
			}
			if got, _ := io.ReadAll(io.LimitReader(server, int64(len(request)))); string(got) != tc.request {
				t.Errorf("the source got %q", got)
			}
			if s := f.Status(); s.Suspended || (s.Target == target) != (tc.request != "" || tc.unproven) {
				t.Errorf("afterwards: %+v", s)
			}
		})
	}
}
