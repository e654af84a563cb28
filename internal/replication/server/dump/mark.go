package dump

import (
	"context"

	"kingbus/internal/hook"
	"kingbus/internal/mysql/wire"
)

var errUnmarked = wire.Errorf(wire.ErServerShutdown,
	"kingbus: this replica has table grants, and has lost its mark as a partial replica; connect again")

// mark calls Config.AdmitPartial for a client with table grants.
func (d *Dump) mark(ctx context.Context) (err error) {
	admit := d.server.cfg.AdmitPartial
	if admit == nil || !d.client.partial() {
		return nil
	}
	claim := hook.Claim{User: d.client.Conn.User, UUID: d.req.uuid, ServerID: d.req.ServerID, Server: d.req.isServer}
	if d.marked, err = admit(ctx, claim); err != nil {
		return wire.Errorf(wire.ErServerShutdown, "kingbus: the account has table grants, and the cluster cannot "+
			"mark this replica as partial: %v", err)
	}
	return nil
}
