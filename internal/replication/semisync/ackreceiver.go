package semisync

import (
	"encoding/binary"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/hook"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/settings/acking"
)

// AckReceiver makes kingbus a semi-sync source for its replicas. It observes hook.Transaction and
// hook.Transmit. It is safe for concurrent use.
//
// AckReceiver decides and counts as MySQL does: as if each transaction waited for replicas from the
// moment when this node has applied it. In fact, nothing waits.
type AckReceiver struct {
	hook.NoTransaction
	hook.NoTransmission
	binlog Binlog
	log    *slog.Logger
	now    func() time.Time

	stop chan struct{}
	once sync.Once
	done sync.WaitGroup
	wake notify.Signal // wakes watch, because the deadline has changed

	mu    sync.Mutex
	waits *waits
	last  binlog.Position // waits.committed as a position
	dumps map[*hook.Dump]*reader

	// chained is set while acknowledgements to the source wait for replicas. It has the ends of
	// transactions. Replicas are asked to acknowledge each of them, whatever waits decides.
	chained *ends
	acked   func(name string, at binlog.Position) // called for each acknowledgement while chained is set
	// have is what the replicas, connected or not, have acknowledged last. That can be less than waits
	// knows: a replica may come back with an older copy of its data.
	have map[string]binlog.Position
}

var _ hook.Framer = (*AckReceiver)(nil)

// Binlog is the part of the stream that AckReceiver and Replica use.
type Binlog interface {
	// FileNumber returns the number of a file of the stream. The next file has the next number.
	FileNumber(name string) (number uint32, ok bool)
	// Ends returns the end of the last transaction, and the end of the stream. Only events that
	// belong to no transaction are between them.
	Ends() (last, end binlog.Position)
	// Executed returns the GTIDs of all transactions that this node has.
	Executed() gtid.Set
}

// reader is the dump of a semi-sync replica.
type reader struct {
	name string // name of the replica: see hook.ReplicaName
	file string // the file that is being sent
	numb uint32 // number of file
	sent place  // position up to which events were sent
	// asked is the last position for which an acknowledgement was requested, or up to which the
	// replica's own request was one.
	asked place
	// shifted has the open requests that the replica will answer with another position, oldest first.
	shifted []shift
}

// NewAckReceiver returns an AckReceiver. Register it with Observe, and end it with Close.
func NewAckReceiver(settings acking.WaitSettings, files Binlog, log *slog.Logger) *AckReceiver {
	settings.Replicas = max(1, settings.Replicas)
	a := &AckReceiver{
		binlog: files,
		log:    log,
		now:    time.Now,
		stop:   make(chan struct{}),
		wake:   notify.NewSignal(),
		waits:  newWaits(settings),
		have:   map[string]binlog.Position{},
		dumps:  map[*hook.Dump]*reader{},
	}
	a.done.Go(a.watch)
	return a
}

// Tell sets a function that is called for each acknowledgement of a replica while acknowledgements
// to the source wait for replicas (see Configure). The function must not block. Call Tell once,
// before Observe.
func (a *AckReceiver) Tell(acked func(name string, at binlog.Position)) { a.acked = acked }

// Configure changes the settings. chained means that acknowledgements to the source wait for
// replicas. Then replicas are asked to acknowledge every transaction. See Replica.Configure for
// when to call Configure.
func (a *AckReceiver) Configure(settings acking.WaitSettings, chained bool) {
	settings.Replicas = max(1, settings.Replicas)
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case !chained:
		a.chained = nil
	case a.chained == nil:
		a.chained = &ends{}
		a.chained.add(a.waits.committed)
	}
	if settings != a.waits.WaitSettings {
		a.waits.configure(settings, a.now())
		a.wake.Set() // the new timeout may be shorter
	}
}

