package server

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"kingbus/internal/base/keys"
	"kingbus/internal/hook"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/memfs"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/streamtest"
	"kingbus/test/kit/wait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(mysqltest.Pooled(m)) }

// began is a real time. A certificate from the virtual time of a test would have expired for real clients.
var began = time.Now()

// material is created once, because RSA keys take a while.
var material = sync.OnceValues(func() (*keys.Material, error) { return keys.New(nil, began) })

// verifier is created once, because it hashes the password thousands of times.
var verifier = sync.OnceValues(func() (wire.Verifier, error) {
	return wire.NewVerifier([]byte(testPassword), wire.VerifierForms{Native: true, Digest: true})
})

const (
	testUser     = "repl"
	testPassword = "it's a secret"
)

type oneAccount struct{ verifier wire.Verifier }

func (a oneAccount) Account(user, _ string) (wire.Account, bool) {
	return wire.Account{Verifier: a.verifier}, user == testUser
}

// tally observes dumps and counts what is sent.
type tally struct {
	hook.NoTransmission
	events, stored, begun atomic.Int64
}

func (y *tally) hooks() hook.Set { return hook.Set{Transmit: []hook.Transmit{y}} }

func (y *tally) Start(*hook.Dump) (hook.Transmission, error) { return y, nil }

func (y *tally) AfterSend(_ *hook.Dump, e *hook.Sending) error {
	y.events.Add(1)
	if e.Stored {
		y.stored.Add(1)
	}
	if e.Begins {
		y.begun.Add(1)
	}
	return nil
}

// rig is a stream in memory, and a server that serves it.
type rig struct {
	t      testing.TB
	stream *stream.Stream
	server *Server
	addr   string
	link   *streamtest.Feed
	name   string
	size   uint64 // position in the current file
}

func newRig(t testing.TB, change ...func(*Config)) *rig {
	t.Helper()
	r := &rig{t: t}
	log := slog.New(slog.DiscardHandler)
	if testing.Verbose() {
		log = slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	s, err := stream.Open(
		stream.Config{
			FS:      memfs.New(1),
			Dir:     "data",
			Cluster: cluster.Config{SegmentBytes: 4 << 20, Peering: cluster.Peering{Heartbeat: 10 * time.Millisecond}},
		},
	)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	wait.Watch(t, s.Err)
	r.stream = s
	if _, err := s.Lead(t.Context()); err != nil {
		t.Fatal(err)
	}
	cfg := Config{Stream: catalogue.Catalogue{Stream: s}, Log: log, CatchUp: 50 * time.Millisecond, Hostname: "bus"}
	r.serve(cfg, change...)
	return r
}

// upToDate is the only node of a cluster. On a busy machine, even its CatchUp may take longer than the
// rig's short Config.CatchUp. A client would then get error 1053 instead of the answer.
type upToDate struct{ catalogue.Catalogue }

func (u upToDate) CatchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), wait.Limit())
	defer cancel()
	return u.Catalogue.CatchUp(ctx)
}

// serve starts a server with the test's account.
func (r *rig) serve(cfg Config, change ...func(*Config)) {
	r.t.Helper()
	v, err := verifier()
	if err != nil {
		r.t.Fatal(err)
	}
	m, err := material()
	if err != nil {
		r.t.Fatal(err)
	}
	cfg.Accounts, cfg.AllowNative = oneAccount{v}, true
	cfg.TLS, cfg.RSAKey = serverTLS(m), m.Password
	for _, f := range change {
		f(&cfg)
	}
	if c, ok := cfg.Stream.(catalogue.Catalogue); ok {
		cfg.Stream = upToDate{c}
	}
	if r.server, err = New(cfg); err != nil {
		r.t.Fatal(err)
	}
	l := listen(r.t)
	r.addr = l.Addr().String()
	done, server := make(chan error, 1), r.server
	go func() { done <- server.Serve(context.Background(), l) }()
	r.t.Cleanup(func() {
		_ = server.Close()
		if err := <-done; !errors.Is(err, ErrClosed) {
			r.t.Errorf("Serve: %v, want ErrClosed", err)
		}
	})
}

// awaitEnd waits until everything that was appended is served.
func (r *rig) awaitEnd() {
	r.t.Helper()
	want := binlog.Position{File: r.name, Pos: r.size}
	wait.For(r.t, "the end of the stream", func() error {
		end := r.stream.Status().End
		return wait.That(end == want, "it is at %v, want %v", end, want)
	})
}

