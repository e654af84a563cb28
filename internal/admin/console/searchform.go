package console

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/recovery/search"
)

// Sizes of a page of results.
const (
	pageMatches = 50
	// historyRows is how many rows of a transaction a search by value shows by default.
	historyRows = 20
	maxPageRows = 500
)

// searchForm has the fields of a search. They have the names of the flags of `kingbus binlog search`.
// Only "asked" has no flag: it is the Unix time of the first page, from which ages count.
type searchForm struct{ url.Values }

// searchFlags returns the fields that are flags.
func searchFlags() []string {
	return []string{
		"table", "kind", "since", "until", "where", "statement", "connection", "min-rows", "rows", "limit", "before",
		"around", "pause",
	}
}

// newSearchForm returns the fields of a query that are not blank.
func newSearchForm(query url.Values) searchForm {
	f := searchForm{url.Values{}}
	for _, name := range append(searchFlags(), "asked") {
		for _, text := range query[name] {
			if text = strings.TrimSpace(text); text != "" {
				f.Add(name, text)
			}
		}
	}
	if tables := f.Values["table"]; len(tables) > 1 { // the form has one field for them
		f.Set("table", strings.Join(tables, ", "))
	}
	return f
}

// Conditions returns the texts of the fields for values. The last one is empty, for another condition.
func (f searchForm) Conditions() []string { return append(slices.Clone(f.Values["where"]), "") }

// Kinds returns the kinds of change.
func (searchForm) Kinds() []string { return search.Kinds() }

// HasKind reports whether a kind of change is selected.
func (f searchForm) HasKind(kind string) bool {
	return slices.Contains(strings.Split(strings.Join(f.Values["kind"], ","), ","), kind)
}

// request returns the search. Errors wrap search.ErrRequest.
func (f searchForm) request(now time.Time) (search.Request, error) {
	p := fieldParser{form: f}
	req := search.Request{TimeLimit: searchTime, Readable: true, Around: search.AroundFew, Filter: search.Filter{
		Tables: f.Values["table"], Kinds: f.Values["kind"], Statement: f.Get("statement"), Where: f.Values["where"],
	}}
	rows, present := uint64(0), uint64(now.Unix())
	if len(req.Where) > 0 {
		rows = historyRows
	}
	req.Rows = int(p.number("rows", rows, 0, maxPageRows))
	req.Limit = int(p.number("limit", pageMatches, 1, pageMatches))
	req.MinRows = p.number("min-rows", 0, 0, 1e15)
	passed := float64(present - min(present, p.number("asked", present, 0, 1e15)))
	req.Since, req.SinceSecondsAgo = p.time("since", input.ParseSince, passed)
	req.Until, req.UntilSecondsAgo = p.time("until", input.ParseUntil, passed)
	if f.Has("connection") {
		var err error
		if req.Connections, err = search.ParseConnections([]string{f.Get("connection")}); err != nil {
			return req, err
		}
	}
	if f.Has("around") || f.Has("pause") {
		req.Around = search.AroundAll
	}
	if f.Has("pause") {
		pause, err := input.Duration(f.Get("pause"))
		req.PauseSeconds = pause.Seconds()
		if err != nil || pause == 0 {
			p.fail("pause", fmt.Errorf("%.40q is no duration like 5s", f.Get("pause")))
		}
	}
	if f.Has("before") {
		at, err := binlog.ParsePosition(f.Get("before"))
		req.Before = &at
		p.fail("before", err)
	}
	return req, p.err
}

// continued returns the address of the page with the transactions before a position.
func (f searchForm) continued(before binlog.Position, now time.Time) string {
	next := maps.Clone(f.Values)
	next.Set("before", before.String())
	if !f.Has("asked") && (f.Has("since") || f.Has("until")) {
		next.Set("asked", strconv.FormatInt(now.Unix(), 10))
	}
	return searchPath + "?" + next.Encode()
}

// words returns the arguments of kingbus for the same search.
func (f searchForm) words() []string {
	out := []string{"binlog", "search"}
	for _, name := range searchFlags() {
		texts := f.Values[name]
		if len(texts) > 1 && name != "where" && name != "kind" { // request takes the first one
			texts = texts[:1]
		}
		for _, text := range texts {
			out = append(out, "--"+name)
			if name != "around" {
				out = append(out, text)
			}
		}
	}
	return out
}

// fieldParser parses the fields of a form, and keeps the first error.
type fieldParser struct {
	form searchForm
	err  error
}

func (p *fieldParser) fail(name string, err error) {
	if p.err == nil && err != nil {
		p.err = fmt.Errorf("%w: %s: %w", search.ErrRequest, name, err)
	}
}

func (p *fieldParser) number(name string, otherwise, least, most uint64) uint64 {
	if !p.form.Has(name) {
		return otherwise
	}
	n, err := strconv.ParseUint(p.form.Get(name), 10, 64)
	if err != nil || n < least || n > most {
		p.fail(name, fmt.Errorf("%.40q is not a number from %d to %d", p.form.Get(name), least, most))
		return otherwise
	}
	return n
}

// time returns a time or an age. An age grows by the seconds that have passed since the first page, so
// that all pages have the same range.
func (p *fieldParser) time(
	name string, parse func(string, *time.Location) (input.Moment, error), passed float64,
) (at time.Time, secondsAgo *float64) {
	if !p.form.Has(name) {
		return at, nil
	}
	moment, err := parse(p.form.Get(name), time.UTC)
	p.fail(name, err)
	if moment.At.IsZero() {
		return at, new(moment.Ago.Seconds() + passed)
	}
	return moment.At, nil
}
