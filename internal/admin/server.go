package admin

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/check"
	"kingbus/internal/admin/webhook"
	"kingbus/internal/base/budget"
	"kingbus/internal/base/logging"
	"kingbus/internal/failover/maintenance"
	"kingbus/internal/failover/roster"
	"kingbus/internal/failover/routing"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/token"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
)

// Config configures a Server. Metrics, TLS, Log and Now are optional.
type Config struct {
	// Status returns the status of the node. It is called for every request, possibly concurrently,
	// and must not block for long. The server sets Ready, Now and the verdicts.
	Status func() api.Status
	// Waits returns why the node runs only Raft, or "". Meanwhile, the server refuses most requests. It may be nil.
	Waits func() string
	// CatchUp waits until this node has applied all that the cluster has committed. It may be nil.
	CatchUp func(ctx context.Context) error
	// Vouch refuses a time for which the source may lack transactions: see source.Witness. It may be nil.
	Vouch func(context.Context, stream.When, stream.Place) error

	Binlog Binlog
	Group  Group
	Users  Users
	Follow Follow
	// Logins may be nil.
	Logins  Credentials
	CA      ClusterCA
	Servers Servers
	// Inspect asks the source and the managed servers what they lack. It may be nil.
	Inspect func(context.Context) (check.Servers, error)
	// Connections returns the forwarded connections of each node. It may be nil.
	Connections func(context.Context, api.ConnectionFilter) []api.NodeConnections
	// NewHistory plans a new history, and begins it.
	NewHistory func(context.Context, history.Request) (history.Plan, error)
	Restore    Restore
	Search     Searcher // optional
	Undo       Undoer   // optional
	// Memory counts the buffers of the requests for transactions. It may be nil.
	Memory *budget.Budget
	// Maintain is maintenance.Keeper.Step, and Maintenance returns the present record. Both may be nil, and so may
	// Removals.
	Maintain    func(context.Context, maintenance.Request) (maintenance.Progress, error)
	Maintenance func() roster.Maintenance
	Removals    Removals
	// Notifier may be nil.
	Notifier *webhook.Notifier
	// Emergency is routing.Emergency.Begin. Optional.
	Emergency func(context.Context, routing.EmergencyRequest) (routing.EmergencyRecord, error)
	// Starves is routing.Emergency.Starves. Optional.
	Starves func(replica instance.State) bool
	// Primary returns host:port of the server that accepts writes, or "" if there is none.
	Primary   func() string
	Dumps     Dumps
	Variables Variables
	Slots     Slots
	Archive   Archive
	Others    Others // optional
	Enroll    Enroll // nil if the node has no CA
	// Events returns the events of the cluster, sorted by time. It may be nil.
	Events func() []journal.Event
	// Unplanned is observe.Watcher.Unplanned. It may be nil.
	Unplanned func() uint64
	// ArchiveLag is --archive-lag.
	ArchiveLag time.Duration
	// Console returns the web pages. New calls it once. stopping is done when Shutdown begins.
	Console func(stopping context.Context, answers Answers) Console
	// Settings are the node's own settings. They may be empty.
	Settings []config.Given
	// Flags are the flags with which commands on this machine reach the node. They may be empty.
	Flags []string
	// Metrics has further metrics, in addition to those from Status. It may be nil.
	Metrics prometheus.Collector
	// Version and GoVersion label the metric kingbus_build_info.
	Version, GoVersion string
	// Token returns the token that requests need, except health checks. It is called for each
	// request.
	Token func() string
	// ReadToken returns a token that may only look: see api.MayLook. It is optional.
	ReadToken func() string
	// LocalToken returns the token that works only from this machine. It is optional.
	LocalToken func() string
	// Tokens has the named tokens, and says whether Token and ReadToken are valid.
	Tokens *token.Store
	// CutOff reports that this node may have missed changes of Tokens. It is optional.
	CutOff func() bool
	// Joining is enroll.Store.Joining. It is optional.
	Joining func(claim string) (node string)
	// Audit may be nil.
	Audit *logging.Audit
	// TLS is the configuration for https; nil means http. Clients with a verified certificate need
	// no token.
	TLS *tls.Config
	Log *slog.Logger
	Now func() time.Time // time.Now if nil
}

const (
	// maxExports limits how many files are sent at the same time. Each export reads the disk as
	// fast as it can.
	maxExports = 4
	// stall is how long a client may stop reading a file before its connection is closed.
	stall = 30 * time.Second
	// maxHeader limits the headers of a request, in bytes.
	maxHeader = 16 << 10
)

// Server answers the requests. Create it with New, and run it with Serve.
type Server struct {
	cfg         Config
	http        *http.Server
	list        string // list of the routes, for people
	refused     *refusals
	sessions    *sessions
	console     Console
	managed     *managedServers
	rates       rates
	changes     *slog.Logger    // logs changes; it writes every line
	stopping    context.Context // done after stop; then no answer is delayed any more
	stop        context.CancelFunc
	views       chan struct{} // has one token for each client that looks into the binlog
	responses   chan struct{} // has one token for each response with a part of the binlog
	searches    chan struct{} // has one token for each running search
	largeBodies atomic.Int32  // see bodyUpTo
	exports     chan struct{} // has one token for each running export
	verifies    chan struct{} // has a token while the nodes or the archive are verified
	balanced    struct {      // cached answers of isReplica
		sync.Mutex
		at       time.Time
		replicas map[string]bool   // by address of the server
		stale    map[string]string // fleet.Listed.Stale, by address
	}
}