// Have returns the positions of this node's replicas, including some that are not connected any
// more. It returns nil while acknowledgements to the source do not wait for replicas (see
// Configure).
//
// A replica that has acknowledged the last transaction has everything up to the end of the stream.
// Another node may wait for that position, if it does not know where the last transaction ended.
func (a *AckReceiver) Have() map[string]binlog.Position {
	last, end := a.binlog.Ends()
	a.mu.Lock()
	if a.chained == nil {
		a.mu.Unlock()
		return nil
	}
	have := maps.Clone(a.have)
	a.mu.Unlock()
	newest, known := a.place(last)
	for name, at := range have {
		if p, ok := a.place(at); ok && known && p.compare(newest) >= 0 {
			have[name] = end
		}
	}
	return have
}

// place returns a position as a place, or false if the file was purged.
func (a *AckReceiver) place(p binlog.Position) (place, bool) {
	file, ok := a.binlog.FileNumber(p.File)
	return place{file, p.Pos}, ok
}

// maxHave limits the number of replicas in AckReceiver.have.
const maxHave = 256

// noteLocked records the position of a replica. It reports whether the caller must pass the position
// to the function that was set with Tell, after it has released the lock.
func (a *AckReceiver) noteLocked(name string, at binlog.Position) (tell bool) {
	for other := range a.have {
		if _, connected := a.waits.replicas[other]; len(a.have) >= maxHave && !connected {
			delete(a.have, other)
		}
	}
	a.have[name] = at
	return a.chained != nil
}

// Observe registers it with all hooks that it needs.
func (a *AckReceiver) Observe(set *hook.Set) {
	set.Transaction = append(set.Transaction, a)
	set.Transmit = append(set.Transmit, a)
}

// Close ends the goroutine of the AckReceiver. It is idempotent.
func (a *AckReceiver) Close() {
	a.once.Do(func() { close(a.stop) })
	a.done.Wait()
}

// watch falls back to asynchronous replication when a transaction has waited for too long.
func (a *AckReceiver) watch() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		a.mu.Lock()
		was := a.waits.on
		late := a.waits.expire(a.now())
		fell, unused, last, timeout := was && !a.waits.on, len(a.waits.replicas) == 0, a.last, a.waits.Timeout
		a.mu.Unlock()
		switch {
		case fell && unused: // this is normal if no replica uses semi-sync
			a.log.Info("no semi-synchronous replica is connected; transactions do not wait for one",
				"file", last.File, "pos", last.Pos, "timeout", timeout)
		case fell:
			a.log.Warn("no replica acknowledged in time; semi-synchronous replication is off until one has caught up",
				"file", last.File, "pos", last.Pos, "timeout", timeout)
		}
		if late.IsZero() {
			timer.Reset(time.Hour)
		} else {
			timer.Reset(time.Until(late))
		}
		select {
		case <-a.stop:
			return
		case <-a.wake:
		case <-timer.C:
		}
	}
}

