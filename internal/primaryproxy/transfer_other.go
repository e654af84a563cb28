//go:build !linux

package primaryproxy

import (
	"cmp"
	"io"
	"net"
)

// kingbus runs on Linux. This file only lets it build elsewhere.

// pipes has a use on Linux only.
type pipes struct{}

const sparePipes = 0

func newPipes() pipes { return pipes{} }

func (pipes) close() {}

// transfer copies data until from ends, and then ends to.
func (pipes) transfer(to, from *net.TCPConn) error {
	_, err := io.Copy(to, from)
	return cmp.Or(err, to.CloseWrite())
}
