// Package upload archives the binlog of a cluster. The leader stores each finished file whole, and the
// newest bytes in parts.
//
// Where it continues follows from the archive and the stream, never from memory. Two nodes may believe
// that they lead. Both then store the same committed bytes, under names of their own, and one description
// of each file counts. Before anything is removed, a majority confirms that this node leads: see Guard.
//
// Nothing waits for an upload. Retention keeps what the archive lacks, within limits: see Hold.
package upload

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/stream"
)

// Stream is the binlog to archive. *stream.Stream implements it.
type Stream interface {
	PurgedIn(history int) gtid.Set
	meta.Keeper
	Status() stream.Status
	WouldKeep() string
	SeekPosition(file string, pos uint64) (*stream.Reader, error)
	// Lead blocks until this node leads and the cluster has its identity. The returned context ends with
	// the leadership.
	Lead(ctx context.Context) (context.Context, error)
}

// Config configures an Uploader.
type Config struct {
	Archive *archive.Archive
	Stream  Stream
	Node    string // name of this node
	// Lag is how far the archive may be behind.
	Lag time.Duration
	// Retention returns this node's present limits of the archive. See also Limits.
	Retention func() archive.Retention
	// Overdue returns backups.Inventory.Overdue. It may be nil.
	Overdue func() time.Duration
	// CommitsWait reports whether the source waits for this node before it confirms commits. It may be nil.
	CommitsWait func() bool
	// Received returns a time until which the stream has all that the source has committed, or zero if
	// there is no evidence now. If it is nil, the stream always has everything.
	Received func() time.Time
	// CurrentUntil limits a time to the last one for which the source itself had all transactions. It may be nil.
	CurrentUntil func(time.Time) time.Time
	// Left reports whether the binlog ends on purpose. It may be nil.
	Left func() bool
	// Servers returns archive.State.Servers. It may be nil.
	Servers func() []archive.Server
	// Addresses returns archive.State.Nodes. It may be nil.
	Addresses func() map[string]string
	// Peers returns the other nodes of the cluster. It may be nil.
	Peers func() []Peer
	// AllowsPlain reports whether the archive may lack a key. If it is nil, it may.
	AllowsPlain func() bool
	// Nodes is archive.Saved.Nodes.
	Nodes map[string]string
	Log   *slog.Logger
}

// Uploader archives the binlog while its node leads.
type Uploader struct {
	Config

	own   Own
	owner atomic.Pointer[archive.Owner] // the cluster's generation; zero until the archive has answered
	// listed reports whether the whole archive was listed since this node leads.
	listed  atomic.Bool
	backups *backups.Store
	// backupList is the last listing of the backups since this node leads, or nil.
	backupList atomic.Pointer[backups.Listing]
	// final is archive.State.Final of the last state that was stored since this node leads.
	final atomic.Bool
	// flushing counts the calls of Flush that wait.
	flushing atomic.Int32

	mu       sync.Mutex
	problems map[task]problem
	complete mark      // the archive has everything that the stream had then
	received time.Time // the latest result of Received, on any leader
	older    olderFiles
	former   Status // the last one of another leader
	settings string // whether the archive has the settings of the cluster
	saved    string // those that were stored last: see lasting. Only storeSettings writes it
}

// New returns an Uploader.
func New(c Config) *Uploader {
	u := &Uploader{Config: c, backups: backups.New(c.Archive), problems: map[task]problem{}}
	u.owner.Store(&archive.Owner{})
	if c.Overdue == nil {
		u.Overdue = func() time.Duration { return 0 }
	}
	if c.Archive != nil {
		u.own = Own{Recipients: archive.PublicKeys(c.Archive.Recipients), Identities: c.Archive.IdentityIDs()}
	}
	return u
}

// Pauses of the uploader.
const (
	// poll is the longest time between two looks at the stream.
	poll = 250 * time.Millisecond
	// retry is the pause after a failure. It doubles up to maxRetry. The store itself tries for half a
	// minute.
	retry    = time.Second
	maxRetry = 30 * time.Second
	// listEvery is the pause between two listings during the first lateUploads of a term: see keepListed.
	listEvery   = time.Minute
	lateUploads = 5 * time.Minute
)