// Begin records the end of the binlog when the process starts. Transactions before it do not wait
// for replicas.
func (a *AckReceiver) Begin(end binlog.Position) {
	file, ok := a.binlog.FileNumber(end.File)
	if !ok {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	at := place{file, end.Pos}
	if at.compare(a.waits.committed) > 0 {
		a.waits.committed, a.last = at, end
	}
	if a.chained != nil {
		a.chained.add(at)
	}
}

// AfterCommit implements hook.Transaction.
func (a *AckReceiver) AfterCommit(c hook.Commit) {
	file, ok := a.binlog.FileNumber(c.At.File)
	if !ok || c.Replay {
		return // the file was already purged, or Begin reports the end of the replay
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	none := len(a.waits.waiting) == 0
	a.last = c.At
	a.waits.commit(place{file, c.At.Pos}, c.Count, a.now())
	if none && len(a.waits.waiting) > 0 {
		a.wake.Set()
	}
	if a.chained != nil {
		a.chained.add(place{file, c.At.Pos})
	}
}

// Start implements hook.Transmit. A replica that has registered as a semi-sync replica is one from
// the first packet on, whether or not the source is on. Its request acknowledges everything before
// the requested position, or the GTIDs in the request. A partial replica gets the headers that it expects,
// but is never asked, and nothing that it sends counts.
func (a *AckReceiver) Start(d *hook.Dump) (hook.Transmission, error) {
	if !registered(d) || d.Partial {
		return nil, nil
	}
	r := &reader{name: d.Name()}
	from, known := a.place(d.From)
	at, has, end := from, known, d.From // what the request acknowledges; also with GTIDs, everything before From
	if d.GTID {
		a.mu.Lock()
		committed, last := a.waits.committed, a.last // read this before Executed, which then contains at least as much
		a.mu.Unlock()
		if has = d.Have.ContainsSet(a.binlog.Executed()); has {
			at, end = committed, last
		}
	} else if known {
		r.sent = from
	}
	a.mu.Lock()
	a.dumps[d] = r
	a.waits.join(r.name)
	if has {
		r.asked = at
		a.ackLocked(r, at)
	}
	tell := a.chained != nil && (has || known) && a.noteLocked(r.name, end)
	a.mu.Unlock()
	if tell {
		a.acked(r.name, end)
	}
	a.log.Info("semi-synchronous replica connected", who(d)...)
	return a, nil
}

// who returns the log attributes that identify a replica and the start of its dump.
func who(d *hook.Dump) []any {
	return []any{
		"session", d.Session, "from", d.Address, "replica", d.Name(), "server_id", d.ServerID,
		"file", d.From.File, "pos", d.From.Pos,
	}
}

// registered reports whether the client has registered as a semi-sync replica.
func registered(d *hook.Dump) bool {
	return isSet(d.Variable("rpl_semi_sync_replica")) || isSet(d.Variable("rpl_semi_sync_slave"))
}

func isSet(value string) bool { return value != "" && value != "0" }

// ackLocked records an acknowledgement, and writes a log line if it switches the source on again.
func (a *AckReceiver) ackLocked(r *reader, at place) {
	was := a.waits.on
	a.waits.ack(r.name, at, a.now())
	if a.waits.on && !was {
		a.log.Info("a replica has caught up; semi-synchronous replication is on",
			"replica", r.name, "file", a.last.File, "pos", a.last.Pos)
	}
}

// Header implements hook.Framer.
func (a *AckReceiver) Header(d *hook.Dump) []byte {
	if !registered(d) {
		return nil
	}
	return []byte{magic, 0}
}

// BeforeSend implements hook.Transmission.
func (a *AckReceiver) BeforeSend(d *hook.Dump, e *hook.Sending) error {
	a.mu.Lock()
	r := a.dumps[d]
	a.mu.Unlock()
	if r.file != e.At.File { // only this goroutine uses file and number
		number, ok := a.binlog.FileNumber(e.At.File)
		if !ok {
			return nil // the file was purged, so nothing in it waits for replicas
		}
		r.file, r.numb = e.At.File, number
	}
	at := place{r.numb, e.At.Pos}
	a.mu.Lock()
	late := at.compare(a.waits.committed) > 0
	a.mu.Unlock()
	var last place
	if late { // a dump can be faster than the call of AfterCommit
		end, _ := a.binlog.Ends()
		last, _ = a.place(end)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if r.sent.compare(at) < 0 {
		r.sent = at
	}
	if a.asksLocked(r, at, last, e.Stored) && r.expect(at, e.Ahead) {
		e.Header[1] |= flagAsk
		e.Asked, e.Restart = true, true
		r.asked = at
	}
	return nil
}

// asksLocked reports whether the event that ends at a place must ask for an acknowledgement. Of the
// events in a file, only those do that end a transaction, as with MySQL. A replica that gets a ROTATE
// event acknowledges the beginning of the next file, which was not sent yet.
//
// Other events can tell the replica about transactions that it has and therefore did not get. These
// events ask if the replica was not asked since.
//
// last is the end of the last transaction, or zero if AfterCommit was already called for everything up
// to at.
func (a *AckReceiver) asksLocked(r *reader, at, last place, stored bool) bool {
	if last.compare(a.waits.committed) <= 0 || last.compare(at) > 0 || !a.waits.Enabled && a.chained == nil {
		last = place{}
	}
	due := a.waits.due(at)
	if a.chained != nil {
		due = newer(due, a.chained.due(at))
	}
	due = newer(due, last)
	if stored {
		return due == at
	}
	return due.compare(r.asked) > 0
}

// Received implements hook.Transmission. The packet is an acknowledgement. MySQL accepts any
// position. kingbus refuses a position that was never sent, because acknowledgements to the source
// may rely on it.
func (a *AckReceiver) Received(d *hook.Dump, packet []byte) {
	file, at, err := a.parseAck(packet)
	a.mu.Lock()
	r := a.dumps[d]
	at = r.meant(at)
	end := binlog.Position{File: file, Pos: at.pos}
	if err == nil && at.compare(r.sent) > 0 {
		err = fmt.Errorf("it is for position %d of file number %d, but events were sent only up to %d of file number "+
			"%d",
			at.pos, at.file, r.sent.pos, r.sent.file)
	}
	if err != nil {
		a.waits.counts.Refused++
		n := a.waits.counts.Refused
		a.mu.Unlock()
		if n&(n-1) == 0 { // only the first, second, fourth, eighth and so on are logged
			a.log.Warn("refused a semi-sync acknowledgement", append(who(d), "refused", n, "error", err)...)
		}
		return
	}
	a.waits.counts.Replies++
	a.ackLocked(r, at)
	tell := a.noteLocked(r.name, end)
	a.mu.Unlock()
	if tell {
		a.acked(r.name, end)
	}
	d.Acknowledged(end)
}

// parseAck parses an acknowledgement: u8 magic, u64 position, then the file's name up to the end of
// the packet.
func (a *AckReceiver) parseAck(p []byte) (file string, at place, err error) {
	const head = 1 + 8
	switch {
	case len(p) == 0 || p[0] != magic:
		return "", place{}, fmt.Errorf("it does not begin with the magic number %#x", magic)
	case len(p) < head+1:
		return "", place{}, fmt.Errorf("it has only %d bytes", len(p))
	case len(p) > head+maxFileName+1:
		return "", place{}, fmt.Errorf("its file name has %d bytes", len(p)-head)
	}
	name := p[head:]
	if name[len(name)-1] == 0 { // some replicas include the terminating zero of the string
		name = name[:len(name)-1]
	}
	number, ok := a.binlog.FileNumber(string(name))
	if !ok {
		return "", place{}, fmt.Errorf("there is no file %.64q", name)
	}
	return string(name), place{number, binary.LittleEndian.Uint64(p[1:])}, nil
}

// Stop implements hook.Transmission.
func (a *AckReceiver) Stop(d *hook.Dump) {
	a.mu.Lock()
	defer a.mu.Unlock()
	name := a.dumps[d].name
	delete(a.dumps, d)
	for _, other := range a.dumps {
		if other.name == name { // the replica has connected again
			return
		}
	}
	a.waits.leave(name)
}

// SourceStatus describes this node as a semi-sync source.
type SourceStatus struct {
	acking.WaitSettings
	Counts
	// Clients is how many semi-sync replicas are connected. On means that they acknowledge in time.
	Clients int  `json:"clients"`
	On      bool `json:"on"`
	// Waiting is how many transactions they have not acknowledged yet. Commits wait for replicas only
	// with --acknowledge=quorum+N.
	Waiting uint64 `json:"waiting"`
}

// Status returns a snapshot.
func (a *AckReceiver) Status() SourceStatus {
	a.mu.Lock()
	defer a.mu.Unlock()
	st := SourceStatus{
		WaitSettings: a.waits.WaitSettings,
		Counts:       a.waits.counts,
		Clients:      len(a.waits.replicas),
		On:           a.waits.Enabled && a.waits.on,
	}
	for _, w := range a.waits.waiting {
		st.Waiting += w.n
	}
	return st
}
