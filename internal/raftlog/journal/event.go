// Package journal keeps the list of the cluster's last events, such as failovers and changes of the
// leader. Package observe finds the events.
//
// Each event is a setting of the cluster. So all nodes have the same list, it survives restarts,
// and older nodes keep it without knowing it. An event gets there in one of two ways:
//
//   - An event about a change of the settings is a part of that change: see Recorder.Attach. It
//     costs no entry of the log and no revision, and is stored exactly if the change is.
//   - Any other event waits in memory for a moment without other changes: see Recorder.Note. It is
//     lost if its node is killed before that.
package journal

import (
	"context"
	"slices"
	"strings"
	"time"
	"unicode"

	"kingbus/internal/health/verdict"
)

// Event is something that happened in the cluster.
type Event struct {
	// Time is when it happened last, by the clock of Node.
	Time time.Time `json:"time"`
	Kind Kind      `json:"kind"`
	// What says what happened. Cause is why, if that is known.
	What  string `json:"what"`
	Cause string `json:"cause,omitempty"`
	// Servers has the names or addresses of the MySQL servers that the event is about. After a switchover or a
	// failover, the new source is first. Events from before data format 10 lack this field and the next one.
	Servers []string `json:"servers,omitempty"`
	// Change is "source_stopped" if a changed setting has stopped the replication from the source.
	Change string `json:"change,omitempty"`
	// Loss is what the verdict said about confirmed commits when a failover began.
	Loss string `json:"loss,omitempty"`
	// Next is what remained to be done after a failover or a switchover.
	Next string `json:"next_step,omitempty"`
	// Node is the node that saw it, or that received the command.
	Node string `json:"node,omitempty"`
	// By is the account, token or certificate that asked for it. It is missing if kingbus acted by
	// itself.
	By string `json:"by,omitempty"`
	// Count and First are set if the event stands for repeats: how many, and the time of the first
	// one. The other fields are those of the last one.
	Count int       `json:"count,omitempty"`
	First time.Time `json:"first,omitzero"`
}

// SourceStopped is a value of Event.Change.
const SourceStopped = "source_stopped"

// Kind is the code of an event for programs. The codes must not change.
type Kind string

// The kinds.
const (
	FailoverBegun    Kind = "failover_begun"
	FailoverDone     Kind = "failover_done"
	FailoverFailed   Kind = "failover_failed"
	FailoverDeclined Kind = "failover_declined"
	FailoverPaused   Kind = "failover_paused"
	FailoverResumed  Kind = "failover_resumed"
	SessionsEnded    Kind = "failover_ended_sessions"
	SwitchoverBegun  Kind = "switchover_begun"
	SwitchoverDone   Kind = "switchover_done"
	SwitchoverFailed Kind = "switchover_failed"
	ConnectionsCut   Kind = "connections_cut"
	SourceLost       Kind = "source_lost"
	SourceBack       Kind = "source_back"
	GTIDsImported    Kind = "gtids_imported"
	HistoryBegun     Kind = "history_begun"
	CommitsStalled   Kind = "commits_stalled"
	CommitsResumed   Kind = "commits_resumed"
	SemiSyncStarted  Kind = "semi_sync_started"
	SemiSyncStopped  Kind = "semi_sync_stopped"
	LeaderChanged    Kind = "leader_changed"
	SettingChanged   Kind = "setting_changed"
	ServerRejoined   Kind = "server_rejoined"
	ServerRebuilt    Kind = "server_rebuilt"
	RejoinDeclined   Kind = "rejoin_declined"
	RewindBegun      Kind = "rewind_begun"
	RewindDone       Kind = "rewind_done"
	RewindFailed     Kind = "rewind_failed"
	TokenCreated     Kind = "token_created"
	TokenRevoked     Kind = "token_revoked"
	TokenUsed        Kind = "token_used"
	NodeAdded        Kind = "node_added"
	NodePromoted     Kind = "node_promoted"
	NodeRemoved      Kind = "node_removed"
)

// Kinds returns the kinds that this version records. A newer node may record others.
func Kinds() []Kind {
	return []Kind{
		FailoverBegun, FailoverDone, FailoverFailed, FailoverDeclined, FailoverPaused, FailoverResumed,
		SwitchoverBegun, SwitchoverDone,
		SwitchoverFailed, SourceLost, SourceBack, GTIDsImported, CommitsStalled, CommitsResumed, SemiSyncStarted,
		SemiSyncStopped, LeaderChanged, SettingChanged, ServerRejoined, ServerRebuilt, NodeAdded, NodePromoted,
		NodeRemoved, HistoryBegun, TokenCreated, TokenUsed, TokenRevoked, SessionsEnded,
		RejoinDeclined, RewindBegun, RewindDone, RewindFailed, ConnectionsCut,
	}
}

// Is reports whether name is the kind, or its first words. So "failover" names all kinds of a
// failover.
func (k Kind) Is(name string) bool { return strings.HasPrefix(string(k)+"_", name+"_") }

// Filter selects events. The zero value selects all.
type Filter struct {
	Since time.Time
	Kinds []string // see Kind.Is
	Limit int      // keeps only the newest events
}

// Apply returns the selected events of a list that is sorted by time. The result is never nil.
func (f Filter) Apply(events []Event) []Event {
	out := []Event{}
	for _, e := range events {
		if !e.Time.Before(f.Since) && (len(f.Kinds) == 0 || slices.ContainsFunc(f.Kinds, e.Kind.Is)) {
			out = append(out, e)
		}
	}
	if f.Limit > 0 && len(out) > f.Limit {
		return out[len(out)-f.Limit:]
	}
	return out
}

type actorKey struct{}

// WithActor returns the context for a command. actor is the By of its events.
func WithActor(ctx context.Context, actor string) context.Context {
	return context.WithValue(ctx, actorKey{}, actor)
}

// Actor returns the argument of WithActor, or "".
func Actor(ctx context.Context) string {
	actor, _ := ctx.Value(actorKey{}).(string)
	return actor
}

// Limits of the texts of an event, in bytes.
const (
	maxName  = 160
	maxText  = 300
	maxCause = 800
)

// bounded returns the event as it is stored.
func (e Event) bounded() Event {
	e.Time = e.Time.UTC().Truncate(time.Millisecond)
	e.Cause, e.Next = verdict.Plain(e.Cause), verdict.Plain(e.Next)
	e.What, e.Cause, e.Loss = line(e.What, maxText), line(e.Cause, maxCause), line(e.Loss, maxText)
	e.Next, e.Node, e.By = line(e.Next, maxCause), line(e.Node, maxName), line(e.By, maxName)
	var servers []string
	for _, name := range e.Servers {
		if name = line(name, maxText); name != "" && !slices.Contains(servers, name) {
			servers = append(servers, name)
		}
	}
	e.Servers = servers
	return e
}

// line returns a text as one line of valid UTF-8, cut after limit bytes.
func line(text string, limit int) string {
	text = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, text)
	if len(text) > limit {
		return strings.ToValidUTF8(text[:limit], "") + "…"
	}
	return text
}
