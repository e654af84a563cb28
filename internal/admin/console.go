package admin

import (
	"context"
	"net/http"

	"kingbus/internal/journal"
	"kingbus/internal/meter"
	"kingbus/internal/stream"
)

// Console has the web pages of a node. Package console implements it.
//
// The Server routes the requests, and checks the host and the rights. Each page but Stream is also
// called without a login, and then must show only the login form. Methods are called concurrently.
// A method that returns an error has written nothing: the Server responds with the Failure.
type Console interface {
	Overview(w http.ResponseWriter, r *http.Request) error
	Latency(w http.ResponseWriter, r *http.Request) error
	Asset(w http.ResponseWriter, r *http.Request) error
	Files(w http.ResponseWriter, r *http.Request) error
	Transactions(w http.ResponseWriter, r *http.Request) error
	Transaction(w http.ResponseWriter, r *http.Request) error
	// Search sends its page in parts. After the first one, it returns no error.
	Search(w http.ResponseWriter, r *http.Request) error
	// Stream sends events until the client leaves, its login ends, or the Server stops.
	Stream(w http.ResponseWriter, r *http.Request) error
	// Wait returns when the console's goroutines have ended. The Server calls it while it stops,
	// possibly more than once.
	Wait()
}

// Answers gives the console the responses of the API as values. It cannot change anything.
type Answers struct{ s *Server }

// Visitor describes the client that requests a page.
type Visitor struct {
	LoggedIn bool
	// Session is true if the browser can log out. With a certificate, it cannot.
	Session bool
	// MayRead is true if the client may see statements and rows.
	MayRead bool
}

// Visitor returns the client of a request, as it was when the request began.
func (Answers) Visitor(r *http.Request) Visitor {
	c := callerOf(r.Context())
	return Visitor{LoggedIn: c.rights > mayNothing, Session: c.session, MayRead: mayReadData(r)}
}

// StillLoggedIn checks the credentials of a running request again.
func (a Answers) StillLoggedIn(r *http.Request) bool { return a.s.caller(r).rights > mayNothing }

// Status returns the response of /api/v1/status.
func (a Answers) Status() Status { return a.s.snapshot() }

// Topology returns the response of /api/v1/topology. It may wait for the managed servers.
func (a Answers) Topology() Topology { return a.s.topology(a.s.managed.current()) }

// QuickTopology is Topology without the wait. A later call has the new state of the servers.
func (a Answers) QuickTopology() Topology {
	t := a.s.topology(a.s.managed.last())
	a.s.managed.ask()
	return t
}

// Flags returns the flags with which commands on this machine reach the node.
func (a Answers) Flags() []string { return a.s.cfg.Flags }

// Journal returns the response of /api/v1/events.
func (a Answers) Journal() []journal.Event { return a.s.journal() }

// Commits returns the seconds with commits after a Unix time, for up to an hour.
func (a Answers) Commits(after int64) []meter.Second { return a.s.history(after) }

// Find returns the position that a target names.
func (a Answers) Find(ctx context.Context, t stream.Target) (stream.Place, error) {
	ctx, cancel := context.WithTimeout(ctx, viewTime)
	defer cancel()
	return a.s.cfg.Binlog.Find(ctx, t)
}

// Transactions returns the response of /api/v1/transactions for {file} and the query of a request.
// It leaves out the data that the client may not read.
func (a Answers) Transactions(r *http.Request) (Transactions, error) {
	return a.s.transactionsIn(r, r.PathValue("file"))
}

// Events returns the response of /api/v1/transactions/{file}/{pos}. It leaves out the data that
// the client may not read.
func (a Answers) Events(r *http.Request) (TransactionEvents, error) { return a.s.events(r) }

// page is the media type of the console's pages.
const page media = "text/html"

const streamPath = "/console/stream"

// shown returns the handler for a method of the Console.
func (s *Server) shown(show func(http.ResponseWriter, *http.Request) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := show(w, r); err != nil {
			s.fail(w, err)
		}
	}
}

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
			"GET", streamPath, "streamConsole", mayLook, s.shown(s.console.Stream),
			"Server-sent events, each second: \"topology\" has /api/v1/topology as HTML, which may change in any " +
				"release, and \"commits\" has what is new in /api/v1/commits", nil, media("text/event-stream"),
		},
	}
}

// pages returns the pages of the console. They are no part of the API, but show what it answers.
func (s *Server) pages() []route {
	return []route{
		{"GET", "/console/{$}", "showOverview", mayNothing, s.shown(s.console.Overview), "The console", nil, page},
		{
			"GET", "/console/latency", "showLatency", mayNothing, s.shown(s.console.Latency),
			"The console: the latency of commits", nil, page,
		},
		{
			"GET", "/console/files/{name}", "getAsset", mayNothing, s.shown(s.console.Asset),
			"A script, style or picture of the console", nil, plain,
		},
		{
			"GET", "/console/binlog", "showBinlogs", mayNothing, s.shown(s.console.Files),
			"The console: the binlog files", nil, page,
		},
		{
			"GET", "/console/binlog/{file}", "showTransactions", mayNothing, s.bounded(s.shown(s.console.Transactions)),
			"The console: transactions from ?pos=N on", nil, page,
		},
		{
			"GET", "/console/binlog/{file}/{pos}", "showTransaction", mayNothing,
			s.bounded(s.shown(s.console.Transaction)), "The console: one transaction", nil, page,
		},
		{
			"GET", "/console/search", "showSearch", mayNothing, s.shown(s.console.Search),
			"The console: a search in the binlog", nil, page,
		},
	}
}
