package api

import "kingbus/internal/recovery/undo"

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
	// Flags has the flags of the command line that Next tells to add, if they are a remedy.
	Flags string `json:"flags,omitempty"`
	// CascadedIn is the GTID or position of the first transaction that may have cascaded, if that is why an undo is
	// refused. `kingbus undo --restore-cascades` needs a backup from before it.
	CascadedIn string `json:"cascaded_in,omitempty"`
	// Range has the times that an undo with Flags needs to select the same transactions.
	Range *undo.Range `json:"range,omitempty"`
}

// ReasonNotReceiving is the Reason for mysqlctl.ErrNotReceiving.
const ReasonNotReceiving = "not_receiving"

// ReasonRejoining is the Reason while the leader rewinds or rejoins the server. Repeat the request.
const ReasonRejoining = "rejoining"

// ReasonNotRewindable is the Reason for a server that a rewind refuses.
const ReasonNotRewindable = "not_rewindable"

// The next steps that concern only programs. A Failure has one if its error has no step of its own.
const (
	described   = "/api/v1/openapi.json describes the API"
	NextRequest = "fix the request; " + described
	NextPath    = "check the name and the path; " + described
)

// Advice returns the next step for users of the commands. It is "" if Next only concerns programs that
// use the API.
func (f Failure) Advice() string {
	if f.Next == NextRequest || f.Next == NextPath {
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
