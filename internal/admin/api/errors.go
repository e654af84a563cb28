package api

import (
	"errors"
	"io"
	"slices"
	"strings"

	"kingbus/internal/base/input"
)

// ErrNoNode is returned if nothing listens at the address of a client.
var ErrNoNode = errors.New("no kingbus node answers")

// Error is a Failure that a node has sent.
type Error struct {
	Failure
	// Status is the HTTP status. It is 200 for the last line of a response.
	Status int
}

func (e *Error) Error() string {
	return input.Printable(strings.ReplaceAll(e.Failure.Error, "\n", "; ")) // for errors that are joined with others
}

// ReasonOf returns the Reason of an error from a node, or "".
func ReasonOf(err error) string {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Reason
	}
	return ""
}

// HasCode reports whether err is an error from the node with one of the codes.
func HasCode(err error, codes ...Code) bool {
	var e *Error
	return errors.As(err, &e) && slices.Contains(codes, e.Code)
}

// InterruptedError means that a response has ended before its last line.
type InterruptedError struct{ Err error }

func (e *InterruptedError) Error() string {
	if errors.Is(e.Err, io.EOF) {
		return "the node closed the connection; look at its log"
	}
	return e.Err.Error()
}

func (e *InterruptedError) Unwrap() error { return e.Err }