// awaitCounters waits until the server's counters are as expected.
func (r *rig) awaitCounters(what string, ok func(Counters) bool) {
	r.t.Helper()
	wait.For(r.t, what, func() error {
		n := r.server.Counters()
		return wait.That(ok(n), "counters: %+v", n)
	})
}

// awaitDump waits until the server has one dump, whose status is as expected.
func (r *rig) awaitDump(what string, ok func(ReplicaStatus) bool) {
	r.t.Helper()
	wait.For(r.t, what, func() error {
		list := r.server.Replicas()
		return wait.That(len(list) == 1 && ok(list[0]), "replicas: %+v", list)
	})
}

// awaitMemory waits until all clients together hold the given number of bytes.
func (r *rig) awaitMemory(want int64) {
	r.t.Helper()
	wait.For(r.t, "the memory of ended sessions", func() error {
		held := r.server.cfg.Memory.Status().ClientsUsed
		return wait.That(held == want, "clients hold %d bytes, want %d", held, want)
	})
}

// follow starts a link to a source.
func (r *rig) follow(src stream.Source) {
	r.t.Helper()
	l, err := r.stream.StartLink(r.t.Context(), src)
	if err != nil {
		r.t.Fatal(err)
	}
	if r.link, err = streamtest.NewFeed(l); err != nil {
		r.t.Fatal(err)
	}
}

// rotate begins a file.
func (r *rig) rotate(name string) {
	r.t.Helper()
	if err := r.link.Rotate(r.t.Context(), name); err != nil {
		r.t.Fatal(err)
	}
	r.name, r.size = name, binlog.MagicSize
}

// append adds events to the current file, and waits until they are served. It cuts them into runs
// of about limit bytes, including large events.
func (r *rig) append(events []byte, tracker *binlog.Tracker, limit int) {
	r.t.Helper()
	r.size += uint64(len(events))
	start, boundary := 0, 0 // the current run, and the end of its last boundary
	put := func(end int) {
		run := append(make([]byte, stream.RunHeader), events[start:end]...)
		if err := r.link.Append(r.t.Context(), run); err != nil {
			r.t.Fatal(err)
		}
		start = end
	}
	for at := 0; at < len(events); {
		h, err := binlog.ParseHeader(events[at:])
		if err != nil {
			r.t.Fatal(err)
		}
		e, err := tracker.Next(events[at : at+int(h.Length)])
		if err != nil {
			r.t.Fatal(err)
		}
		if int(h.Length) > max(limit, binlog.MaxWhole) && !h.Type.IsGTID() {
			if boundary > start {
				put(boundary)
			}
			for end := at + binlog.MaxWhole; end < at+int(h.Length); end += max(limit, 1<<10) {
				put(end)
			}
		}
		at += int(h.Length)
		if e.Boundary {
			boundary = at
			if at-start >= limit {
				put(at)
			}
		} else if at-start >= limit {
			if boundary > start {
				put(boundary)
			}
			if at-start >= limit {
				put(at)
			}
		}
	}
	if start < len(events) {
		put(len(events))
	}
	if !tracker.InTransaction() {
		r.awaitEnd()
	}
}

// addFile adds a whole binlog file with the content that a server has on disk.
func (r *rig) addFile(name string, content []byte, limit int) {
	r.t.Helper()
	if !bytes.HasPrefix(content, []byte(binlog.Magic)) {
		r.t.Fatalf("%s does not begin with the magic", name)
	}
	events := bytes.Clone(content[binlog.MagicSize:])
	h, err := binlog.ParseHeader(events)
	if err != nil {
		r.t.Fatal(err)
	}
	h.Flags &^= binlog.FlagInUse // as a source sends it
	h.Put(events)
	r.rotate(name)
	r.append(events, &binlog.Tracker{}, limit)
}

// dial logs in.
func (r *rig) dial() *wire.Client {
	return dial(r.t, r.addr, testUser, testPassword, wire.TLSPreferred)
}

// dialPlain logs in without TLS, whose handshake takes most of the time of a short session.
func (r *rig) dialPlain() *wire.Client {
	return dial(r.t, r.addr, testUser, testPassword, wire.TLSDisabled)
}

func dial(t testing.TB, addr, user, password string, mode wire.TLSMode) *wire.Client {
	t.Helper()
	c, err := tryLogin(t, wire.ClientConfig{
		Address: addr, User: user, Password: []byte(password), TLSMode: mode, ReadTimeout: wait.Limit(),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func serverTLS(m *keys.Material) *tls.Config {
	return &tls.Config{Certificates: []tls.Certificate{m.Server}, MinVersion: tls.VersionTLS12}
}
