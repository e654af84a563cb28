package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"strings"
	"sync"
	"time"

	"kingbus/internal/journal"
	"kingbus/internal/meta"
	"kingbus/internal/raftlog/cluster"
)

// Cluster is the cluster from the point of view of this node.
type Cluster struct {
	ID uint64 `json:"id,string"` // 0 while the node belongs to no cluster
	// Name and Address belong to this node. Other nodes connect to Address.
	Name    string `json:"name"`
	Address string `json:"address,omitempty"`
	Role    Role   `json:"role"`
	// LeaderID and Leader are the Raft id and the name of the leader that this node knows. LeaderID
	// is 0 if it knows none.
	LeaderID uint64 `json:"leader_id,string"`
	Leader   string `json:"leader,omitempty"`
	// Stale is true if this node has known no leader since StaleSince. Other nodes may have newer
	// data.
	Stale      bool      `json:"stale"`
	StaleSince time.Time `json:"stale_since,omitzero"`
	// Format is the version of the data format that the cluster writes.
	Format uint16 `json:"format"`
	// Installing is the progress while this node fetches the log from other nodes.
	Installing *cluster.Progress `json:"installing,omitempty"`
	// Damaged counts the corrupted log entries on this node's disk. The node repairs them from other nodes.
	Damaged int                    `json:"damaged"`
	Members []cluster.MemberStatus `json:"members"`
}

// Role is a node's role in the cluster.
type Role string

// The roles. A waiting node does not belong to a cluster yet.
const (
	RoleLeader   Role = "leader"
	RoleFollower Role = "follower"
	RoleLearner  Role = "learner"
	RoleWaiting  Role = "waiting"
)

// Member returns the member with the given name.
func (c Cluster) Member(name string) (cluster.MemberStatus, bool) {
	for _, m := range c.Members {
		if m.Name == name {
			return m, true
		}
	}
	return cluster.MemberStatus{}, false
}

// Voters returns the number of voters.
func (c Cluster) Voters() int {
	n := 0
	for _, m := range c.Members {
		if !m.Learner {
			n++
		}
	}
	return n
}

// Group changes the cluster. *cluster.Node implements it. Every change may be repeated. The methods
// block until the change is done or ctx ends.
type Group interface {
	Add(ctx context.Context, name, address string) error
	Promote(ctx context.Context, name string) error
	Remove(ctx context.Context, name string) error
	Transfer(ctx context.Context, name string) error
	Verify(ctx context.Context, step func(entry, last uint64)) (cluster.Verified, error)
}

// NewNode is the body of a request to add a node.
type NewNode struct {
	Name    string `json:"name"`
	Address string `json:"address"`
}

// VerifyLine is one line of the response of /api/v1/cluster/verify. It has the progress, or in the
// last line the result or the error.
type VerifyLine struct {
	Entry  uint64            `json:"entry,omitempty"`
	Last   uint64            `json:"last,omitempty"`
	Result *cluster.Verified `json:"result,omitempty"`
	*Failure
}

const (
	// changeTime limits the duration of a change. It is long enough for an election, and shorter
	// than WriteTimeout and the timeouts of clients.
	changeTime = 12 * time.Second
	// maxBody limits the body of a request, in bytes.
	maxBody = 64 << 10
	// maxSetBody is the limit for requests with GTID sets. A restore has several, of up to 3 MB each.
	maxSetBody = 16 << 20
)

// checkJSON requires a header that a web page from another origin can send only after a preflight
// request.
func checkJSON(r *http.Request) error {
	kind, _, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if err != nil || kind != "application/json" {
		return fail(CodeUnsupportedMedia, "the request lacks the header Content-Type: application/json")
	}
	return nil
}

func (s *Server) cluster(w http.ResponseWriter, _ *http.Request) {
	s.json(w, http.StatusOK, s.snapshot().Cluster)
}

// body reads the whole body of a change. Only after that, the server notices if the client
// disconnects.
func body(w http.ResponseWriter, r *http.Request) ([]byte, error) { return readBody(w, r, maxBody) }

// bodyUpTo is body with a higher limit for a client that has logged in and sends Content-Length. Such bodies
// are outside of the memory limit, so only maxSearches requests may have one at a time.
func (s *Server) bodyUpTo(w http.ResponseWriter, r *http.Request, limit int64) ([]byte, error) {
	if min(limit, r.ContentLength) <= maxBody || callerOf(r.Context()).rights < mayLook {
		return body(w, r)
	}
	if s.largeBodies.Add(1) > maxSearches {
		s.largeBodies.Add(-1)
		return nil, fail(CodeBusy, "this node handles as many large requests as it can")
	}
	context.AfterFunc(r.Context(), func() { s.largeBodies.Add(-1) })
	return readBody(w, r, limit)
}

func readBody(w http.ResponseWriter, r *http.Request, limit int64) ([]byte, error) {
	if err := checkJSON(r); err != nil {
		return nil, err
	}
	b, err := io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	if errors.As(err, new(*http.MaxBytesError)) {
		return nil, fail(CodeBadRequest,
			fmt.Sprintf("the body of the request is too large: the limit is %d KiB", limit>>10))
	}
	if err != nil {
		return nil, fail(CodeBadRequest, "the body cannot be read: "+err.Error())
	}
	return b, nil
}

// decode decodes a body. what describes the expected value, for errors.
func decode[T any](body []byte, what string) (v T, err error) {
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	if err = d.Decode(&v); err == nil {
		if _, end := d.Token(); end != io.EOF {
			err = errors.New("unexpected data after it")
		}
	}
	if err != nil {
		err = fail(CodeBadRequest, "the body is not "+what+": "+err.Error())
	}
	return v, err
}

