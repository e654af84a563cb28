package fleet

import (
	"context"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/variable"
	"kingbus/internal/storage/stream"
)

// Host is the node in which this package runs. All methods are safe for concurrent use. Those without
// a context answer from what the node knows, which may be out of date. Only Usable may wait.
//
// Follow, Unfollow and Refollow change the settings only through the Keeper that they get. That
// Keeper refuses the change if the switch has made progress without this node. A new leader repeats
// the step of the old one, so each method succeeds if its work is already done.
type Host interface {
	// Source returns host:port of the server that the cluster should follow, or "" if it is unknown.
	Source() string
	// Link returns how this node follows the source.
	Link() Link
	// Variables returns the variables that are in effect.
	Variables() variable.Values
	// Usable reports whether applications may connect to the source, as far as this node knows. It
	// may wait two seconds for an election, and for newer settings.
	Usable() bool
	// Nodes returns the addresses of all nodes for replicas.
	Nodes() []mysqlctl.Node
	// Here returns the address of this node for replicas.
	Here() mysqlctl.Node

	// Approach begins to open a session over which this node can follow a MySQL server without a login. The
	// result waits until that has succeeded or failed. It must be called at least once.
	Approach(ctx context.Context, s mysqlctl.Server) (wait func())
	// Follow makes the cluster follow a server. It does not wait for the connection.
	Follow(ctx context.Context, settings meta.Keeper, s mysqlctl.Server) error
	// Unfollow ends the link to the source for the whole cluster. After it has returned nil, this
	// node receives nothing more from the source.
	Unfollow(ctx context.Context, settings meta.Keeper) error
	// Refollow starts the link again. It does not wait for the connection.
	Refollow(ctx context.Context, settings meta.Keeper) error
	// Attach returns how a managed server can replicate from kingbus. Each call gives the account of
	// that server a new password.
	Attach(ctx context.Context, name string) (mysqlctl.Replication, error)
	// Hook runs the operator's program, if there is one. An error at EventBefore fails the switch.
	Hook(ctx context.Context, event string, s roster.Switch) error
}

// The events that Host.Hook receives.
const (
	// EventBefore comes before a switch changes anything.
	EventBefore = "before"
	// EventAfter comes after the new source works.
	EventAfter = "after"
)

// Stream is the part of *stream.Stream that a Fleet needs.
type Stream interface {
	meta.Keeper
	CatchUp(ctx context.Context) error
	Lead(ctx context.Context) (context.Context, error)
	Status() stream.Status
	Changed() <-chan struct{}
	SettingsChanged() <-chan struct{}
	FindGTID(ctx context.Context, g gtid.GTID) (stream.Place, error)
}
