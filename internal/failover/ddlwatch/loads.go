package ddlwatch

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/storage/scan"
)

// A dump that is loaded without the binlog replaces tables at the source, and keeps their names and definitions. But
// these tables get new ids. So the leader compares the ids of the source with those of its last look at the same
// server, and asks the binlog for an explanation. The ids of two servers say nothing about each other.

const (
	// maxLogged limits logged.names.
	maxLogged = 10_000
	// idsRestFactor is restFactor for a look at the ids, which asks only the source and opens no table.
	idsRestFactor = 20
)

// logged has the tables to which the DDL in a part of the binlog may have given other ids.
type logged struct {
	names map[lexer.TableName]bool // in lower case
	all   bool
}

func lowered(n lexer.TableName) lexer.TableName {
	return lexer.TableName{Schema: strings.ToLower(n.Schema), Table: strings.ToLower(n.Table)}
}

func (l *logged) add(names ...lexer.TableName) {
	if l.names == nil {
		l.names = map[lexer.TableName]bool{}
	}
	for _, n := range names {
		if l.all = l.all || len(l.names) >= maxLogged; !l.all {
			l.names[lowered(n)] = true
		}
	}
}

func (l *logged) join(other logged) {
	l.all = l.all || other.all
	l.add(slices.Collect(maps.Keys(other.names))...)
}

func (l *logged) has(n lexer.TableName) bool { return l.all || l.names[lowered(n)] }

// logbook passes what the watch of the binlog has read to the watch of loads.
type logbook struct {
	mu   sync.Mutex
	read logged
}

