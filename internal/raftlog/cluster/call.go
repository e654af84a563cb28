package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"time"

	"kingbus/internal/raftlog/peer"
)

// callTime limits the time of one request to another node.
const callTime = 30 * time.Second

// question is a request to another node.
type question struct {
	Do      string `json:"do"` // add, promote, remove, transfer, finish, digest, snapshot, purged, ask
	Name    string `json:"name,omitempty"`
	Address string `json:"address,omitempty"`
	From    uint64 `json:"from,omitempty"`
	To      uint64 `json:"to,omitempty"`
	// Latest: only a leader may answer that has a majority without the asking node. Its answer
	// contains everything that is committed.
	Latest bool `json:"latest,omitempty"`
	// Body is the body given to AskLeader.
	Body json.RawMessage `json:"body,omitempty"`
}

type reply struct {
	Error   string   `json:"error,omitempty"`
	Code    string   `json:"code,omitempty"` // code of an error that callers distinguish
	Digests []Digest `json:"digests,omitempty"`
	Entry   uint64   `json:"entry,omitempty"` // the last entry in the digests
	// First is the first entry of the log, or the first one that is still needed after a purge.
	First uint64 `json:"first,omitempty"`
	// Snapshot is the state after the last applied entry, in the form of a checkpoint.
	Snapshot []byte `json:"snapshot,omitempty"`
	// Body is the answer of Config.Answer.
	Body json.RawMessage `json:"body,omitempty"`
}

func (r reply) err() error {
	if r.Error == "" {
		return nil
	}
	return &remoteError{r.Error, coded[r.Code]}
}

// Errors that other nodes receive by their codes.
var coded = map[string]error{
	"no-leader":     ErrNoLeader,
	"no-member":     ErrNoMember,
	"name-taken":    ErrNameTaken,
	"behind":        ErrBehind,
	"gone":          errGone,
	"other-cluster": ErrOtherCluster,
	"last-voter":    ErrLastVoter,
	"closed":        ErrClosed,
	"format":        ErrFormat,
	"dropped":       ErrDropped,
	"deposed":       ErrDeposed,
	"unsafe":        ErrUnsafe,
	"not-upgraded":  ErrNotUpgraded,
}

// remoteError is an error from another node.
type remoteError struct {
	text string
	is   error
}

func (e *remoteError) Error() string { return e.text }
func (e *remoteError) Unwrap() error { return e.is }

// unsentError means that a request was not sent.
type unsentError struct{ error }

func (e *unsentError) Unwrap() error { return e.error }

// serveCall answers requests until the caller closes the connection, or sends nothing for callTime. A
// connection without a request is a probe: the hello was the answer.
func (n *Node) serveCall(ctx context.Context, c *peer.Conn, from uint64) error {
	c.SetReadTimeout(callTime)
	c.SetWriteTimeout(callTime)
	for {
		b, err := c.ReadFrame()
		if err != nil {
			return nil
		}
		if err := n.serveQuestion(ctx, c, from, b); err != nil {
			return err
		}
	}
}