// New returns a Server. It starts nothing before Serve.
func New(cfg Config) (*Server, error) {
	if cfg.Status == nil || cfg.Binlog == nil || cfg.Group == nil || cfg.Users == nil || cfg.Follow == nil ||
		cfg.Dumps == nil ||
		cfg.Variables == nil || cfg.Servers == nil || cfg.Slots == nil || cfg.Archive == nil ||
		cfg.Primary == nil || cfg.Restore == nil || cfg.Console == nil || cfg.Tokens == nil {
		return nil, errors.New("admin: the configuration lacks a part of the node")
	}
	if cfg.Token == nil || cfg.Token() == "" {
		return nil, errors.New("admin: the configuration has no token")
	}
	if cfg.ReadToken != nil && cfg.ReadToken() == cfg.Token() {
		return nil, errors.New("the read-only token of the HTTP API equals the token of administrators: " +
			"write another one into --admin-read-token-file")
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	s := &Server{
		cfg:       cfg,
		refused:   newRefusals(cfg.Log, cfg.Now),
		sessions:  newSessions(cfg.Now),
		changes:   logging.Complete(cfg.Log),
		views:     make(chan struct{}, maxViews),
		responses: make(chan struct{}, maxResponses),
		searches:  make(chan struct{}, maxSearches),
		exports:   make(chan struct{}, maxExports),
		verifies:  make(chan struct{}, 1),
	}
	s.stopping, s.stop = context.WithCancel(context.Background())
	s.managed = &managedServers{servers: cfg.Servers, now: cfg.Now, stopping: s.stopping}
	s.console = cfg.Console(s.stopping, Answers{s})
	registry := prometheus.NewPedanticRegistry()
	all := []prometheus.Collector{
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		collector{s},
	}
	if cfg.Metrics != nil {
		all = append(all, cfg.Metrics)
	}
	for _, c := range all {
		if err := registry.Register(c); err != nil {
			return nil, fmt.Errorf("admin: %w", err)
		}
	}
	metrics := promhttp.HandlerFor(registry, promhttp.HandlerOpts{
		MaxRequestsInFlight: 4, Timeout: 10 * time.Second,
		ErrorLog: slog.NewLogLogger(cfg.Log.Handler(), slog.LevelWarn),
	})
	routes := s.routes(metrics.ServeHTTP)
	for _, r := range routes {
		s.list += fmt.Sprintf("%-7s%-42s%s\n", r.Method, strings.TrimSuffix(r.Path, "{$}"), r.Summary)
	}
	s.http = &http.Server{
		Handler:           s.authenticate(s.mux(slices.Concat(routes, s.pages()))),
		ConnContext:       withConn,
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       10 * time.Second,
		WriteTimeout:      20 * time.Second, // handlers with long answers extend their deadline
		IdleTimeout:       2 * time.Minute,  // for authorized clients; the others' connections are closed
		MaxHeaderBytes:    maxHeader,
		ErrorLog:          slog.NewLogLogger(cfg.Log.Handler(), slog.LevelDebug),
	}
	return s, nil
}

// Handler returns the handler of all requests, for tests.
func (s *Server) Handler() http.Handler { return s.http.Handler }

// Serve answers requests until Shutdown. It closes l.
func (s *Server) Serve(l net.Listener) error {
	l = newLimitedListener(l, func(from string) { s.refused.note(refusedConnection, from) }, s.cfg.Now)
	if s.cfg.TLS != nil {
		l = tls.NewListener(l, s.cfg.TLS)
	}
	if err := s.http.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("admin: %w", err)
	}
	return nil
}

// Shutdown stops accepting connections, and waits for running requests until ctx is done. Then it
// closes their connections. It is idempotent.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stop()
	err := s.http.Shutdown(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		s.managed.close()
		s.console.Wait()
	}()
	select {
	case <-ended: // nothing uses the parts of the node any more
	case <-ctx.Done():
	}
	if err != nil {
		return s.http.Close()
	}
	return nil
}

// index lists the routes as text.
func (s *Server) index(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	fmt.Fprintf(w, "kingbus %s\n\n%s", s.cfg.Version, s.list)
}

func (s *Server) healthz(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	fmt.Fprintln(w, "ok")
}

// snapshot returns the status, with the fields that the server sets.
func (s *Server) snapshot() api.Status {
	st := s.cfg.Status()
	st.Version = s.cfg.Version
	st.Now = s.cfg.Now().UTC()
	st.Ready, st.Emergency = len(st.Reasons) == 0, factsOf(st.Source).Forwarding
	judge(&st, s.journal())
	if st.Replicas == nil {
		st.Replicas = []api.Replica{}
	}
	if st.Stream.Files == nil {
		st.Stream.Files = []stream.File{}
	}
	if st.Cluster.Members == nil {
		st.Cluster.Members = []cluster.MemberStatus{}
	}
	if st.Stream.Followed == nil {
		st.Stream.Followed = []string{}
	}
	return st
}

func (s *Server) readyz(r *http.Request) (api.Readiness, error) {
	st := s.snapshot()
	draining := slices.Contains(st.Reasons, api.ReasonDraining) || st.AwaitsMajority()
	if callerOf(r.Context()).rights == api.MayNothing {
		st.Reasons = nil // clients without the token do not see the reasons
	}
	return api.Readiness{Ready: st.Ready, Reasons: st.Reasons, Draining: draining}, nil
}

func (s *Server) status(*http.Request) (api.Status, error) {
	return s.snapshot(), nil
}

func (s *Server) json(w http.ResponseWriter, code int, v any) {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		s.cfg.Log.Error("cannot encode an answer", "error", err)
		code, b = http.StatusInternalServerError, []byte(
			`{"error": "the answer cannot be encoded", "code": "internal", "next": "look at the log of the node"}`,
		)
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_, _ = w.Write(append(b, '\n')) // an error means that the client has disconnected
}
