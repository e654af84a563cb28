package upload

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/inspect"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/need"
	"kingbus/test/kit/seed"
)

var (
	modelRuns  = flag.Int("histories", 0, "how many histories TestModel runs (default: 2, or 20 in the full tier)")
	modelFirst = flag.Uint64("first", 0, "seed of the first history of TestModel (default: KINGBUS_TEST_SEED, or 1)")
)

// TestModel archives a binlog in virtual time, while a source writes into it. There are three nodes. The leader
// changes, also in the middle of an upload, and some nodes are killed. An old leader may notice that only minutes
// later. Meanwhile it may be cut off: then it sees no change of the cluster, and can make none. The store is slow,
// refuses requests, carries some out without an answer, or does not answer at all for a while.
//
// Retention removes what the archive has from the nodes as soon as the settings of the cluster allow it. At each
// moment, every file is on the nodes or whole in the archive, and the archive gets the files in their order. A
// reader sees no gap. Nodes that are cut off remove nothing. In the end, the archive has everything, and nothing twice.
func TestModel(t *testing.T) {
	need.NoRace(t)
	first, runs := cmp.Or(*modelFirst, seed.Of(t)), cmp.Or(*modelRuns, need.Size(t, 2, need.More(t, 8, 20)))
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // so that a seed nearly always repeats its history
	for n := first; n < first+uint64(runs); n++ {
		ok := t.Run(fmt.Sprint(n), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { newModel(t, n).run() })
		})
		if !ok {
			t.Fatalf("run it again: go test ./internal/storage/archive/upload -run TestModel -histories 1 -first %d", n)
		}
	}
}

// model is a cluster with an archive. All its nodes read the same stream.
type model struct {
	*source
	vault   *vault
	members []*member
	group   sync.WaitGroup
	whole   map[string]bool // files that the archive has had, with the right contents
	skipped int             // numbers of files

	mu     sync.Mutex
	rng    *rand.Rand
	calm   bool // faults have ended
	term   uint64
	leader *member
}

func newModel(t *testing.T, history uint64) *model {
	m := &model{
		source: newSourceWith(t, stream.Retention{Bytes: 10_000, Unarchived: 1 << 40, Force: true}),
		whole:  map[string]bool{}, rng: rand.New(rand.NewPCG(history, 7)),
	}
	m.vault = &vault{m: m, objects: map[string]object{}}
	for i := range 3 {
		m.members = append(m.members, &member{Stream: m.Stream, m: m, name: fmt.Sprintf("n%d", i+1)})
	}
	return m
}

func (m *model) chance(p float64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.rng.Float64() < p && !m.calm
}

func (m *model) upTo(d time.Duration) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Duration(m.rng.Int64N(int64(d)))
}

// run causes faults for some minutes, and then checks that the archive gets complete.
func (m *model) run() {
	m.file(1)
	m.elect(m.members[0])
	for _, n := range m.members {
		n.start()
	}
	defer m.stop()
	for began := time.Now(); time.Since(began) < 5*time.Minute; time.Sleep(m.upTo(2 * time.Second)) {
		switch {
		case m.chance(0.25):
			m.rotate()
		default:
			m.transactions(1 + int(m.upTo(3)))
		}
		m.fault()
		m.check()
	}
	m.mu.Lock()
	m.calm = true
	m.mu.Unlock()
	m.vault.heal(0)
	leader := m.members[m.upTo(3)]
	m.elect(leader)
	for late := time.Now().Add(10 * time.Minute); !m.complete(leader); time.Sleep(time.Second) {
		m.check()
		if time.Now().After(late) {
			m.t.Fatalf("the archive does not get complete: %+v", leader.uploader.Status())
		}
	}
	m.stop()
	m.vault.age()
	m.rotate()
	leader.start()
	for !m.complete(leader) {
		time.Sleep(time.Second)
	}
	if err := leader.uploader.Archive.Clean(m.t.Context()); err != nil {
		m.t.Error(err)
	}
	m.check()
	leader.kill()
	m.once()
}

// rotate begins the next file. Sometimes the numbers jump, as at a new history.
func (m *model) rotate() {
	if m.chance(0.2) {
		m.skipped += 1000
	}
	m.named(fmt.Sprintf("binlog.%06d", len(m.want)+1+m.skipped), 1)
}

func (m *model) stop() {
	for _, n := range m.members {
		n.kill()
	}
	m.group.Wait()
}

// fault causes a random fault, or none.
func (m *model) fault() {
	n := m.members[m.upTo(3)]
	switch {
	case m.chance(0.1):
		m.elect(n)
	case m.chance(0.05):
		n.kill()
		n.start()
	case m.chance(0.03):
		m.vault.heal(m.upTo(2 * time.Minute))
	}
}

// elect makes a node the leader. The last leader notices that later, and may be cut off until then.
func (m *model) elect(next *member) {
	m.mu.Lock()
	last := m.leader
	m.term++
	m.leader = next
	term := m.term
	m.mu.Unlock()
	next.join()
	next.lead(term)
	if last == nil || last == next {
		return
	}
	if m.chance(0.5) {
		last.cut()
	}
	later := m.upTo(time.Minute)
	m.group.Go(func() {
		time.Sleep(later)
		last.follow(term)
	})
}

