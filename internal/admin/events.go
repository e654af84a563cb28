package admin

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/journal"
)

// eventsQuery describes the parameters of the list of events.
func eventsQuery() query {
	return query{
		{"since", "1970-01-01T00:00:00Z", false, "Only events at this time (RFC 3339) or later"},
		{"kind", "", false, "Only these kinds, separated by commas. The first words of a kind are enough: failover"},
		{"limit", uint64(0), false, "Only this many events, the newest ones; 0 means all"},
	}
}

// listEvents answers from this node's copy of the list, so it also works without a leader.
func (s *Server) listEvents(w http.ResponseWriter, r *http.Request) {
	filter, err := EventFilter(r.URL.Query())
	if err != nil {
		s.fail(w, &failure{code: CodeBadRequest, err: err})
		return
	}
	s.json(w, http.StatusOK, filter.Apply(s.journal()))
}

// journal returns the events of the cluster, sorted by time.
func (s *Server) journal() []journal.Event {
	if s.cfg.Events == nil {
		return nil
	}
	return s.cfg.Events()
}

// EventFilter returns the filter that the query of a request for events describes. The text of an
// error begins with the name of the parameter.
func EventFilter(q url.Values) (f journal.Filter, err error) {
	if text := q.Get("since"); text != "" {
		if f.Since, err = time.Parse(time.RFC3339, text); err != nil {
			return f, fmt.Errorf("since: %.64q is not a time such as 2026-03-01T03:00:00Z", text)
		}
	}
	if text := q.Get("limit"); text != "" {
		if f.Limit, err = strconv.Atoi(text); err != nil || f.Limit < 0 {
			return f, fmt.Errorf("limit: %.64q is not a number of events", text)
		}
	}
	for name := range strings.FieldsFuncSeq(strings.Join(q["kind"], ","), func(r rune) bool { return r == ',' }) {
		name = strings.ReplaceAll(strings.TrimSpace(name), "-", "_")
		if !slices.ContainsFunc(journal.Kinds(), func(k journal.Kind) bool { return k.Is(name) }) {
			var kinds []string
			for _, k := range journal.Kinds() {
				kinds = append(kinds, string(k))
			}
			return f, fmt.Errorf("kind: %.64q is none of %s, nor the first words of one", name,
				strings.Join(kinds, ", "))
		}
		f.Kinds = append(f.Kinds, name)
	}
	return f, nil
}
