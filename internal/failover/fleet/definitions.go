package fleet

import (
	"context"
	"slices"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/instance"
)

const (
	// definitionsTime limits a comparison of definitions, so that a check and a dry run end in time.
	definitionsTime = 5 * time.Second
	// mostComparing limits how many of them run at once, because each has the names of all tables in memory.
	mostComparing = 3
)

// HasDefinitions reports whether a judged server should have all objects of the source. Otherwise, another finding
// says more.
func (l Listed) HasDefinitions() bool {
	return l.err == nil && !l.Source && l.state.Channel != nil &&
		!l.Findings.Contains(health.ReplicationFilter, health.PartialReplica)
}

// MissingTables compares the definitions of a judged replica with those of the source, stores what it lacks, and
// returns the findings that l does not have yet. It can take seconds, so no step of a switch may call it.
func (f *Fleet) MissingTables(ctx context.Context, source mysqlctl.Server, l Listed) health.Findings {
	if !l.HasDefinitions() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, definitionsTime+CheckTime)
	defer cancel()
	// Without a majority, nothing can be stored. The findings are still true, and a leader looks for itself.
	missing, _ := f.NoteDefinitions(ctx, source, l, DefinitionsLook{Dial: f.Dial, Limit: definitionsTime})
	return slices.DeleteFunc(health.OfDefinitions(l.Name, missing, f.Store.Accepted()), func(x health.Finding) bool {
		return l.Findings.Contains(x.ID)
	})
}

// DefinitionsLook says how NoteDefinitions looks.
type DefinitionsLook struct {
	Dial  mysqlctl.Dialer
	Limit time.Duration
	// Clean is when the replica last lacked nothing. Optional.
	Clean time.Time
}

// NoteDefinitions returns what a replica lacks. It also begins or ends the record about that, if the look is evidence
// for it. The error is that of the store.
func (f *Fleet) NoteDefinitions(
	ctx context.Context, source mysqlctl.Server, l Listed, how DefinitionsLook,
) (instance.Missing, error) {
	select {
	case f.poller.comparing <- struct{}{}:
	case <-ctx.Done():
		return instance.Missing{Unknown: "this node is comparing too many other servers"}, nil
	}
	before := f.Now()
	m := how.Dial.MissingAt(ctx, source, l.login, how.Limit)
	<-f.poller.comparing
	now := f.Now()
	switch {
	case before.Switching(), !now.Same(before, roster.SwitchKey): // the roles may have been others
		return instance.Missing{Unknown: "the source is being switched"}, nil
	case !before.Of(l.Name).Copying.Began.IsZero(), !now.Of(l.Name).Copying.Began.IsZero():
		return instance.Missing{Unknown: "it is being rebuilt"}, nil
	}
	// A part of the lack would neither match its record nor its acceptance.
	known := slices.ContainsFunc(now.Wrong.Open(l.UUID), func(r distrust.Record) bool {
		return r.Reason == distrust.Missing
	}) || slices.ContainsFunc(now.Accepted, func(a health.Acceptance) bool { return a.ID == health.MissingTables })
	if !m.Complete() && (len(m.Names) == 0 || known) {
		return m, nil
	}
	var lack roster.Lack
	if len(m.Names) > 0 {
		lack = roster.Lack{
			Finding: health.OfDefinitions(l.Name, m, nil)[0], Names: health.MissingNames(m), Since: how.Clean,
			Scope: distrust.Scope{Tables: m.Tables, More: m.More || !m.Complete()},
		}
	}
	return m, f.Store.NoteMissing(ctx, l.Server, source.UUID, lack)
}

// CountDDL asks a server on the shared connection.
func (f *Fleet) CountDDL(ctx context.Context, s mysqlctl.Server) (count instance.DDLCount, err error) {
	ctx, cancel := context.WithTimeout(ctx, CheckTime)
	defer cancel()
	err = f.poller.pool.Lasting(f.Dial).On(ctx, s, func(c mysqlctl.Conn) (err error) {
		count, err = instance.CountDDL(ctx, c)
		return err
	})
	return count, err
}
