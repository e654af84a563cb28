package meta

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"

	"kingbus/internal/raftlog/cluster"
)

// Requests are requests to the leader. Any node can send them. The part that can answer a kind of
// request adds a handler on each node. The zero value is ready to use.
type Requests struct {
	mu       sync.Mutex
	handlers map[string]handler
	group    Group
}

// Group is what Requests need of the cluster. *cluster.Node implements it.
type Group interface {
	AskLeader(ctx context.Context, body json.RawMessage) (reply json.RawMessage, repeated bool, err error)
	Err() error
}

type handler func(ctx context.Context, body json.RawMessage) (answer any, err error)

// Refusal is a refusal by the leader. If it has a code, errors.Is recognizes it on all nodes.
type Refusal struct {
	Code string `json:"code,omitempty"`
	Text string `json:"refused"`

	repeated bool // an earlier leader may have carried out the request
}

func (e *Refusal) Error() string { return e.Text }

// Is implements errors.Is.
func (e *Refusal) Is(other error) bool {
	r, ok := other.(*Refusal) //nolint:errorlint // errors.Is calls this for each wrapped error
	return ok && r.Code != "" && r.Code == e.Code
}

// Connect begins to send and to answer requests.
func (r *Requests) Connect(group Group) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.group = group
}

// Handle adds the handler for a kind of request. It runs on the leader. Q and A are the types of the
// request and of the answer, which is a JSON object. An error refuses the request. It reaches the
// caller as a Refusal.
func Handle[Q, A any](r *Requests, kind string, answer func(context.Context, Q) (A, error)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.handlers == nil {
		r.handlers = map[string]handler{}
	}
	r.handlers[kind] = func(ctx context.Context, body json.RawMessage) (any, error) {
		var q Q
		if err := json.Unmarshal(body, &q); err != nil {
			return nil, fmt.Errorf("request %s: %w", kind, err)
		}
		return answer(ctx, q)
	}
}

// Ask sends a request to the leader, and stores its answer in the value to which answer points. If
// the leader is lost meanwhile, the next one gets the request. If no leader has answered, the error is
// cluster.ErrNoLeader, or ErrUncertain if one may have carried out the request.
func (r *Requests) Ask(ctx context.Context, kind string, body, answer any) error {
	r.mu.Lock()
	group := r.group
	r.mu.Unlock()
	if group == nil {
		return cluster.ErrNoLeader
	}
	b, err := json.Marshal(map[string]any{kind: body})
	if err != nil {
		return err
	}
	b, repeated, err := group.AskLeader(ctx, b)
	if err != nil {
		if errors.Is(err, cluster.ErrNoLeader) && !errors.Is(err, cluster.ErrDeposed) { // no request was sent
			return err
		}
		return errors.Join(ErrUncertain, err)
	}
	return readAnswer(b, Refusal{repeated: repeated}, answer)
}

// AskMember is Ask for another member, whose handler runs whether it leads or not.
func AskMember(ctx context.Context, group *cluster.Node, name, kind string, body, answer any) error {
	b, err := group.AskMember(ctx, name, Encode(map[string]any{kind: body}))
	if err != nil {
		return err
	}
	return readAnswer(b, Refusal{}, answer)
}

// readAnswer decodes an answer, or returns the completed refusal.
func readAnswer(b json.RawMessage, refusal Refusal, answer any) error {
	if err := errors.Join(json.Unmarshal(b, &refusal), json.Unmarshal(b, answer)); err != nil {
		return fmt.Errorf("the other node's answer: %w", err)
	}
	if refusal.Text != "" {
		return &refusal
	}
	return nil
}

// Change is Ask for a request that changes something, and that may be repeated. If the next leader
// refuses a repeated request, the reason may be that the first one has carried it out. The caller must
// not take that for another administrator's change, and decide again. So the error is ErrUncertain.
func (r *Requests) Change(ctx context.Context, kind string, body, answer any) error {
	err := r.Ask(ctx, kind, body, answer)
	var refusal *Refusal
	if errors.As(err, &refusal) && refusal.repeated {
		return fmt.Errorf("the leader changed meanwhile, and the next one refused the request (%s): %w",
			refusal.Text, ErrUncertain)
	}
	return err
}

// Answer answers a request on the leader. It returns an error only if this node does not lead, no
// longer does, or has not called Connect yet. Then the request is repeated. A refusal is part of the
// answer.
func (r *Requests) Answer(ctx context.Context, b json.RawMessage) (json.RawMessage, error) {
	var q map[string]json.RawMessage
	if err := json.Unmarshal(b, &q); err != nil {
		return nil, fmt.Errorf("question: %w", err)
	}
	r.mu.Lock()
	group := r.group
	handle := handler(func(context.Context, json.RawMessage) (any, error) {
		return nil, errors.New("the leader does not support this request: it runs an older kingbus")
	})
	var body json.RawMessage
	for kind, h := range r.handlers {
		if q[kind] != nil {
			handle, body = h, q[kind]
		}
	}
	r.mu.Unlock()
	if group == nil {
		return nil, cluster.ErrDropped
	}
	answer, err := handle(ctx, body)
	switch {
	case err == nil:
		return json.Marshal(answer)
	case errors.Is(err, cluster.ErrDropped),
		errors.Is(err, cluster.ErrDeposed),
		errors.Is(err, cluster.ErrClosed),
		ctx.Err() != nil,
		group.Err() != nil:
		return nil, err
	}
	refusal := Refusal{Text: err.Error()}
	var known *Refusal
	if errors.As(err, &known) {
		refusal.Code = known.Code
	}
	return json.Marshal(refusal)
}
