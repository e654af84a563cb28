package admin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/catalogue"
	"kingbus/internal/console"
	"kingbus/internal/console/viewer"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/stream"
)

// page is the media type of the console's pages.
const page media = "text/html"

func (s *Server) consoleRoutes() []route {
	return []route{
		{
			"GET", "/api/v1/topology", "getTopology", mayLook, s.getTopology,
			"The whole replication: the source, the nodes, who reads from them, what is wrong, and what is lost if " +
				"the source fails now", nil, Topology{},
		},
		{
			"GET", "/api/v1/commits", "getCommits", mayLook, s.commits,
			"The commits of the last ten minutes, second by second, with the time of each step", nil, Commits{},
		},
		{
			"GET", "/api/v1/transactions", "listTransactions", mayLook, s.bounded(s.transactions),
			"Transactions in the binlog, with their tables: ?file=NAME&pos=N&count=N. The position must be one at " +
				"which no transaction is open", transactionsQuery(), Transactions{},
		},
		{
			"GET", "/api/v1/transactions/{file}/{pos}", "getTransaction", mayLook, s.bounded(s.transaction),
			"The events of the transaction at a position, with their rows. With the read-only token, without data",
			nil, TransactionEvents{},
		},
		{
			"POST", "/api/v1/console/code", "createLoginCode", mayLook, s.answered(s.loginCode),
			"A code with which a browser can log in to the console once", nil, LoginCode{},
		},
		{
			"POST", "/api/v1/console/session", "logIn", mayNothing, s.login,
			"Log in to the console: exchange a code, the token or a certificate for a cookie that can only read",
			Login{}, nil,
		},
		{"DELETE", "/api/v1/console/session", "logOut", mayNothing, s.logout, "Log out of the console", nil, nil},
		{
			"GET", streamPath, "streamConsole", mayLook, s.stream,
			"Server-sent events, each second: \"topology\" has /api/v1/topology as HTML, which may change in any " +
				"release, and \"commits\" has what is new in /api/v1/commits", nil, media("text/event-stream"),
		},
	}
}

// defaultCount is how many transactions a request gets if it names no number.
const defaultCount = 50

func transactionsQuery() query {
	return query{
		{"file", "", false, "The name of the binlog file. If it is empty, the oldest file on the node"},
		{"pos", uint64(binlog.MagicSize), false, "The position in the file. No transaction may be open there"},
		{
			"count", uint64(defaultCount), false,
			fmt.Sprintf("The maximum number of transactions. A response has at most %d", viewer.MaxTransactions),
		},
	}
}

// pages returns the pages of the console. They are no part of the API, but show what it answers.
func (s *Server) pages() []route {
	return []route{
		{"GET", "/console/{$}", "showOverview", mayNothing, s.overview, "The console", nil, page},
		{
			"GET", "/console/files/{name}", "getAsset", mayNothing, s.asset,
			"A script, style or picture of the console", nil, plain,
		},
		{"GET", "/console/binlog", "showBinlogs", mayNothing, s.files, "The console: the binlog files", nil, page},
		{
			"GET", "/console/binlog/{file}", "showTransactions", mayNothing, s.bounded(s.fileView),
			"The console: transactions from ?pos=N on",
			nil, page,
		},
		{
			"GET", "/console/binlog/{file}/{pos}", "showTransaction", mayNothing, s.bounded(s.transactionView),
			"The console: one transaction", nil, page,
		},
	}
}

// policy allows the pages to load only what this node serves.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// View is what a page of the console needs.
type View struct {
	Title string
	Node  string
	Page  any
	// Session is true if the browser can log out. With a certificate, it cannot.
	Session bool
	// Error is shown instead of the page. Asked is what the user wanted to find.
	Error  *Failure
	Asked  string
	status int
}

// fail makes the view show an error, if there is one.
func (v *View) fail(err error) {
	if err != nil {
		status, f := failureOf(err)
		v.status, v.Error = status, &f
	}
}

