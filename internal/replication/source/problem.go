package source

import (
	"errors"
	"fmt"
	"strings"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/follow"
)

// Kind identifies a problem, for metrics and tests.
type Kind string

// The kinds of problems.
const (
	KindLogin        Kind = "login"         // wrong password, TLS, authentication method
	KindBlocked      Kind = "blocked"       // the source refuses this machine: max_connect_errors
	KindInitConnect  Kind = "init-connect"  // init_connect fails or hangs for the account
	KindKey          Kind = "key"           // the source's certificate has another public key than before
	KindPrivilege    Kind = "privilege"     // the account lacks a privilege
	KindVersion      Kind = "version"       // too old
	KindBinlogOff    Kind = "binlog-off"    // the source writes no binlog
	KindServerID     Kind = "server-id"     // the same as kingbus's, or 0
	KindServerUUID   Kind = "server-uuid"   // the same as kingbus's
	KindOtherSource  Kind = "other-source"  // not the server that was followed before
	KindBehind       Kind = "behind"        // the source lacks transactions that the stream has
	KindLostHistory  Kind = "lost-history"  // the source has purged transactions that the stream lacks
	KindReset        Kind = "reset"         // the source's files are not the ones that kingbus has read
	KindStart        Kind = "start"         // the chosen starting point does not exist
	KindIdentityUsed Kind = "identity-used" // another replica has kingbus's server id or uuid
	KindRefused      Kind = "refused"       // the source refuses to send, error 1236
	KindMalformed    Kind = "malformed"     // an event that must not be stored
	KindUpgrade      Kind = "upgrade"       // an event that not every node supports
	KindDiskFull     Kind = "disk-full"     // not enough free space on this node
	KindSemiSync     Kind = "semi-sync"     // the source lacks semi-sync, which is required
)

// Problem is a reason not to follow the source that needs a human. kingbus retries slowly until it
// is solved.
type Problem struct {
	Kind   Kind
	Reason string // what is wrong
	Action string // what to do
	// Diverged means that the source's binlog does not continue the stream, and that a new history would let
	// kingbus go on. A switchover is refused then, because it could lose commits.
	Diverged bool
	// PowerLoss means that the source may have lost the end of its binlog, and that Action advises a failover.
	PowerLoss bool
	// otherwise is the Action of a PowerLoss without that failover.
	otherwise string
	// Cut is how many bytes the source has lost then. It is 0 if it does not have the beginning of the same file.
	Cut uint64
	// At is the related position in the source's binlog, or zero.
	At  binlog.Position
	Err error // the cause; nil if kingbus itself found the problem
}

// Error returns reason, position, cause and action.
func (p *Problem) Error() string {
	var b strings.Builder
	b.WriteString(p.Reason)
	if p.At.File != "" {
		fmt.Fprintf(&b, " (at %s of the source)", p.At)
	}
	if p.Err != nil {
		fmt.Fprintf(&b, ": %v", p.Err)
	}
	if p.Action != "" {
		b.WriteString("; ")
		b.WriteString(p.Action)
	}
	return b.String()
}

// keyProblem returns the problem for a *follow.KeyError.
func keyProblem(err error) *Problem {
	var key *follow.KeyError
	errors.As(err, &key)
	return &Problem{
		Kind: KindKey,
		Reason: "the source has another public key than before, so it may be an impostor; " +
			"kingbus did not send the password",
		Err:    key,
		Action: "if the key of the source was renewed on purpose, accept it: `" + key.Command("") + "`",
	}
}

// Unwrap returns the cause.
func (p *Problem) Unwrap() error { return p.Err }

// Denied reports whether the source refuses the login as it would if the account did not exist.
func (p *Problem) Denied() bool {
	return wire.LoginDenied(p.Err) || wire.IsCode(p.Err, wire.ErHostNotPrivileged)
}
