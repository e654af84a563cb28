package admin

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/budget"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/rejoin"
	"kingbus/internal/failover/roster"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/recovery/search"
	"kingbus/internal/replication/server"
	"kingbus/internal/replication/source"
	"kingbus/internal/settings/account"
	"kingbus/internal/settings/follow"
	"kingbus/internal/settings/slot"
	"kingbus/internal/settings/token"
	"kingbus/internal/settings/variable"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/inspect"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
)

// kind has the properties that all failures with the same code share.
type kind struct {
	code   api.Code
	status int    // HTTP status
	next   string // next step for failures that have none of their own
}

// kinds lists all codes.
func kinds() []kind {
	return []kind{
		{api.CodeBadRequest, http.StatusBadRequest, api.NextRequest},
		{
			api.CodeUnauthorized,
			http.StatusUnauthorized,
			`send the node's token in the header "Authorization: Bearer TOKEN". ` +
				"The token is in the file keys/admin-token of the data directory, or in --admin-token-file. " +
				"kingbus commands find it with --data-dir. With --admin, they need --admin-token-file. " +
				"Or use a token from `kingbus token create`, or a client certificate that is signed by --admin-tls-ca",
		},
		{
			api.CodeForbidden,
			http.StatusForbidden,
			"use a token that is not read-only; in the console, copy the command into a shell",
		},
		{api.CodeNotFound, http.StatusNotFound, api.NextPath},
		{api.CodeMethodNotAllowed, http.StatusMethodNotAllowed, "use one of the methods in the Allow header"},
		{api.CodeConflict, http.StatusConflict, "check the current state with `kingbus status`, and try again"},
		{
			api.CodeSurplus, http.StatusConflict,
			"save the transactions with `kingbus server surplus`, and rewind or rebuild the server as the error says",
		},
		{
			api.CodeUnsupportedMedia,
			http.StatusUnsupportedMediaType,
			"set the header Content-Type: application/json; it keeps web pages from sending this",
		},
		{api.CodeMisdirected, http.StatusMisdirectedRequest, "set the Host header to localhost, 127.0.0.1 or [::1]"},
		{api.CodeInternal, http.StatusInternalServerError, "look at the log of the node and at `kingbus status`"},
		{api.CodeBusy, http.StatusServiceUnavailable, "try again when the running request has finished"},
		{
			api.CodeNoLeader,
			http.StatusServiceUnavailable,
			"start the nodes that are down, or fix the network between them, and try again. " +
				"`kingbus node list` shows which nodes are up",
		},
		{
			api.CodeUncertain, http.StatusServiceUnavailable,
			"check whether the change was applied, and try again if not",
		},
		{api.CodeUnavailable, http.StatusServiceUnavailable, "try again, or ask another node"},
	}
}

// failure is a Failure as an error.
type failure struct {
	code api.Code
	err  error
	next string // if "", the next step of the code applies
}

func (f *failure) Error() string { return f.err.Error() }
func (f *failure) Unwrap() error { return f.err }

var errLogin = errors.New("the code or the token is not valid; a code is valid for one minute, and once")

// fail returns a failure with a text.
func fail(code api.Code, text string) error { return &failure{code: code, err: errors.New(text)} }

// NewError returns an error whose Failure has a code and a next step. If next is "", the next step
// of the code applies.
func NewError(code api.Code, text, next string) error { return &failure{code, errors.New(text), next} }

// known lists errors of other packages with their code and next step. The first entry that matches
// an error applies.
func known() []failure { return slices.Concat(knownOfCluster(), knownOfData(), knownOfTokens()) }

func knownOfTokens() []failure {
	return []failure{
		{api.CodeBadRequest, token.ErrName, ""},
		{api.CodeBadRequest, token.ErrSharing, ""},
		{api.CodeConflict, token.ErrExists, "choose another name, or run `kingbus token revoke` first"},
		{api.CodeConflict, token.ErrTooMany, "revoke some; `kingbus token list` shows the expired ones"},
		{api.CodeNotFound, token.ErrUnknown, "`kingbus token list` shows the tokens"},
	}
}