// complete reports whether the archive has everything, and retention knows.
func (m *model) complete(leader *member) bool {
	st := leader.uploader.Status()
	return st.Node == leader.name && st.Error == "" && st.BehindBytes == 0 && Unarchived(m.Settings()) == m.name
}

// check checks what must be true at each moment.
func (m *model) check() {
	m.t.Helper()
	oldest := m.Oldest()
	a := archive.New(archive.Config{Store: memory{m.vault}})
	if err := a.Refresh(m.t.Context()); err != nil {
		m.t.Fatal(err)
	}
	if gaps := inspect.Gaps(a.Files(), nil); len(gaps) > 0 {
		m.t.Fatalf("a reader of the archive sees the gaps %+v", gaps)
	}
	has := map[string]archive.File{}
	for _, f := range a.Files() {
		if !f.Open {
			has[f.Name] = f
		}
	}
	gap := ""
	for _, name := range slices.Sorted(maps.Keys(m.want)) {
		f, whole := has[name]
		switch {
		case !whole && (name < oldest || m.whole[name]):
			m.t.Fatalf("%s is lost: the nodes begin with %s", name, oldest)
		case !whole:
			gap = name
		case gap != "":
			m.t.Fatalf("the archive has %s and lacks %s", name, gap)
		case !m.whole[name]:
			sum := sha256.Sum256(m.want[name])
			if err := a.Verify(m.t.Context(), f); err != nil || f.SHA256 != hex.EncodeToString(sum[:]) {
				m.t.Fatalf("%s has %d other bytes than the %d of the source: %v", name, f.Size, len(m.want[name]), err)
			}
			m.whole[name] = true
		}
	}
}

// once checks that the archive has everything, and nothing twice.
func (m *model) once() {
	m.source.check(archive.Config{Store: memory{m.vault}})
	for name := range m.vault.objects {
		if strings.HasPrefix(name, "parts/") && !strings.Contains(name, m.name) {
			m.t.Errorf("a part of a whole file is left: %s", name)
		}
	}
	contents := slices.DeleteFunc(slices.Collect(maps.Keys(m.vault.objects)), func(name string) bool {
		return !strings.HasPrefix(name, "binlog/")
	})
	if len(contents) != 2*(len(m.want)-1) { // contents and description
		slices.Sort(contents)
		m.t.Errorf("something is there twice: %s", strings.Join(contents, "\n"))
	}
}

// member is a node.
type member struct {
	*stream.Stream
	m        *model
	name     string
	uploader *Uploader
	kill     func()

	mu      sync.Mutex
	term    uint64 // in which it believes to lead, or 0
	deposed context.CancelFunc
	leads   context.Context
	seen    *seen // what it saw when it was cut off, or nil
}

// seen is the state of the cluster at some moment.
type seen struct {
	status   stream.Status
	settings meta.Settings
	at       time.Time
}

// start starts the process of the node.
func (n *member) start() {
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan struct{})
	n.uploader = New(Config{
		Archive: archive.New(archive.Config{
			Store:   Guard(served{n.m.vault, n}, n.confirm, slog.New(slog.DiscardHandler)),
			Written: func() bool { return Written(n.Settings(), n.m.vault.String()) },
		}),
		Stream: n, Node: n.name, Lag: 5 * time.Second,
		Retention: func() archive.Retention { return archive.Retention{} },
		Log:       slog.New(slog.DiscardHandler),
	})
	u := n.uploader
	go func() {
		defer close(ended)
		u.Run(ctx)
	}()
	n.kill = func() {
		stop()
		<-ended
	}
}

func (n *member) lead(term uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.deposed != nil {
		n.deposed()
	}
	n.term = term
	n.leads, n.deposed = context.WithCancel(context.Background())
}

// follow tells the node that another one leads since a term.
func (n *member) follow(term uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.term < term {
		n.deposed()
		n.term, n.seen = 0, nil
	}
}

func (n *member) cut() {
	now := &seen{n.Stream.Status(), n.Stream.Settings(), time.Now()}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.seen = now
}

func (n *member) join() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.seen = nil
}

func (n *member) saw() *seen {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.seen
}

var errMinority = errors.New("no majority")

// confirm is what Guard asks.
func (n *member) confirm(context.Context) error {
	n.m.mu.Lock()
	defer n.m.mu.Unlock()
	if n.m.leader != n || n.saw() != nil {
		return errMinority
	}
	return nil
}

// Lead implements Stream.
func (n *member) Lead(ctx context.Context) (context.Context, error) {
	for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
		n.mu.Lock()
		term, leads := n.term, n.leads
		n.mu.Unlock()
		if term != 0 {
			return leads, nil
		}
	}
	return nil, ctx.Err()
}

