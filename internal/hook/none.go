//nolint:revive // the interfaces document the methods
package hook

import (
	"context"

	"kingbus/internal/mysql/binlog"
)

// Embed NoTransaction, NoStorage, NoRelayIO or NoTransmission to implement only some methods of an
// interface. The embedded methods do nothing.
type (
	NoTransaction  struct{}
	NoStorage      struct{}
	NoRelayIO      struct{}
	NoTransmission struct{}
)

func (NoTransmission) BeforeSend(*Dump, *Sending) error { return nil }
func (NoTransmission) AfterSend(*Dump, *Sending) error  { return nil }
func (NoTransmission) Received(*Dump, []byte)           {}
func (NoTransmission) AfterAck(*Dump, binlog.Position)  {}
func (NoTransmission) AfterReset(*Dump)                 {}
func (NoTransmission) Stop(*Dump)                       {}

func (NoTransaction) AfterCommit(Commit)     {}
func (NoTransaction) AfterRollback(Rollback) {}

func (NoStorage) AfterPropose(binlog.Position) {}
func (NoStorage) AfterSync(binlog.Position)    {}

func (NoRelayIO) Start(*Link) error                          { return nil }
func (NoRelayIO) BeforeRequest(context.Context, *Link) error { return nil }
func (NoRelayIO) AfterRead(*Link, *Packet) error             { return nil }
func (NoRelayIO) AfterQueue(*Link, *Queued)                  {}
func (NoRelayIO) AfterLook(*Link, *Look) error               { return nil }
func (NoRelayIO) AfterReset(*Link)                           {}
func (NoRelayIO) AfterAnswer(*Link, binlog.Position)         {}
func (NoRelayIO) Stop(*Link)                                 {}