// html answers with a page. Without a login, it is the login page.
func (s *Server) html(w http.ResponseWriter, r *http.Request, name string, v View) {
	if callerOf(r.Context()).rights == mayNothing {
		name, v = "login", View{Title: "Log in"}
	}
	if v.Session = callerOf(r.Context()).session; v.Error != nil {
		name = "error"
	}
	var b bytes.Buffer
	if err := console.Write(&b, name, v); err != nil {
		s.fail(w, err)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Security-Policy", policy)
	w.Header().Set("Referrer-Policy", "no-referrer")
	w.WriteHeader(cmp.Or(v.status, http.StatusOK))
	_, _ = w.Write(b.Bytes()) // an error means that the client has disconnected
}

func (s *Server) asset(w http.ResponseWriter, r *http.Request) {
	b, kind, err := console.Asset(r.PathValue("name"))
	if errors.Is(err, fs.ErrNotExist) {
		s.fail(w, fail(CodeNotFound, "unknown path: "+r.URL.Path))
		return
	}
	w.Header().Set("Content-Type", kind)
	w.Header().Set("Cache-Control", "no-cache")
	_, _ = w.Write(b)
}

func (s *Server) overview(w http.ResponseWriter, r *http.Request) {
	v := View{Title: "Overview"}
	if callerOf(r.Context()).rights > mayNothing {
		t := s.topology(s.live.managed())
		v.Node, v.Page = t.Node, newOverview(t, s.history(0))
	}
	s.html(w, r, "overview", v)
}

// Transactions is a part of the binlog.
type Transactions struct {
	Transactions []viewer.Transaction `json:"transactions"`
	// Next is where to continue.
	Next binlog.Position `json:"next"`
}

// TransactionEvents has the events of a transaction.
type TransactionEvents struct {
	Events []viewer.Event `json:"events"`
	// Partial is true if there are more events than these.
	Partial bool `json:"partial,omitempty"`
	// Hidden is true if the client may not read data: statements and rows are missing.
	Hidden bool `json:"hidden,omitempty"`
}

// viewTime limits the time for reading a part of the binlog.
const viewTime = 10 * time.Second

// viewing runs f if not too many clients read the binlog already.
func (s *Server) viewing(ctx context.Context, f func(context.Context) error) error {
	select {
	case s.views <- struct{}{}:
		defer func() { <-s.views }()
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(viewTime / 2):
		return fail(CodeBusy, "too many pages read the binlog already")
	}
	ctx, cancel := context.WithTimeout(ctx, viewTime)
	defer cancel()
	err := f(ctx)
	if pending := (*catalogue.Pending)(nil); errors.Is(err, context.DeadlineExceeded) && !errors.As(err, &pending) {
		return &failure{
			CodeUnavailable, fmt.Errorf("reading this part of the binlog takes longer than %s", viewTime),
			"read it with mysqlbinlog, or go to a later place",
		}
	}
	return err
}

// maxViews limits how many clients look into the binlog at the same time.
const maxViews = 2

// maxResponses limits how many responses with a part of the binlog are in memory. Each has up to a
// few megabytes, and stays until its client has read it.
const maxResponses = 2 * maxViews

// bounded makes a handler wait while maxResponses others are running. Clients without rights get
// only the login page, so they do not count.
func (s *Server) bounded(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if callerOf(r.Context()).rights > mayNothing {
			select {
			case s.responses <- struct{}{}:
				defer func() { <-s.responses }()
			case <-time.After(viewTime / 4):
				s.fail(w, fail(CodeBusy, "too many pages read the binlog already"))
				return
			}
		}
		next(w, r)
	}
}

// transactionsIn returns the transactions that a request asks for.
func (s *Server) transactionsIn(r *http.Request, file string) (out Transactions, err error) {
	q := r.URL.Query()
	number := func(name string, otherwise uint64) (n uint64) {
		if n = otherwise; q.Get(name) != "" {
			if n, err = strconv.ParseUint(strings.TrimSpace(q.Get(name)), 10, 64); err != nil {
				err = fail(CodeBadRequest, name+" must be a number")
			}
		}
		return n
	}
	count := number("count", defaultCount)
	if err != nil {
		return out, err
	}
	at := binlog.Position{File: file, Pos: number("pos", binlog.MagicSize)}
	if err != nil {
		return out, err
	}
	err = s.viewing(r.Context(), func(ctx context.Context) (err error) {
		out.Transactions, out.Next, err = viewer.List(ctx, s.cfg.Binlog, at, int(min(count, viewer.MaxTransactions)))
		return err
	})
	if out.Transactions == nil {
		out.Transactions = []viewer.Transaction{}
	}
	if callerOf(r.Context()).rights < mayRead {
		for i := range out.Transactions {
			out.Transactions[i].Statement = ""
		}
	}
	return out, err
}

func (s *Server) transactions(w http.ResponseWriter, r *http.Request) {
	out, err := s.transactionsIn(r, r.URL.Query().Get("file"))
	if err != nil {
		s.fail(w, err)
		return
	}
	s.json(w, http.StatusOK, out)
}