// brief returns a change as text for the log. The caller must remove secrets first.
func brief(change any) string {
	b, err := json.Marshal(change)
	if err != nil {
		return err.Error()
	}
	const most = 1024
	return strings.ToValidUTF8(string(b[:min(len(b), most)]), "")
}

// hidden replaces passwords and hashes in the log.
const hidden = "(hidden)"

// change returns the handler of a change that has no answer. do returns a description of the change
// for the log.
func (s *Server) change(
	do func(ctx context.Context, r *http.Request, body []byte) (what string, err error),
) http.HandlerFunc {
	return s.answered(func(ctx context.Context, r *http.Request, body []byte) (any, string, error) {
		what, err := do(ctx, r, body)
		return nil, what, err
	})
}

// changeNamed returns the handler of a change that needs only the name in the path. what describes the
// change for the log, with %s for the name.
func (s *Server) changeNamed(what string, do func(ctx context.Context, name string) error) http.HandlerFunc {
	return s.change(func(ctx context.Context, r *http.Request, _ []byte) (string, error) {
		name := r.PathValue("name")
		return fmt.Sprintf(what, name), do(ctx, name)
	})
}

// answered returns the handler of a change that may have an answer. do returns a description of the
// change for the log, or "" if it changed nothing.
func (s *Server) answered(do action) http.HandlerFunc {
	limit := func(ctx context.Context, _ http.ResponseWriter, _ *http.Request) (context.Context, func()) {
		return context.WithTimeout(ctx, changeTime)
	}
	return s.limited(do, maxBody, limit)
}

// action does what a request asks for: see answered.
type action func(ctx context.Context, r *http.Request, body []byte) (answer any, what string, err error)

// limited is answered with other limits for the size of the body and for the time.
// The function that limit returns releases the context.
func (s *Server) limited(
	do action, size int64, limit func(context.Context, http.ResponseWriter, *http.Request) (context.Context, func()),
) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		b, err := s.bodyUpTo(w, r, size)
		if err != nil {
			s.fail(w, err)
			return
		}
		ctx := journal.WithActor(r.Context(), callerOf(r.Context()).actor())
		ctx, cancel := limit(meta.WithCatchUp(ctx, s.cfg.CatchUp), w, r)
		defer cancel()
		answer, what, err := do(ctx, r, b)
		if err != nil {
			if ctx.Err() != nil && !errors.Is(err, cluster.ErrNoLeader) {
				err = &failure{
					code: CodeUncertain,
					err: fmt.Errorf("the change was not completed within %s, but may still be applied: %w", changeTime,
						err),
				}
			}
			if _, f := FailureOf(err); what != "" && f.Code == CodeUncertain {
				s.audit.Warn("API change may have been applied",
					append([]any{"change", what, "error", err}, callerOf(r.Context()).attributes()...)...)
			}
			s.fail(w, err)
			return
		}
		if what != "" {
			s.audit.Info("API change applied", append([]any{"change", what}, callerOf(r.Context()).attributes()...)...)
		}
		if answer == nil {
			w.WriteHeader(http.StatusNoContent)
			return
		}
		s.json(w, http.StatusOK, answer)
	}
}

func (s *Server) addNode(ctx context.Context, _ *http.Request, body []byte) (string, error) {
	n, err := decode[NewNode](body, "a node")
	if err != nil {
		return "", err
	}
	if n.Name == "" || n.Address == "" {
		return "", fail(CodeBadRequest, `the body must be {"name": "NAME", "address": "HOST:PORT"}`)
	}
	return fmt.Sprintf("add %s at %s", n.Name, n.Address), s.cfg.Group.Add(ctx, n.Name, n.Address)
}

// verify compares the nodes.
func (s *Server) verify(w http.ResponseWriter, r *http.Request) {
	s.runVerify(w, r, func(line func(any)) any {
		result, err := s.cfg.Group.Verify(
			r.Context(),
			func(entry, last uint64) { line(VerifyLine{Entry: entry, Last: last}) },
		)
		if err != nil {
			_, f := FailureOf(err)
			return VerifyLine{Failure: &f}
		}
		if result.Nodes == nil {
			result.Nodes = []string{}
		}
		if result.Differences == nil {
			result.Differences = []cluster.Difference{}
		}
		return VerifyLine{Result: &result}
	})
}

// runVerify runs a verification, which may take hours. work sends its progress with line, and returns the
// last line. Only one runs at a time, because it reads all data. A client that has the last line can
// start the next one.
func (s *Server) runVerify(w http.ResponseWriter, r *http.Request, work func(line func(any)) any) {
	if _, err := body(w, r); err != nil {
		s.fail(w, err)
		return
	}
	select {
	case s.verifies <- struct{}{}:
	default:
		s.fail(w, fail(CodeBusy, "another comparison of the nodes or verification of the archive is running"))
		return
	}
	release := sync.OnceFunc(func() { <-s.verifies })
	defer release()
	s.writeLines(w, func(line func(any)) {
		last := work(line)
		release()
		line(last)
	})
}

// writeLines answers with a line of JSON for each call of line, without a time limit.
func (s *Server) writeLines(w http.ResponseWriter, write func(line func(any))) {
	w.Header().Set("Content-Type", "application/x-ndjson")
	out := &patientWriter{w: w, control: http.NewResponseController(w)}
	w.WriteHeader(http.StatusOK)
	_ = out.control.Flush() // send the header now, because the first line takes a while
	write(func(l any) {
		if b, ok := l.(encodedLine); ok { // it needs no flush, because more lines follow
			_, _ = out.Write(b)
			return
		}
		b, err := json.Marshal(l)
		if err != nil {
			s.cfg.Log.Error("cannot encode an answer", "error", err)
			return
		}
		_, _ = out.Write(append(b, '\n')) // if the client has disconnected, the request's context ends
		_ = out.control.Flush()
	})
}
