package console

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/input"
	"kingbus/internal/raftlog/journal"
)

// How many events the overview and a page of the list have.
const overviewEvents, pageEvents = 10, 100

// event is an event of the cluster.
type event struct {
	journal.Event
	Level level
}

// eventsOf returns events with the newest first.
func eventsOf(all []journal.Event) (out []event) {
	for _, e := range slices.Backward(all) {
		out = append(out, event{Event: e})
		if e.Kind.Is("failover") || slices.Contains([]journal.Kind{
			journal.SourceLost, journal.CommitsStalled, journal.SemiSyncStopped, journal.SwitchoverFailed,
			journal.RewindFailed, journal.RejoinDeclined, journal.ConnectionsCut,
		}, e.Kind) {
			out[len(out)-1].Level = warn
		}
	}
	return out
}

// eventsPage is a part of what `kingbus events` lists.
type eventsPage struct {
	Kind, Since string // as typed
	Kinds       []journal.Kind
	Invalid     string // what is wrong with the query
	Leaderless  bool
	Events      []event
	Matching    int
	Older       string // the address of the next page
	Command     string
}

// Events shows the events that ?kind and ?since select, up to the time ?before.
func (c *Console) Events(w http.ResponseWriter, r *http.Request) error {
	v := view{Title: "Events"}
	if c.api.Visitor(r).LoggedIn {
		st, q := c.api.Status(), r.URL.Query()
		p := eventsPage{
			Kind: strings.TrimSpace(q.Get("kind")), Since: strings.TrimSpace(q.Get("since")), Kinds: journal.Kinds(),
			Leaderless: leaderless(st),
		}
		if err := p.fill(c.api.Journal(), q.Get("before"), st.Now); err != nil {
			p.Invalid, v.status = err.Error(), http.StatusBadRequest
		}
		p.Command = c.command(slices.Concat([]string{"events"}, option("kind", p.Kind), option("since", p.Since))...)
		v.Node, v.Page = st.Cluster.Name, p
	}
	return c.html(w, r, "events", v)
}

// leaderless reports whether the node's copy of the cluster's records may be old.
func leaderless(st api.Status) bool { return st.Cluster.Leader == "" || st.Cluster.Stale }

// option returns a flag with its value, or nothing without a value.
func option(name, value string) []string {
	if value == "" {
		return nil
	}
	return []string{"--" + name, value}
}

func (p *eventsPage) filter(now time.Time) (journal.Filter, error) {
	f, err := api.EventFilter(url.Values{"kind": {p.Kind}})
	if err != nil || p.Since == "" {
		return f, err
	}
	since, err := input.ParseSince(p.Since, time.UTC)
	if err != nil {
		return f, fmt.Errorf("since: %w", err)
	}
	if f.Since = since.At; f.Since.IsZero() {
		f.Since = now.Add(-since.Ago)
	}
	return f, nil
}

// fill selects the events of the page. A time divides the pages, so that new events do not shift them.
func (p *eventsPage) fill(all []journal.Event, before string, now time.Time) error {
	filter, err := p.filter(now)
	if err != nil {
		return err
	}
	list := filter.Apply(all)
	p.Matching = len(list)
	if before != "" {
		end, err := time.Parse(time.RFC3339, before)
		if err != nil {
			return fmt.Errorf("before: %.64q is not a time such as 2026-03-01T03:00:00Z", before)
		}
		list = slices.DeleteFunc(list, func(e journal.Event) bool { return !e.Time.Before(end) })
	}
	first := max(0, len(list)-pageEvents)
	for first > 0 && list[first-1].Time.Equal(list[first].Time) { // the next page would skip it
		first--
	}
	if first > 0 {
		p.Older = "?" + url.Values{
			"kind": {p.Kind}, "since": {p.Since}, "before": {list[first].Time.Format(time.RFC3339Nano)},
		}.Encode()
	}
	p.Events = eventsOf(list[first:])
	return nil
}