// events returns the events of the transaction that a request names.
func (s *Server) events(r *http.Request) (out TransactionEvents, err error) {
	pos, err := strconv.ParseUint(r.PathValue("pos"), 10, 64)
	if err != nil {
		return out, fail(CodeBadRequest, "the position must be a number")
	}
	err = s.viewing(r.Context(), func(ctx context.Context) (err error) {
		at := binlog.Position{File: r.PathValue("file"), Pos: pos}
		out.Events, out.Partial, err = viewer.Events(ctx, s.cfg.Binlog, at)
		return err
	})
	if errors.Is(err, stream.ErrEnd) {
		err = fail(CodeNotFound, "no transaction begins there yet")
	}
	if out.Hidden = callerOf(r.Context()).rights < mayRead; out.Hidden {
		for i := range out.Events {
			out.Events[i].Info, out.Events[i].Rows = "", nil
		}
	}
	return out, err
}

func (s *Server) transaction(w http.ResponseWriter, r *http.Request) {
	out, err := s.events(r)
	if err != nil {
		s.fail(w, err)
		return
	}
	s.json(w, http.StatusOK, out)
}

// FilesView is the page with the binlog files.
type FilesView struct {
	Files []BinlogFile // the newest first
	// Recent is the second of the newest event, or "" if there is none.
	Recent string
}

// files shows the binlog files, or goes to the place that ?find= names: a time, a GTID or a position.
func (s *Server) files(w http.ResponseWriter, r *http.Request) {
	v := View{Title: "Binlog"}
	if callerOf(r.Context()).rights == mayNothing {
		s.html(w, r, "", v)
		return
	}
	st := s.snapshot()
	v.Node = st.Cluster.Name
	if v.Asked = strings.TrimSpace(r.URL.Query().Get("find")); v.Asked != "" {
		place, err := s.look(r.Context(), v.Asked)
		if err == nil {
			to := "/console/binlog/" + url.PathEscape(place.File) + "?pos=" + strconv.FormatUint(place.Pos, 10)
			http.Redirect(w, r, to, http.StatusSeeOther)
			return
		}
		v.fail(err)
	}
	files := FilesView{Files: binlogFiles(st)}
	slices.Reverse(files.Files)
	if last := st.Stream.LastEvent; !last.IsZero() {
		files.Recent = last.UTC().Format(time.DateTime)
	}
	v.Page = files
	s.html(w, r, "files", v)
}

// look finds the place that a text names.
func (s *Server) look(ctx context.Context, text string) (binlog.Position, error) {
	var t stream.Target
	// The order matters: a date looks like a GTID of MariaDB, and a time or a GTID like a position.
	if at, ok := parseTime(text); ok {
		t.Time = stream.At(at)
	} else if id, err := gtid.ParseAnyGTID(text); err == nil {
		t.GTID = id
	} else if at, err := binlog.ParsePosition(text); err == nil {
		t.Position = at
	} else {
		return binlog.Position{}, &failure{
			CodeBadRequest, errors.New("this is neither a time, nor a GTID, nor a position"),
			"write it like 2026-01-31 12:00:00, 3e11fa47-71ca-11e1-9e33-c80aa9429562:23 or binlog.000042:157",
		}
	}
	ctx, cancel := context.WithTimeout(ctx, viewTime)
	defer cancel()
	place, err := s.cfg.Binlog.Find(ctx, t)
	return place.Position, err
}

// parseTime parses a time as people and browsers write it. Without a zone, it is in UTC.
func parseTime(text string) (time.Time, bool) {
	for _, layout := range []string{
		time.RFC3339, "2006-01-02 15:04:05", "2006-01-02T15:04:05", "2006-01-02 15:04", "2006-01-02T15:04",
		"2006-01-02",
	} {
		if at, err := time.Parse(layout, text); err == nil {
			return at, true
		}
	}
	return time.Time{}, false
}

// FileView is a page with transactions.
type FileView struct {
	File string
	Transactions
}

func (s *Server) fileView(w http.ResponseWriter, r *http.Request) {
	v := View{Title: r.PathValue("file")}
	if callerOf(r.Context()).rights > mayNothing {
		out, err := s.transactionsIn(r, r.PathValue("file"))
		v.fail(err)
		v.Node, v.Page = s.snapshot().Cluster.Name, FileView{r.PathValue("file"), out}
	}
	s.html(w, r, "transactions", v)
}

// TransactionView is a page with one transaction.
type TransactionView struct {
	File, Pos string
	TransactionEvents
}

func (s *Server) transactionView(w http.ResponseWriter, r *http.Request) {
	v := View{Title: r.PathValue("file") + ":" + r.PathValue("pos")}
	if callerOf(r.Context()).rights > mayNothing {
		out, err := s.events(r)
		v.fail(err)
		v.Node, v.Page = s.snapshot().Cluster.Name, TransactionView{r.PathValue("file"), r.PathValue("pos"), out}
	}
	s.html(w, r, "transaction", v)
}
