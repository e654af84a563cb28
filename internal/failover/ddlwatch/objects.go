package ddlwatch

import (
	"context"
	"slices"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/instance"
)

// A look at all definitions can take minutes. But the servers count their DDL, also if it is not logged, and these
// counters cost nothing. So the leader looks only after DDL or a restart, and pauses in proportion to the last look.

const (
	countEvery = 10 * time.Second
	// The pause after a look is restFactor times as long as that look, but at most longestRest.
	restFactor  = 50
	longestRest = time.Hour
	// lookAnyway is for the changes that no counter shows, such as copied files.
	lookAnyway = 24 * time.Hour
	lookTime   = 20 * time.Minute
)

// looked is what the leader remembers about the last look at one replica.
type looked struct {
	// counts are those of the source and the replica before that look. They are zero if it was not complete.
	counts [2]instance.DDLCount
	// open means that the replica had a record afterwards.
	open        bool
	began, next time.Time
	// clean is when the last look began that has found nothing.
	clean time.Time
}

// due reports whether something may have changed since the look.
func (l looked) due(counts [2]instance.DDLCount, open bool, now time.Time) bool {
	return !counts[0].Same(l.counts[0]) || !counts[1].Same(l.counts[1]) || open != l.open ||
		now.Sub(l.began) > lookAnyway
}

func (w Watcher) watchObjects(ctx context.Context) {
	last := map[[2]string]looked{} // by the UUIDs of the source and the replica
	for w.awaitReplicas(ctx) && notify.Pause(ctx, notify.Next(countEvery)) {
		source, known := w.Fleet.Source()
		if !known || w.Fleet.Now().Switching() {
			continue
		}
		kept := map[[2]string]looked{}
		for _, replica := range w.Fleet.Now().Managed() {
			if replica.Name != source.Name {
				pair := [2]string{source.UUID, replica.UUID}
				kept[pair] = w.look(ctx, source, replica, last[pair])
			}
		}
		last = kept
	}
}

// look compares the definitions of a replica with those of the source, if that is due. It ignores a server that does
// not answer, because the status reports that.
func (w Watcher) look(ctx context.Context, source, replica mysqlctl.Server, last looked) looked {
	if time.Now().Before(last.next) {
		return last
	}
	var counts [2]instance.DDLCount
	for i, s := range []mysqlctl.Server{source, replica} {
		var err error
		if counts[i], err = w.Fleet.CountDDL(ctx, s); err != nil {
			return last
		}
	}
	if !last.due(counts, w.hasRecord(replica), time.Now()) {
		return last
	}
	list, err := w.Fleet.Poll(ctx)
	i := slices.IndexFunc(list, func(l fleet.Listed) bool { return l.Name == replica.Name })
	if err != nil || i < 0 || !list[i].HasDefinitions() {
		last.next = time.Now().Add(time.Minute)
		return last
	}
	now := looked{began: time.Now(), clean: last.clean}
	missing, err := w.Fleet.NoteDefinitions(ctx, source, list[i], fleet.DefinitionsLook{
		Dial: w.Dial, Limit: lookTime, Clean: last.clean,
	})
	now.next = time.Now().Add(min(restFactor*(time.Since(now.began)-missing.Waited), longestRest))
	switch {
	case err != nil && ctx.Err() == nil:
		w.Log.Warn("cannot store what a replica lacks", "server", replica.Name, "error", err)
	case err == nil && (missing.Complete() || missing.Hidden): // a GRANT changes the counters
		now.counts, now.open = counts, w.hasRecord(replica)
	}
	if missing.Complete() && len(missing.Names) == 0 {
		now.clean = now.began
	}
	return now
}

// hasRecord reports whether a replica is known to lack objects.
func (w Watcher) hasRecord(replica mysqlctl.Server) bool {
	return slices.ContainsFunc(w.Fleet.Now().Wrong.Open(replica.UUID), func(r distrust.Record) bool {
		return r.Reason == distrust.Missing
	})
}