// task is what the leader does, each in a goroutine of its own. One that fails does not stop the others.
type task string

const (
	taskClaim    task = "use the archive"
	taskList     task = "read the manifests of the archive"
	taskBackups  task = "list the backups in the archive"
	taskFiles    task = "archive finished files"
	taskParts    task = "archive the newest transactions"
	taskRemove   task = "remove old files from the archive"
	taskLimits   task = "change the retention of the archive"
	taskDamage   task = "use a file of the archive"
	taskAudit    task = "look for missing objects in the archive"
	taskState    task = "archive the state of the binlog"
	taskSettings task = "archive the settings of the cluster"
)

// upkeep reports whether uploads and restores work although the task fails.
func (t task) upkeep() bool { return t == taskRemove || t == taskLimits }

// term is the work of a leader.
type term struct {
	*Uploader
	writer  archive.Writer
	began   time.Time  // when the cluster was found to own the archive
	listing sync.Mutex // held during readBackups
	// These belong to one task each.
	stored    time.Time         // when storePart last had nothing more to store
	ingest    ingest            // of storeFiles
	merger    merger            // of storePart
	cleaned   time.Time         // when remove last cleaned up
	revision  uint64            // of the settings that storeSettings has seen
	savedAt   time.Time         // when it last stored them
	checkedAt time.Time         // when it last saw the settings in the store
	keys      []string          // for which it encrypts
	common    map[string]string // Config.Nodes, once the data format has them
	state     stateTask
	audits    auditTask
}

// Run archives the binlog until ctx ends.
func (u *Uploader) Run(ctx context.Context) {
	for ctx.Err() == nil {
		lead, err := u.Stream.Lead(ctx)
		if err != nil {
			return // stopping, or the storage has failed
		}
		work, cancel := context.WithCancel(ctx)
		stop := context.AfterFunc(lead, cancel)
		u.lead(work)
		stop()
		cancel()
		u.forget()
	}
}

// lead archives the binlog until this node no longer leads.
func (u *Uploader) lead(ctx context.Context) {
	t := &term{Uploader: u}
	if !u.persist(ctx, taskClaim, t.begin) {
		return
	}
	var group errgroup.Group
	for _, work := range []struct {
		task
		every time.Duration
		do    func(context.Context) error
	}{
		{taskList, listEvery, t.keepListed},
		{taskBackups, backupsEvery, t.pollBackups},
		{taskFiles, poll, t.storeFiles},
		{taskParts, min(poll, u.Lag/4), t.storePart},
		{taskLimits, poll, t.updateLimits},
		{taskRemove, time.Minute, t.remove},
		{taskDamage, poll, t.reportDamage},
		{taskAudit, time.Second, t.audit},
		{taskState, poll, t.storeState},
		{taskSettings, poll, t.storeSettings},
	} {
		group.Go(func() error {
			for u.persist(ctx, work.task, work.do) && sleep(ctx, work.every) {
			}
			return nil
		})
	}
	_ = group.Wait() // always nil
}

// begin makes the cluster the owner of the archive.
func (t *term) begin(ctx context.Context) error {
	st := t.Stream.Status()
	if err := t.reserve(ctx, st); err != nil {
		return err
	}
	if err := t.checkPresent(ctx); err != nil {
		return err
	}
	owner, err := t.Archive.Claim(ctx, archive.Owner{
		ClusterID: st.Node.ClusterID, ServerID: st.Identity.ServerID, ServerUUID: st.Identity.ServerUUID,
		Began: st.Now.UTC(), OwnFiles: stream.OwnFiles(t.Stream.Settings()), Format: st.Node.Format,
	})
	if err != nil {
		return err
	}
	t.writer = archive.Writer{Generation: owner.Generation, Term: st.Node.Term, Node: t.Node}
	t.began = time.Now()
	t.state = stateTask{busy: make(chan struct{}, 1), writer: archive.StateWriter{Archive: t.Archive, Writer: t.writer}}
	if err := t.refresh(ctx); err != nil {
		return err
	}
	if owner.Fork.File == "" {
		if owner.Fork, err = t.findFork(ctx, owner.Generation); err != nil {
			return err
		}
	}
	t.owner.Store(&owner)
	return t.beginKeys(ctx)
}

