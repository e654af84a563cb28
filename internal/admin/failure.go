package admin

import (
	"context"
	"errors"
	"net/http"

	"kingbus/internal/archive"
	"kingbus/internal/archive/inspect"
	"kingbus/internal/budget"
	"kingbus/internal/catalogue"
	"kingbus/internal/history"
	"kingbus/internal/meta"
	"kingbus/internal/mysqlctl"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/search"
	"kingbus/internal/server"
	"kingbus/internal/settings/account"
	"kingbus/internal/settings/follow"
	"kingbus/internal/settings/slot"
	"kingbus/internal/settings/variable"
	"kingbus/internal/source"
	"kingbus/internal/stream"
	"kingbus/internal/switchover"
)

// Failure is the body of every error of the API.
type Failure struct {
	// Error describes the error for people.
	Error string `json:"error"`
	Code  Code   `json:"code"`
	// Next tells an operator how to fix the error.
	Next string `json:"next"`
	// Reason tells some errors with the same code apart. "not_receiving" is for a server that was set up as a
	// replica, but gets no binlog. "rejoining" is for a server that the leader is rewinding or rejoining.
	// "not_rewindable" is for a server that a rewind refuses.
	Reason string `json:"reason,omitempty"`
	// Flags has the flags of the command line with which Next ends, if they are a way on.
	Flags string `json:"flags,omitempty"`
}

// ReasonNotReceiving is the Reason for mysqlctl.ErrNotReceiving.
const ReasonNotReceiving = "not_receiving"

// The next steps that concern only programs. A Failure has one if its error has no step of its own.
const (
	described   = "/api/v1/openapi.json describes the API"
	nextRequest = "fix the request; " + described
	nextPath    = "check the name and the path; " + described
)

// Advice returns the next step for users of the commands. It is "" if Next only concerns programs that
// use the API.
func (f Failure) Advice() string {
	if f.Next == nextRequest || f.Next == nextPath {
		return ""
	}
	return f.Next
}

// Code is the kind of an error, for programs. New codes may be added, but the meaning of a code
// never changes.
type Code string

// The codes.
const (
	CodeBadRequest       Code = "bad_request"        // the request is malformed or has invalid values
	CodeUnauthorized     Code = "unauthorized"       // neither the token nor a trusted certificate was sent
	CodeForbidden        Code = "forbidden"          // the read-only token and the console cannot do this
	CodeNotFound         Code = "not_found"          // the request names something that does not exist
	CodeMethodNotAllowed Code = "method_not_allowed" // the path does not support this method
	CodeConflict         Code = "conflict"           // the current state does not allow the request
	CodeSurplus          Code = "surplus"            // a MySQL server must be rebuilt before it can be a replica
	CodeUnsupportedMedia Code = "unsupported_media"  // a change without Content-Type: application/json
	CodeMisdirected      Code = "misdirected"        // the Host header names another host
	CodeInternal         Code = "internal"           // the node failed
	CodeBusy             Code = "busy"               // the node already runs as many requests of this kind as it can
	CodeNoLeader         Code = "no_leader"          // no leader can apply the change; nothing was changed
	CodeUncertain        Code = "uncertain"          // the change may or may not have been applied
	CodeUnavailable      Code = "unavailable"        // this node cannot handle the request now
)

// kind has the properties that all failures with the same code share.
type kind struct {
	code   Code
	status int    // HTTP status
	next   string // next step for failures that have none of their own
}

// kinds lists all codes.
func kinds() []kind {
	return []kind{
		{CodeBadRequest, http.StatusBadRequest, nextRequest},
		{
			CodeUnauthorized,
			http.StatusUnauthorized,
			`send the node's token in the header "Authorization: Bearer TOKEN". ` +
				"The token is in the file keys/admin-token of the data directory, or in --admin-token-file. " +
				"kingbus commands find it with --data-dir. With --admin, they need --admin-token-file. " +
				"Or use a client certificate that is signed by --admin-tls-ca",
		},
		{
			CodeForbidden,
			http.StatusForbidden,
			"use the token in keys/admin-token of the data directory; in the console, copy the command into a shell",
		},
		{CodeNotFound, http.StatusNotFound, nextPath},
		{CodeMethodNotAllowed, http.StatusMethodNotAllowed, "use one of the methods in the Allow header"},
		{CodeConflict, http.StatusConflict, "check the current state with `kingbus status`, and try again"},
		{
			CodeSurplus, http.StatusConflict,
			"save the transactions with `kingbus server surplus`, and rewind or rebuild the server as the error says",
		},
		{
			CodeUnsupportedMedia,
			http.StatusUnsupportedMediaType,
			"set the header Content-Type: application/json; it keeps web pages from sending this",
		},
		{CodeMisdirected, http.StatusMisdirectedRequest, "set the Host header to localhost, 127.0.0.1 or [::1]"},
		{CodeInternal, http.StatusInternalServerError, "look at the log of the node and at `kingbus status`"},
		{CodeBusy, http.StatusServiceUnavailable, "try again when the running request has finished"},
		{
			CodeNoLeader,
			http.StatusServiceUnavailable,
			"start the nodes that are down, or fix the network between them, and try again. " +
				"`kingbus node list` shows which nodes are up",
		},
		{CodeUncertain, http.StatusServiceUnavailable, "check whether the change was applied, and try again if not"},
		{CodeUnavailable, http.StatusServiceUnavailable, "try again, or ask another node"},
	}
}

