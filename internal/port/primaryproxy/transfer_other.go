//go:build !linux

package primaryproxy

import (
	"errors"
	"io"
	"net"
	"syscall"
)

// kingbus runs on Linux. This file only lets it build elsewhere.

// spares has a use on Linux only.
type spares struct{}

const sparePipes = 0

func newSpares() spares { return spares{} }

func (spares) close() {}

// transfer copies data until from ends. It leaves both connections open.
func (spares) transfer(to, from *net.TCPConn, f flow) error {
	_, err := io.Copy(admittingWriter{to, f}, from)
	return err
}

type admittingWriter struct {
	to   io.Writer
	flow flow
}

func (a admittingWriter) Write(b []byte) (int, error) {
	defer a.flow.sent()
	if err := a.flow.admit(b); errors.Is(err, errSkip) {
		return len(b), nil
	} else if err != nil {
		return 0, err
	}
	return a.to.Write(b)
}

func sharePort(string, string, syscall.RawConn) error { return nil }