// refresh reads what uploads need to know of the archive. In a large archive, they do not wait for
// the older files: taskList reads those.
func (u *Uploader) refresh(ctx context.Context) error {
	if u.listed.Load() {
		return u.list(ctx)
	}
	large, err := u.Archive.Large(ctx)
	if err != nil {
		return err
	}
	if !large {
		return u.list(ctx)
	}
	st, next := u.Stream.Status(), Unarchived(u.Stream.Settings())
	if len(st.Files) > 0 && (next == firstFile || !Written(u.Stream.Settings(), u.Archive.Store.String())) {
		next = st.Files[0].Name
	}
	return u.Archive.RefreshFrom(ctx, next)
}

// list reads all that is new in the archive. If the older manifests do not fit into memory or are
// cold, taskRemove reports that.
func (u *Uploader) list(ctx context.Context) error {
	err := u.Archive.RefreshIntact(ctx)
	if err != nil && !errors.Is(err, archive.ErrTooMany) && !errors.Is(err, store.ErrCold) {
		return err
	}
	u.listed.Store(true)
	return nil
}

// keepListed lists the archive, unless that was done since this node leads. After a recovery, it lists
// again for a while: an upload of the former cluster may have passed the fence and still be on its way.
func (t *term) keepListed(ctx context.Context) error {
	if t.listed.Load() && (t.writer.Generation == 1 || time.Since(t.began) > lateUploads) {
		return nil
	}
	return t.list(ctx)
}

// persist repeats a task until it succeeds. It returns false if ctx has ended.
func (u *Uploader) persist(ctx context.Context, what task, do func(context.Context) error) bool {
	for pause := retry; ; pause = min(2*pause, maxRetry) {
		err := do(ctx)
		if ctx.Err() != nil {
			return false
		}
		u.note(what, err)
		if err == nil {
			return true
		}
		if !sleep(ctx, pause) {
			return false
		}
		if what != taskClaim { // another node may have written
			if err := u.refresh(ctx); err != nil && ctx.Err() == nil {
				u.note(what, err)
			}
		}
	}
}

func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// problem is an error that has not been solved yet.
type problem struct {
	error
	since time.Time
}

// note remembers the result of a task. The log gets each cause once: the rest of an error has names and
// numbers that differ each time.
func (u *Uploader) note(what task, err error) {
	u.mu.Lock()
	last, had := u.problems[what]
	switch {
	case err == nil:
		delete(u.problems, what)
	case had:
		u.problems[what] = problem{err, last.since}
	default:
		u.problems[what] = problem{err, time.Now()}
	}
	u.mu.Unlock()
	switch {
	case err != nil && (!had || cause(last.error) != cause(err)):
		u.Log.Warn("cannot "+string(what)+"; trying again", "error", err)
	case err == nil && had:
		u.Log.Info("can "+string(what)+" again", "after", time.Since(last.since).Round(time.Second))
	}
}

// cause returns the text of the innermost error.
func cause(err error) string {
	for {
		next := errors.Unwrap(err)
		if all, ok := err.(interface{ Unwrap() []error }); ok {
			next = all.Unwrap()[0] // errors.Join and fmt.Errorf have at least one
		}
		if next == nil {
			return err.Error()
		}
		err = next
	}
}

// forget drops what only the leader knows.
func (u *Uploader) forget() {
	u.mu.Lock()
	defer u.mu.Unlock()
	clear(u.problems)
	u.complete, u.settings, u.former, u.older = mark{}, "", Status{}, olderFiles{}
	u.listed.Store(false)
	u.final.Store(false)
	u.backupList.Store(nil)
}