// failure is a Failure as an error.
type failure struct {
	code Code
	err  error
	next string // if "", the next step of the code applies
}

func (f *failure) Error() string { return f.err.Error() }
func (f *failure) Unwrap() error { return f.err }

var errLogin = errors.New("the code or the token is not valid; a code is valid for one minute, and once")

// fail returns a failure with a text.
func fail(code Code, text string) error { return &failure{code: code, err: errors.New(text)} }

// NewError returns an error whose Failure has a code and a next step. If next is "", the next step
// of the code applies.
func NewError(code Code, text, next string) error { return &failure{code, errors.New(text), next} }

// known lists errors of other packages with their code and next step. The first entry that matches
// an error applies.
func known() []failure { return append(knownOfCluster(), knownOfData()...) }

func knownOfCluster() []failure {
	return []failure{
		{CodeUnavailable, ErrArchiveAway, "check the store of the archive, and the network to it"},
		{CodeNoLeader, cluster.ErrNoLeader, ""},
		{CodeUncertain, meta.ErrUncertain, ""},
		{CodeUncertain, cluster.ErrDeposed, ""},
		{CodeUncertain, context.DeadlineExceeded, ""},
		{CodeUncertain, context.Canceled, ""},
		{CodeUnavailable, cluster.ErrDropped, ""},
		{CodeUnavailable, cluster.ErrClosed, "the node is shutting down: use another one"},
		{CodeConflict, account.ErrOwn, "change it in the settings of the node, or choose another name"},
		{
			CodeConflict,
			meta.ErrOldFormat,
			"upgrade the node, start it, or remove it (`kingbus node list` shows which nodes are up)",
		},
		{CodeConflict, meta.ErrChanged, "check the current settings, and try again"},
		{CodeConflict, cluster.ErrNameTaken, "choose another name, or remove that node first"},
		{
			CodeConflict,
			cluster.ErrBehind,
			"`kingbus node list` shows its progress; `kingbus node add` with its name and address waits until it has " +
				"caught up",
		},
		{
			CodeConflict,
			cluster.ErrUnsafe,
			"first start the nodes that are down, and wait until all nodes have fetched the log",
		},
		{CodeConflict, cluster.ErrLastVoter, "add another node first"},
		{CodeConflict, cluster.ErrOtherCluster, "empty its data directory, and start it with --join"},
		{CodeConflict, cluster.ErrFormat, "install the version that the other nodes use"},
		{CodeConflict, ErrLogin, "change the server first, and then repeat the command"},
		{CodeConflict, follow.ErrRunning, "run `kingbus source stop` first, and `kingbus source start` afterwards"},
		{
			CodeConflict,
			follow.ErrFollowed,
			"run `kingbus source stop` first: the end can only be set when replication starts",
		},
		{CodeConflict, follow.ErrNoSource, "set the source with `kingbus source change --host …`"},
		{
			CodeConflict,
			follow.ErrBegun,
			"leave out the start position. To continue with a later file, run `" + history.Command + " --start FILE`",
		},
	}
}