func knownOfCluster() []failure {
	return []failure{
		{api.CodeUnavailable, ErrArchiveAway, "check the store of the archive, and the network to it"},
		{api.CodeNoLeader, cluster.ErrNoLeader, ""},
		{api.CodeUncertain, meta.ErrUncertain, ""},
		{api.CodeUncertain, cluster.ErrDeposed, ""},
		{api.CodeUncertain, context.DeadlineExceeded, ""},
		{api.CodeUncertain, context.Canceled, ""},
		{api.CodeUnavailable, cluster.ErrDropped, ""},
		{api.CodeUnavailable, cluster.ErrClosed, "the node is shutting down: use another one"},
		{api.CodeConflict, account.ErrOwn, "change it in the settings of the node, or choose another name"},
		{api.CodeConflict, meta.ErrOldFormat, "`kingbus status` shows a hold, and the nodes that are down"},
		{
			api.CodeConflict,
			cluster.ErrNotUpgraded,
			"upgrade the node, start it, or remove it (`kingbus node list` shows which nodes are up)",
		},
		{api.CodeConflict, meta.ErrChanged, "check the current settings, and try again"},
		{api.CodeConflict, cluster.ErrNameTaken, "choose another name, or remove that node first"},
		{
			api.CodeConflict,
			cluster.ErrBehind,
			"`kingbus node list` shows its progress; `kingbus node add` with its name and address waits until it has " +
				"caught up",
		},
		{
			api.CodeConflict,
			cluster.ErrUnsafe,
			"first start the nodes that are down, and wait until all nodes have fetched the log",
		},
		{api.CodeConflict, cluster.ErrLastVoter, "add another node first"},
		{api.CodeConflict, cluster.ErrOtherCluster, "empty its data directory, and start it with --join"},
		{api.CodeConflict, cluster.ErrFormat, "install the version that the other nodes use"},
		{api.CodeConflict, ErrLogin, "change the server first, and then repeat the command"},
		{api.CodeConflict, follow.ErrRunning, "run `kingbus source stop` first, and `kingbus source start` afterwards"},
		{
			api.CodeConflict,
			follow.ErrFollowed,
			"run `kingbus source stop` first: the end can only be set when replication starts",
		},
		{api.CodeConflict, follow.ErrNoSource, "set the source with `kingbus source change --host …`"},
		{
			api.CodeConflict,
			follow.ErrBegun,
			"leave out the start position. To continue with a later file, run `" + history.Command + " --start FILE`",
		},
	}
}

// knownOfData has the errors about MySQL servers and the binlog.
func knownOfData() []failure {
	return []failure{
		{api.CodeNotFound, roster.ErrNoServer, "`kingbus server list` shows the servers"},
		{api.CodeNotFound, roster.ErrNotAccepted, "`kingbus finding list` shows the accepted findings"},
		{api.CodeConflict, roster.ErrExists, "choose another name, or remove that server first"},
		{api.CodeConflict, fleet.ErrNoDonor, "fix that for one server, and run `kingbus server rejoin` again"},
		{api.CodeConflict, roster.ErrInMaintenance, "`kingbus check` shows the maintenance"},
		{api.CodeConflict, roster.ErrBusy, "`kingbus source switch` shows its progress"},
		{api.CodeConflict, roster.ErrRewinding, "wait; `kingbus server rewinds` shows the progress"},
		{api.CodeConflict, rejoin.ErrRejoining, "wait; `kingbus server list` shows the result"},
		{api.CodeNotFound, roster.ErrNoRewind, "`kingbus server rewinds` shows the rewinds"},
		{api.CodeSurplus, roster.ErrNeedsCopy, "rebuild the server as the error says"},
		{api.CodeConflict, mysqlctl.ErrNotReceiving, "fix the cause, and run `kingbus server rejoin` again"},
		{api.CodeConflict, mysqlctl.ErrNotMoved, "fix the cause, and run the command again"},
		{api.CodeConflict, mysqlctl.ErrLeftovers, "remove the files as the error says, and run the command again"},
		{api.CodeSurplus, rejoin.ErrSurplus, ""},
		{api.CodeSurplus, mysqlctl.ErrCopying, ""},
		{
			api.CodeConflict, ErrNoArchive,
			"set --archive on all nodes; `kingbus status` shows which nodes have one, and what is wrong with it",
		},
		{api.CodeNotFound, inspect.ErrNoFile, "`kingbus archive list` shows the files"},
		{api.CodeConflict, archive.ErrNoIdentity, "add the key to the file of --archive-identity-file on this node"},
		{api.CodeNotFound, slot.ErrNoSlot, "`kingbus slot list` shows the slots"},
		{api.CodeConflict, slot.ErrExists, "choose another name, or drop that slot first"},
		{api.CodeNotFound, variable.ErrNoVariable, "`kingbus config show` shows the variables"},
		{api.CodeConflict, variable.ErrVetoed, ""},
		{api.CodeNotFound, cluster.ErrNoMember, "`kingbus node list` shows the nodes"},
		{
			api.CodeNotFound,
			server.ErrNoReplica,
			"`kingbus replica list` shows the replicas of this node; each node has its own",
		},
		{api.CodeBadRequest, search.ErrRequest, ""},
		{api.CodeForbidden, search.ErrValues, "use a token that is not read-only"},
		{api.CodeNotFound, stream.ErrNoHistory, "`kingbus status` shows the histories"},
		{api.CodeConflict, stream.ErrHistoryOutdated, "run the command again"},
		{api.CodeNotFound, stream.ErrNoFile, "`kingbus binlog list` shows the files"},
		{
			api.CodeNotFound,
			stream.ErrPurged,
			"`kingbus binlog list` shows what is left. For older binlog, check the archive with `kingbus status`, " +
				"or use a backup",
		},
		{api.CodeNotFound, stream.ErrNotYet, "try again later, or use another node"},
		{api.CodeConflict, source.ErrStale, source.StaleStep},
	}
}