// Status implements Stream.
func (n *member) Status() stream.Status {
	st := n.Stream.Status()
	if old := n.saw(); old != nil {
		st = old.status
		st.Now = st.Now.Add(time.Since(old.at))
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	st.Node.Term = n.term
	return st
}

// Settings implements Stream.
func (n *member) Settings() meta.Settings {
	if old := n.saw(); old != nil {
		return old.settings
	}
	return n.Stream.Settings()
}

// ChangeSettings implements Stream. A change may be made without an answer.
func (n *member) ChangeSettings(ctx context.Context, revision uint64, values map[string]json.RawMessage) error {
	if n.saw() != nil {
		time.Sleep(time.Second)
		return errMinority
	}
	err := n.Stream.ChangeSettings(ctx, revision, values)
	if n.m.chance(0.05) {
		return meta.ErrUncertain
	}
	return err
}

// vault is a store in memory.
type vault struct {
	m *model

	mu      sync.Mutex
	objects map[string]object
	away    time.Time // until then, it does not answer
}

type object struct {
	data    []byte
	written time.Time
}

var errStore = errors.New("the store has failed")

// heal ends a failure of the store after some time.
func (v *vault) heal(after time.Duration) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.away = time.Now().Add(after)
}

// age makes all objects older, so that interrupted uploads count as abandoned.
func (v *vault) age() {
	v.mu.Lock()
	defer v.mu.Unlock()
	for name, o := range v.objects {
		o.written = o.written.Add(-2 * abandonedAfter)
		v.objects[name] = o
	}
}

// abandonedAfter is when archive.Clean removes an interrupted upload.
const abandonedAfter = 24 * time.Hour

// served is the vault as a node reaches it.
type served struct {
	*vault
	by *member
}

// ask is the way of a request to the store. It fails, or takes some time.
func (s served) ask(ctx context.Context) error {
	s.mu.Lock()
	wait := time.Until(s.away)
	s.mu.Unlock()
	late := wait > time.Minute
	if wait <= 0 {
		wait = s.m.upTo(300 * time.Millisecond)
	}
	select {
	case <-time.After(min(wait, time.Minute)):
	case <-ctx.Done():
		return ctx.Err()
	}
	if late || s.m.chance(0.05) {
		return errStore
	}
	return nil
}

// answer is the way back. Without an answer, the request may have been carried out.
func (s served) answer() error {
	if s.m.chance(0.05) {
		return errStore
	}
	return nil
}

// Put implements store.Store.
func (s served) Put(ctx context.Context, name string, body io.Reader) error {
	data, err := io.ReadAll(body)
	if err = errors.Join(err, s.ask(ctx)); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, there := s.objects[name]; there {
		return fmt.Errorf("%s: %w", name, store.ErrExists)
	}
	s.objects[name] = object{data, time.Now()}
	return s.answer()
}

// Get implements store.Store.
func (s served) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	if err := s.ask(ctx); err != nil {
		return nil, err
	}
	return memory{s.vault}.Get(ctx, name, offset, length)
}

// List implements store.Store.
func (s served) List(ctx context.Context, prefix, after string) iter.Seq2[store.Object, error] {
	if err := s.ask(ctx); err != nil {
		return func(yield func(store.Object, error) bool) { yield(store.Object{}, err) }
	}
	return memory{s.vault}.List(ctx, prefix, after)
}

// Delete implements store.Store.
func (s served) Delete(ctx context.Context, name string) error {
	if old := s.by.saw(); old != nil && time.Since(old.at) > time.Second {
		s.m.t.Errorf("%s is cut off, and removes %s", s.by.name, name)
	}
	if err := s.ask(ctx); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.objects, name)
	return s.answer()
}

// memory is the vault without faults.
type memory struct{ *vault }

// Put implements store.Store.
func (memory) Put(context.Context, string, io.Reader) error { return errStore }

// Get implements store.Store.
func (v memory) Get(_ context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	o, there := v.objects[name]
	if !there {
		return nil, store.ErrNotFound
	}
	if length < 0 {
		length = int64(len(o.data)) - offset
	}
	if offset+length > int64(len(o.data)) {
		return nil, store.ErrShort
	}
	return io.NopCloser(bytes.NewReader(o.data[offset : offset+length])), nil
}

// List implements store.Store.
func (v memory) List(_ context.Context, prefix, after string) iter.Seq2[store.Object, error] {
	return func(yield func(store.Object, error) bool) {
		v.mu.Lock()
		objects := maps.Clone(v.objects)
		v.mu.Unlock()
		for _, name := range slices.Sorted(maps.Keys(objects)) {
			o := objects[name]
			if strings.HasPrefix(name, prefix) && name > after &&
				!yield(store.Object{Name: name, Size: int64(len(o.data)), Written: o.written}, nil) {
				return
			}
		}
	}
}

// Delete implements store.Store.
func (memory) Delete(context.Context, string) error { return errStore }

// Clean implements store.Store.
func (*vault) Clean(context.Context, time.Duration) error { return nil }

func (*vault) String() string { return "memory" }
