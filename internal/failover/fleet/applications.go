package fleet

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/base/notify"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/meta"
)

// This file reads and remembers what package health needs to compare the accounts and certificates on which
// applications rely.

const (
	// maxShutOut limits the accounts of one server in the settings.
	maxShutOut = 100
	// clientMemory is how long an account counts as in use after the leader has last seen a client.
	clientMemory = time.Hour
	// A command looks for short connections for watchTime, with watchPause between two looks.
	watchTime  = time.Second
	watchPause = 20 * time.Millisecond
)

// addUsers reads the accounts of a server. Regular work does that only after a change. After an error, they are hidden.
func (r Reader) addUsers(ctx context.Context, s mysqlctl.Server, st *instance.State) {
	switch {
	case !st.Controllable():
		return
	case !r.regular:
		_ = r.add(ctx, s, st, instance.Users, 2*CheckTime)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*CheckTime)
	defer cancel()
	last := r.fleet.poller.users.get(s)
	st.Hide(instance.Users, "")
	_ = r.On(ctx, s, func(c mysqlctl.Conn) error { return last.Add(ctx, c, st, time.Now()) })
	r.fleet.poller.users.set(s, last)
}

// against returns a server as the replacement of a source, as far as accounts go. source is nil for the source itself.
func (f *Fleet) against(l *Listed, source *instance.State) *health.Case {
	c := f.caseOf(l)
	c.Source = source
	return &c
}

// addClients reads the clients of the source, unless all replicas have its accounts.
func (r Reader) addClients(ctx context.Context, source *Listed, list []Listed) {
	if !slices.ContainsFunc(list, func(l Listed) bool {
		return l.Name != source.Name && l.Priority != mysqlctl.Never && r.fleet.against(&l, &source.state).MayShutOut()
	}) {
		return
	}
	for began := time.Now(); r.add(ctx, source.login, &source.state, instance.Clients, CheckTime) == nil; {
		enough := r.regular || source.state.CountsLogins() || time.Since(began) >= watchTime
		if enough || !notify.Pause(ctx, watchPause) {
			return
		}
	}
}

// rememberShutOut stores which applications cannot log in to each server. list has the result of a survey.
func (f *Fleet) rememberShutOut(ctx context.Context, list []Listed, source string) error {
	stored, next, from := f.Now().ShutOut, roster.ShutOut{}, &instance.State{}
	if i := slices.IndexFunc(list, func(l Listed) bool { return l.Source }); i >= 0 {
		from = &list[i].state
		f.rememberExpected(ctx, &list[i])
	}
	for _, l := range list {
		var found []health.Application
		switch {
		case l.Name == source && !l.state.Knows(instance.Users):
			found = stored[l.Name]
		case l.Name == source: // its applications cannot log in, so they cannot be seen
			found = f.against(&l, nil).ShutOut()
		case l.Priority != mysqlctl.Never:
			found = f.poller.clients.inUse(f.against(&l, from).ShutOut(), from)
		}
		if len(found) > 0 {
			next[l.Name] = found[:min(len(found), maxShutOut)]
		}
	}
	if !slices.ContainsFunc(list, func(l Listed) bool { return l.Name == source }) && stored[source] != nil {
		next[source] = stored[source]
	}
	var value json.RawMessage
	if len(next) > 0 {
		value = meta.Encode(next)
	} else if stored == nil {
		return nil
	}
	if string(value) == string(f.Now().Values[roster.ShutOutKey]) {
		return nil
	}
	return f.Store.PutIf(ctx, roster.ShutOutKey, value,
		func(now *roster.Roster) bool { return now.Idle() == nil })
}

// shownBy returns what a server has shown to this node, or nil.
func (f *Fleet) shownBy(l *Listed, link Link) *health.Shown {
	if link.Chain == nil {
		return nil
	}
	chain, known := link.Chain(l.login.Address())
	if !known {
		return nil
	}
	file := f.Now().CAFiles().Of(l.Name, roster.Machine(l.state.Variables["hostname"], l.state.Variables["port"]))
	return &health.Shown{Chain: chain, Host: l.login.Host, ClientCAs: file.Clients, Now: time.Now()}
}

// expectedOf returns what applications may rely on at a judged source. A new source sets the standard only once it
// meets that of the former one, or an operator has accepted the difference.
func (f *Fleet) expectedOf(source *Listed) health.Expected {
	c := f.caseOf(source)
	if source.Findings.Open().Contains(health.NoCertificate) {
		return c.Expected
	}
	return c.Expects()
}

// rememberExpected stores expectedOf for a failover. The next survey repeats what fails.
func (f *Fleet) rememberExpected(ctx context.Context, source *Listed) {
	var value json.RawMessage
	if e := f.expectedOf(source); e.UUID != "" {
		value = meta.Encode(e)
	}
	if string(value) != string(f.Now().Values[formats.ExpectedKey]) {
		_ = f.Store.PutIf(ctx, formats.ExpectedKey, value, func(now *roster.Roster) bool { return now.Idle() == nil })
	}
}

// clients remembers when the leader has last seen each user in roster.ShutOutKey.
type clients struct {
	mu   sync.Mutex
	seen map[string]time.Time
}

// inUse removes the applications that a source has not had for clientMemory. A new leader begins to count again.
func (c *clients) inUse(all []health.Application, source *instance.State) []health.Application {
	if !source.Knows(instance.Clients) {
		return all
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	// An older time is from an earlier leadership, or of an account that was repaired.
	maps.DeleteFunc(c.seen, func(_ string, at time.Time) bool { return time.Since(at) > clientMemory+time.Minute })
	connected := map[string]bool{}
	for _, client := range source.Clients {
		connected[client.User] = true
	}
	return slices.DeleteFunc(all, func(a health.Application) bool {
		if connected[a.User] || c.seen[a.User].IsZero() {
			c.seen[a.User] = time.Now()
		}
		return time.Since(c.seen[a.User]) > clientMemory
	})
}