// knownOfData has the errors about MySQL servers and the binlog.
func knownOfData() []failure {
	return []failure{
		{CodeNotFound, switchover.ErrNoServer, "`kingbus server list` shows the servers"},
		{CodeNotFound, switchover.ErrNotAccepted, "`kingbus finding list` shows the accepted findings"},
		{CodeConflict, switchover.ErrExists, "choose another name, or remove that server first"},
		{CodeConflict, switchover.ErrUpgrade, "upgrade all nodes first, and then add the server"},
		{CodeConflict, switchover.ErrNoDonor, "fix that for one server, and run `kingbus server rejoin` again"},
		{CodeConflict, switchover.ErrBusy, "`kingbus source switch` shows its progress"},
		{CodeConflict, switchover.ErrRewinding, "wait; `kingbus server rewinds` shows the progress"},
		{CodeConflict, switchover.ErrRejoining, "wait; `kingbus server list` shows the result"},
		{CodeNotFound, switchover.ErrNoRewind, "`kingbus server rewinds` shows the rewinds"},
		{CodeSurplus, switchover.ErrNeedsCopy, "rebuild the server as the error says"},
		{CodeConflict, mysqlctl.ErrNotReceiving, "fix the cause, and run `kingbus server rejoin` again"},
		{CodeConflict, mysqlctl.ErrNotMoved, "fix the cause, and run the command again"},
		{CodeSurplus, switchover.ErrSurplus, ""},
		{CodeSurplus, mysqlctl.ErrCopying, ""},
		{
			CodeConflict, ErrNoArchive,
			"set --archive on all nodes; `kingbus status` shows which nodes have one, and what is wrong with it",
		},
		{CodeNotFound, inspect.ErrNoFile, "`kingbus archive list` shows the files"},
		{CodeConflict, archive.ErrNoIdentity, "add the key to the file of --archive-identity-file on this node"},
		{CodeNotFound, slot.ErrNoSlot, "`kingbus slot list` shows the slots"},
		{CodeConflict, slot.ErrExists, "choose another name, or drop that slot first"},
		{CodeNotFound, variable.ErrNoVariable, "`kingbus config show` shows the variables"},
		{CodeNotFound, cluster.ErrNoMember, "`kingbus node list` shows the nodes"},
		{
			CodeNotFound,
			server.ErrNoReplica,
			"`kingbus replica list` shows the replicas of this node; each node has its own",
		},
		{CodeBadRequest, search.ErrRequest, ""},
		{CodeForbidden, search.ErrValues, "use the token in keys/admin-token of the data directory"},
		{CodeNotFound, stream.ErrNoHistory, "`kingbus status` shows the histories"},
		{CodeConflict, stream.ErrHistoryOutdated, "run the command again"},
		{CodeNotFound, stream.ErrNoFile, "`kingbus binlog list` shows the files"},
		{
			CodeNotFound,
			stream.ErrPurged,
			"`kingbus binlog list` shows what is left. For older binlog, check the archive with `kingbus status`, " +
				"or use a backup",
		},
		{CodeNotFound, stream.ErrNotYet, "try again later, or use another node"},
		{CodeConflict, source.ErrStale, source.StaleStep},
	}
}

// FailureOf converts an error into the HTTP status and body of an answer. No other function does.
func FailureOf(err error) (status int, out Failure) {
	f := failure{code: CodeInternal, err: err}
	var value *follow.ValueError
	var set *variable.ValueError
	var inside *stream.PositionError
	var noSlot *slot.ValueError
	var pending *catalogue.Pending
	if own := (*failure)(nil); errors.As(err, &own) {
		f = *own
	} else if errors.As(err, &set) {
		f.code, f.next = CodeBadRequest, "`kingbus config show` shows the variables with their units"
	} else if errors.As(err, new(*budget.ExceededError)) {
		f.code, f.next = CodeBusy, "try again later or on another node, or raise memory-limit"
	} else if errors.As(err, &pending) {
		f.code, f.next = CodeUnavailable, "check the archive, and try again"
	} else if errors.As(err, new(*history.AmbiguousError)) {
		f.code, f.next = CodeConflict, "choose one with --history NUMBER"
	} else if errors.As(err, new(*history.Refusal)) {
		f.code, f.next = CodeConflict, "`kingbus status` shows the histories"
	} else if errors.As(err, &inside) {
		f.code, f.next = CodeBadRequest, "use the position at which an event begins"
	} else if errors.As(err, &value) || errors.As(err, &noSlot) {
		f.code = CodeBadRequest
	} else {
		for _, k := range known() {
			if errors.Is(err, k.err) {
				f = k
				break
			}
		}
	}
	out = Failure{Error: err.Error(), Code: f.code, Next: f.next}
	if errors.Is(err, mysqlctl.ErrNotReceiving) {
		out.Reason = ReasonNotReceiving
	} else if errors.Is(err, switchover.ErrRewinding) || errors.Is(err, switchover.ErrRejoining) {
		out.Reason = ReasonRejoining
	} else if errors.As(err, new(*mysqlctl.RewindRefusal)) {
		out.Reason = ReasonNotRewindable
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
			s.fail(w, fail(CodeMethodNotAllowed, r.Method+" is not supported at "+r.URL.Path+", use "+allow))
			return
		}
		s.fail(w, fail(CodeNotFound, "unknown path: "+r.URL.Path))
	})
}

// said records the header of an answer, and drops the rest.
type said struct{ header http.Header }

func (s *said) Header() http.Header         { return s.header }
func (s *said) Write(b []byte) (int, error) { return len(b), nil }
func (s *said) WriteHeader(int)             {}