// note takes a statement of the binlog.
func (b *logbook) note(s *scan.Statement) {
	e := s.Effect()
	if e.Kind.ChangesRows() {
		return
	}
	names := slices.Concat(e.Tables, s.Build().Tables) // the latter has those of OPTIMIZE
	for _, m := range e.Moves {
		names = append(names, m.From, m.To)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.read.all = b.read.all || e.Unknown
	b.read.add(names...)
}

// take returns what was read since its last call.
func (b *logbook) take() (read logged) {
	b.mu.Lock()
	defer b.mu.Unlock()
	read, b.read = b.read, logged{}
	return read
}

// tableIDs is the result of instance.UserTableIDs.
type tableIDs = map[lexer.TableName]uint64

// unexplained returns the tables that have got an id between two looks, without DDL in the binlog.
func unexplained(before, now tableIDs, ddl logged) (names []lexer.TableName) {
	for n, id := range now {
		if before[n] != id && !ddl.has(n) {
			names = append(names, n)
		}
	}
	return names
}

// loads is what a leader remembers about one source.
type loads struct {
	Watcher
	source mysqlctl.Server
	// ids are those of the last look, or nil. count is from before that look.
	ids   tableIDs
	count instance.IDCount
	// ddl has all that may have changed the source after that look.
	ddl logged
	// unchanged is when the ids were last known to hold, and next when the next look may begin.
	unchanged, next time.Time
	// replicas has the loaded tables that are not suspect yet, by the UUID of a replica.
	replicas map[string]*unnoted
}

// unnoted are loaded tables that a replica has not shown yet. As long as it lacks a table, it has the finding
// missing_tables, which says more than a suspicion.
type unnoted struct {
	names map[lexer.TableName]bool
	// The first of them was loaded after since, and the last before found.
	since, found time.Time
	// count is from before the last look at the replica. It is zero if there are new names.
	count instance.IDCount
}

func (w Watcher) watchLoads(ctx context.Context) {
	l := &loads{}
	for w.awaitReplicas(ctx) && notify.Pause(ctx, notify.Next(countEvery)) {
		source, known := w.Fleet.Source()
		if len(w.Fleet.Now().Managed()) < 2 { // nobody reads the binlog
			l = &loads{}
			continue
		}
		if !known || w.Fleet.Now().Switching() {
			continue
		}
		if source.UUID != l.source.UUID {
			l = &loads{Watcher: w, replicas: map[string]*unnoted{}}
		}
		l.source = source
		limited, cancel := context.WithTimeout(ctx, lookTime)
		if l.lookAtSource(limited) != nil { // the status reports a server that does not respond
			l.next = time.Now().Add(time.Minute)
		}
		for _, replica := range w.Fleet.Now().Managed() {
			_ = l.noteAt(limited, replica) // the next round tries again
		}
		cancel()
	}
}

// poll calls f with the shared connection to a server.
func poll[T any](
	ctx context.Context, w Watcher, s mysqlctl.Server, f func(context.Context, mysqlctl.Conn) (T, error),
) (result T, err error) {
	ctx, cancel := context.WithTimeout(ctx, fleet.CheckTime)
	defer cancel()
	err = w.Fleet.Polling().On(ctx, s, func(c mysqlctl.Conn) (err error) {
		result, err = f(ctx, c)
		return err
	})
	return result, err
}

func countIDs(ctx context.Context, c mysqlctl.Conn) (instance.IDCount, error) {
	return instance.CountIDs(ctx, c)
}

// lookAtSource finds the tables that were loaded since the last look, if the source has run any such statement.
func (l *loads) lookAtSource(ctx context.Context) error {
	began := time.Now()
	if began.Before(l.next) {
		return nil
	}
	count, err := poll(ctx, l.Watcher, l.source, countIDs)
	if err != nil {
		return nil //nolint:nilerr // this question costs nothing, so it needs no pause
	}
	if l.ids != nil && count.Same(l.count) {
		l.unchanged = began
		return nil
	}
	if _, err := l.CatchUp(ctx); err != nil {
		return err
	}
	l.ddl.join(l.logbook.take())
	ids, after, err := l.readIDs(ctx)
	if err != nil || ids == nil {
		return err
	}
	l.next = time.Now().Add(min(idsRestFactor*time.Since(began), longestRest))
	var loaded []lexer.TableName
	var later logged
	if l.ids != nil && after.Loaded(l.count) && !after.Restarted(l.count) && len(unexplained(l.ids, ids, l.ddl)) > 0 {
		if err := l.awaitBinlog(ctx); err != nil {
			return err
		}
		later = l.logbook.take()
		l.ddl.join(later)
		loaded = unexplained(l.ids, ids, l.ddl)
	}
	l.remember(ids, loaded)
	l.ids, l.count, l.ddl, l.unchanged = ids, count, later, began
	return nil
}

// readIDs returns the ids of the source, and its counters after that. It returns no ids while DDL runs, because no
// counter shows the end of a statement.
func (l *loads) readIDs(ctx context.Context) (ids tableIDs, after instance.IDCount, _ error) {
	err := l.Dial.On(ctx, l.source, func(c mysqlctl.Conn) error {
		writes, err := c.RunningWrites(ctx)
		if err != nil || slices.ContainsFunc(writes, mysqlctl.Write.Migrates) {
			return err
		}
		if ids, err = instance.UserTableIDs(ctx, c); err == nil {
			after, err = instance.CountIDs(ctx, c)
		}
		return err
	})
	return ids, after, err
}

// awaitBinlog waits until the watch of the binlog has read all DDL that the source has shown.
func (l *loads) awaitBinlog(ctx context.Context) error {
	notify.Pause(ctx, time.Second) // a server can show a table a moment before it counts the GTID
	st, err := poll(ctx, l.Watcher, l.source, func(ctx context.Context, c mysqlctl.Conn) (instance.State, error) {
		return instance.Read(ctx, c, instance.Settings|instance.GTIDs)
	})
	for err == nil && !st.Errant(l.Fleet.Stream.Status().WithImported()).IsEmpty() {
		if source, _ := l.Fleet.Source(); source.UUID != l.source.UUID || !notify.Pause(ctx, readEvery) {
			err = errors.New("kingbus has not got the binlog of the source")
		}
	}
	if err == nil {
		_, err = l.CatchUp(ctx)
	}
	return err
}

// remember adds loaded tables to those of each replica. It forgets the earlier ones that were dropped, or that the
// binlog has brought since.
func (l *loads) remember(ids tableIDs, loaded []lexer.TableName) {
	all := map[string]*unnoted{}
	for _, s := range l.Fleet.Now().Managed() {
		u := l.replicas[s.UUID]
		if u == nil {
			u = &unnoted{names: map[lexer.TableName]bool{}, since: l.unchanged}
		}
		maps.DeleteFunc(u.names, func(n lexer.TableName, _ bool) bool { return ids[n] != l.ids[n] })
		for _, n := range loaded {
			u.names[n], u.found, u.count = true, time.Now(), instance.IDCount{}
		}
		if len(u.names) > 0 && s.UUID != l.source.UUID {
			all[s.UUID] = u
		}
	}
	l.replicas = all
}

// noteAt makes those of the loaded tables suspect that a replica has.
func (l *loads) noteAt(ctx context.Context, replica mysqlctl.Server) error {
	u := l.replicas[replica.UUID]
	if u == nil {
		return nil
	}
	if l.Fleet.Now().Wrong.Checked[strings.ToLower(replica.UUID)].After(u.found) { // it was rebuilt, or compared
		delete(l.replicas, replica.UUID)
		return nil
	}
	if !l.Fleet.Now().Of(replica.Name).Copying.Began.IsZero() {
		return nil
	}
	count, err := poll(ctx, l.Watcher, replica, countIDs)
	if err == nil && count.Same(u.count) {
		return nil
	}
	var ids tableIDs
	if err == nil {
		err = l.Dial.On(ctx, replica, func(c mysqlctl.Conn) (err error) {
			ids, err = instance.UserTableIDs(ctx, c)
			return err
		})
	}
	// A replica that does not respond gets the record, too, because the next leader would not know of the load.
	has := func(n lexer.TableName, _ bool) bool { return err != nil || ids[n] != 0 }
	x := distrust.Record{Reason: distrust.Unreplicated, Since: u.since, Text: "a table was created or loaded there"}
	for n := range u.names {
		if has(n, true) {
			x.Tables = append(x.Tables, roster.NameOf(n))
		}
	}
	if len(x.Tables) > 0 {
		if err := l.Fleet.Store.Suspect(ctx, replica, x); err != nil {
			return err
		}
	}
	maps.DeleteFunc(u.names, has)
	u.count = count
	if len(u.names) == 0 {
		delete(l.replicas, replica.UUID)
	}
	return nil
}
