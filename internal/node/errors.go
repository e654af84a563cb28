package node

import (
	"errors"
	"fmt"

	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/segment"
)

// Kinds of errors that New and Run return, for errors.Is. Their texts are never shown, because an
// error of a kind has the text of its cause.
var (
	// ErrSettings means that a setting cannot be used.
	ErrSettings = errors.New("wrong settings")
	// ErrRefused means that the cluster does not accept this node, because of its data folder or
	// its version. A restart does not help.
	ErrRefused = errors.New("refused by the cluster")
	// ErrStore means that the storage failed while the node ran. The state on disk is known only
	// after the next start.
	ErrStore = errors.New("the store failed")
	// ErrStopTimeout means that a part of the node did not stop in time.
	ErrStopTimeout = errors.New("the stop took too long")
)

// kindError gives an error a kind.
type kindError struct{ kind, err error }

func (e *kindError) Error() string        { return e.err.Error() }
func (e *kindError) Unwrap() error        { return e.err }
func (e *kindError) Is(target error) bool { return target == e.kind }

func settingsError(err error) error { return &kindError{ErrSettings, err} }

// refusal marks err as ErrRefused if the cluster does not accept this node.
func refusal(err error) (refused error, ok bool) {
	ok = errors.Is(err, cluster.ErrRemoved) || errors.Is(err, cluster.ErrFormat) ||
		errors.Is(err, segment.ErrVersion) || errors.Is(err, cluster.ErrOldMember)
	return &kindError{ErrRefused, err}, ok
}

// storeFailure returns an error that explains why the storage stopped while the node ran.
func storeFailure(err error) error {
	if refused, ok := refusal(err); ok {
		return refused
	}
	return &kindError{
		ErrStore,
		fmt.Errorf("the storage failed, and the state on disk is unknown until the next start: %w", err),
	}
}