// serveQuestion answers one request. It returns an error for a non-member, which ends the connection.
func (n *Node) serveQuestion(ctx context.Context, c *peer.Conn, from uint64, b []byte) error {
	var q question
	if err := json.Unmarshal(b, &q); err != nil {
		return fmt.Errorf("question: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	var answer reply
	stranger := n.checkMember(from)
	err := stranger
	if err == nil {
		answer, err = n.answer(ctx, from, q)
	}
	if err != nil {
		answer.Error = err.Error()
		for code, is := range coded {
			if errors.Is(err, is) {
				answer.Code = code
			}
		}
	}
	if b, err = json.Marshal(answer); err != nil {
		return err
	}
	return errors.Join(c.WriteFrame(b), stranger)
}

func (n *Node) answer(ctx context.Context, from uint64, q question) (reply, error) {
	switch q.Do {
	case "add":
		return reply{}, n.add(ctx, q.Name, q.Address)
	case "promote":
		return reply{}, n.promote(ctx, q.Name)
	case "remove":
		return reply{}, n.remove(ctx, q.Name)
	case "transfer":
		return reply{}, n.transfer(ctx, q.Name)
	case "finish":
		return reply{}, n.finish(ctx)
	case "snapshot":
		data, err := n.snapshot(ctx, from, q.Latest)
		return reply{Snapshot: data}, err
	case "digest":
		digests, last, err := n.digests(ctx, q.From, q.To, nil)
		return reply{Digests: digests, Entry: last, First: n.segments.FirstIndex()}, err
	case "purged":
		return reply{First: n.saver.released()}, nil
	case "ask", "ask-member":
		if n.cfg.Answer == nil {
			break
		}
		if n.Leading() == nil && q.Do == "ask" {
			return reply{}, ErrDropped
		}
		b, err := n.cfg.Answer(ctx, q.Body)
		return reply{Body: b}, err
	}
	return reply{}, fmt.Errorf("node %s does not support %q: it runs an older version of kingbus", n.cfg.Name, q.Do)
}

// AskMember calls Config.Answer on another member, whether it leads or not. It does not repeat the request.
func (n *Node) AskMember(ctx context.Context, name string, body json.RawMessage) (json.RawMessage, error) {
	m, ok := n.group().ByName(name)
	if !ok {
		return nil, fmt.Errorf("%q: %w", name, ErrNoMember)
	}
	r, err := n.askNode(ctx, m, question{Do: "ask-member", Body: body})
	return r.Body, err
}

// askNode sends one request to a node.
func (n *Node) askNode(ctx context.Context, m Member, q question) (reply, error) {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	if c := n.peers.kept.take(ctx, m.ID); c != nil {
		if answer, err := n.exchange(ctx, c, m.ID, q); err == nil {
			return answer, answer.err()
		}
		// The node has restarted, or has closed the idle connection.
	}
	c, _, err := n.peers.dial(ctx, peer.KindCall, m)
	if err != nil {
		return reply{}, &unsentError{fmt.Errorf("node %s: %w", m, err)}
	}
	answer, err := n.exchange(ctx, c, m.ID, q)
	if err != nil {
		return reply{}, fmt.Errorf("node %s: %w", m, errors.Join(err, ctx.Err()))
	}
	return answer, answer.err()
}

// exchange sends a request, and reads the answer. Then it closes or keeps the connection.
func (n *Node) exchange(ctx context.Context, c *peer.Conn, to uint64, q question) (answer reply, err error) {
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	b, err := json.Marshal(q)
	if err == nil {
		err = c.WriteFrame(b)
	}
	if err == nil {
		b, err = c.ReadFrame()
	}
	if err == nil {
		err = json.Unmarshal(b, &answer)
	}
	if !stop() || err != nil || !n.peers.kept.put(ctx, to, c) {
		_ = c.Close()
	}
	return answer, err
}

// probe asks the node at an address for its identity.
func (n *Node) probe(ctx context.Context, address string) (peer.Hello, error) {
	c, h, err := peer.Dial(ctx, n.peers.config, address, n.hello(peer.KindCall, 0))
	if err != nil {
		return peer.Hello{}, fmt.Errorf("identify the node at %s: %w", address, err)
	}
	return h, c.Close()
}

// Answers reports whether a node of a cluster may run at an address. It needs no secret. A node with TLS tells
// strangers nothing about its cluster, so any such node counts.
func Answers(ctx context.Context, address string, cluster uint64) bool {
	c, h, err := peer.Dial(ctx, peer.Config{}, address, peer.Hello{Kind: peer.KindCall, MaxFormat: math.MaxUint16})
	if err != nil {
		return errors.Is(err, peer.ErrPeerTLS)
	}
	_ = c.Close() // it has answered
	return h.Cluster == cluster
}