// FailureOf converts an error into the HTTP status and body of an answer. No other function does.
func FailureOf(err error) (status int, out api.Failure) {
	f := failure{code: api.CodeInternal, err: err}
	var value *follow.ValueError
	var set *variable.ValueError
	var inside *stream.PositionError
	var noSlot *slot.ValueError
	var pending *catalogue.Pending
	if own := (*failure)(nil); errors.As(err, &own) {
		f = *own
	} else if errors.As(err, &set) {
		f.code, f.next = api.CodeBadRequest, "`kingbus config show` shows the variables with their units"
	} else if errors.As(err, new(*budget.ExceededError)) {
		f.code, f.next = api.CodeBusy, "try again later or on another node, or raise memory-limit"
	} else if errors.As(err, &pending) {
		f.code, f.next = api.CodeUnavailable, "check the archive, and try again"
	} else if errors.As(err, new(*history.AmbiguousError)) {
		f.code, f.next = api.CodeConflict, "choose one with --history NUMBER"
	} else if errors.As(err, new(*history.Refusal)) {
		f.code, f.next = api.CodeConflict, "`kingbus status` shows the histories"
	} else if errors.As(err, &inside) {
		f.code, f.next = api.CodeBadRequest, "use the position at which an event begins"
	} else if errors.As(err, &value) || errors.As(err, &noSlot) {
		f.code = api.CodeBadRequest
	} else {
		for _, k := range known() {
			if errors.Is(err, k.err) {
				f = k
				break
			}
		}
	}
	out = api.Failure{Error: err.Error(), Code: f.code, Next: f.next}
	if errors.Is(err, mysqlctl.ErrNotReceiving) {
		out.Reason = api.ReasonNotReceiving
	} else if errors.Is(err, roster.ErrRewinding) || errors.Is(err, rejoin.ErrRejoining) {
		out.Reason = api.ReasonRejoining
	} else if errors.As(err, new(*mysqlctl.RewindRefusal)) {
		out.Reason = api.ReasonNotRewindable
	}
	for _, k := range kinds() {
		if k.code == f.code {
			status = k.status
			if out.Next == "" {
				out.Next = k.next
			}
		}
	}
	return status, out
}

// fail answers with an error.
func (s *Server) fail(w http.ResponseWriter, err error) {
	status, f := FailureOf(err)
	if t, ok := w.(*trail); ok {
		t.code = f.Code
	}
	s.json(w, status, f)
}

// unrouted answers requests without a route like net/http, but in JSON.
func (s *Server) unrouted(mux *http.ServeMux) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		handler, pattern := mux.Handler(r)
		if pattern != "" {
			mux.ServeHTTP(w, r)
			return
		}
		said := said{header: http.Header{}}
		handler.ServeHTTP(&said, r)
		if allow := said.header.Get("Allow"); allow != "" {
			w.Header().Set("Allow", allow)
			s.fail(w, fail(api.CodeMethodNotAllowed, r.Method+" is not supported at "+r.URL.Path+", use "+allow))
			return
		}
		s.fail(w, fail(api.CodeNotFound, "unknown path: "+r.URL.Path))
	})
}

// said records the header of an answer, and drops the rest.
type said struct{ header http.Header }

func (s *said) Header() http.Header         { return s.header }
func (s *said) Write(b []byte) (int, error) { return len(b), nil }
func (s *said) WriteHeader(int)             {}
