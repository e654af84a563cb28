package console

import (
	"bytes"
	"errors"
	"net/http"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/recovery/search"
)

const searchPath = "/console/search"

const (
	// searchTime is the time after which a page begins no further part of the binlog.
	searchTime = 20 * time.Second
	// progressEvery is the least time between two lines with the progress.
	progressEvery = time.Second
)

// searchView is the beginning of the page with a search.
type searchView struct {
	Form searchForm
	// MayRead is true if the visitor may search by value and by statement.
	MayRead bool
}

// searchEnd is the end of that page. Without Summary and Error, nothing was searched.
type searchEnd struct {
	Summary *search.Summary
	// Late means that the time was over before the page was full.
	Late bool
	// Next is the address of the following page, or "". Command is the same search in a shell, or "".
	Next, Command string
	Error         *api.Failure
	// Invalid means that Error quotes a field. Began means that the page has a part of the result.
	Invalid, Began bool
}

// matchView is a transaction that a search has found.
type matchView struct {
	*search.Match
	Tables []foundTable
}

type foundTable struct {
	search.Table
	Shown *rowsTable
	More  uint64 // rows that are counted, but not shown
}

func newMatchView(m *search.Match) matchView {
	v := matchView{Match: m}
	for _, t := range m.Tables {
		v.Tables = append(v.Tables, foundTable{t, foundRows(t), t.Count() - uint64(len(t.Rows))})
	}
	return v
}

// Search shows the form of a search, and the result if the request has a query. It sends each match at
// once, so the node keeps no page in memory. The search ends when the browser leaves the page.
func (c *Console) Search(w http.ResponseWriter, r *http.Request) error {
	visitor := c.api.Visitor(r)
	if !visitor.LoggedIn {
		return c.html(w, r, "", view{})
	}
	st, form := c.api.Status(), newSearchForm(r.URL.Query())
	page := &searchPage{w: w, control: http.NewResponseController(w), view: view{
		Title: "Search", Node: st.Cluster.Name, Session: visitor.Session, Page: searchView{form, visitor.MayRead},
	}}
	page.command, page.form = c.command, form
	page.allow(searchTime + stall)
	req, err := form.request(st.Now)
	if err == nil && r.URL.RawQuery != "" {
		err = c.api.Search(r, req, page.line)
	}
	page.view.fail(err)
	end := searchEnd{
		Summary: page.done, Error: page.view.Error, Invalid: errors.Is(err, search.ErrRequest), Began: page.began,
		Command: c.command(form.words()...),
	}
	if done := page.done; done != nil && done.Next != nil {
		end.Next, end.Late = form.continued(*done.Next, st.Now), done.Matches < req.Limit
	}
	if err := page.write("searched", end); err != nil && !page.began {
		return err
	}
	return nil // any other error means that the client has disconnected
}

// searchPage writes a page while its search runs.
type searchPage struct {
	w        http.ResponseWriter
	control  *http.ResponseController
	view     view
	form     searchForm
	began    bool // the header and the form were sent
	reported time.Time
	done     *search.Summary
	command  func(words ...string) string
}

func (p *searchPage) line(l search.Line) error {
	switch {
	case l.Match != nil:
		return p.write("match", newMatchView(l.Match))
	case l.Note != nil:
		return p.write("note", l.Note)
	case l.Around != nil:
		return p.write("around", p.newBurstView(l.Around))
	case l.Done != nil:
		p.done = l.Done
	case time.Since(p.reported) >= progressEvery:
		p.reported = time.Now()
		return p.write("progress", l.Progress)
	}
	return nil
}

// write sends a part of the page. The form waits for the first one, so that a search that is refused has
// the status of its error.
func (p *searchPage) write(name string, data any) error {
	var b bytes.Buffer
	if !p.began {
		if err := render(&b, "search", p.view); err != nil {
			return err
		}
	}
	if err := render(&b, name, data); err != nil {
		return err
	}
	if !p.began {
		p.began = true
		writeHeader(p.w, p.view)
	}
	p.allow(stall)
	if _, err := p.w.Write(b.Bytes()); err != nil {
		return err
	}
	return p.control.Flush()
}

// allow sets the time within which the client must have read the next part.
func (p *searchPage) allow(d time.Duration) {
	_ = p.control.SetWriteDeadline(time.Now().Add(d)) // fails only in tests
}
