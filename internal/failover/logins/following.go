package logins

import (
	"net"
	"sync/atomic"

	"kingbus/internal/mysql/wire"
	"kingbus/internal/replication/source"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/follow"
	"kingbus/internal/settings/variable"
)

// Following describes the source that this node follows as the leader. The node's own settings are
// overridden by those of the cluster.
type Following struct {
	Setting follow.Setting // setting of the cluster
	Source  config.Source  // the setting of the cluster and the node's own settings together
	// Puller is nil if there is no source, if replication is stopped, or if Problem has a reason
	// why the source cannot be followed.
	Puller  *source.Puller
	Problem error
	// Replaced is closed when the node follows the next source or none, and has ended the Puller.
	Replaced chan struct{}
}

// Configured reports whether there is a source.
func (f *Following) Configured() bool { return f.Source.Host != "" }

// GetPublicKey reports whether to ask the source for its RSA key. Without TLS, the password is
// encrypted with this key. An attacker between both could answer with another key and read the
// password. So the default is yes only on this machine, or if the operator has turned TLS off.
func (f *Following) GetPublicKey() bool { return f.GetPublicKeyOf(f.Source.Addr()) }

// GetPublicKeyOf is GetPublicKey for another server with the settings of the source.
func (f *Following) GetPublicKeyOf(address string) bool {
	if f.Setting.PublicKey || f.Setting.NoPublicKey {
		return f.Setting.PublicKey
	}
	host, _, _ := net.SplitHostPort(address) // "" is not on this machine
	return f.Source.TLS == wire.TLSDisabled || variable.IsLoopback(host)
}

// Current has the Following that applies now. It is safe for concurrent use.
type Current struct{ now atomic.Pointer[Following] }

// NewCurrent returns a Current without a source.
func NewCurrent() *Current {
	c := new(Current)
	c.now.Store(&Following{Replaced: make(chan struct{})})
	return c
}

// Load returns the present Following. It is never nil.
func (c *Current) Load() *Following { return c.now.Load() }

// Replace makes f the present Following, and tells those who wait for the end of the previous one.
func (c *Current) Replace(f *Following) {
	f.Replaced = make(chan struct{})
	close(c.now.Swap(f).Replaced)
}
