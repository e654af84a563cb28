package fleet

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/hook"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
)

// AdmitPartial marks the server of a client with table grants: see roster.Partial. After an error, the client must
// get no event. Otherwise, it may get events while holds returns true. The client sees the error.
func (f *Fleet) AdmitPartial(ctx context.Context, c hook.Claim) (holds func() bool, err error) {
	uuid := instance.MariaUUID(strconv.FormatUint(uint64(c.ServerID), 10))
	if id, err := gtid.ParseUUID(c.UUID); err == nil {
		uuid = id.String()
	}
	holds = func() bool {
		p := f.Now().Partial(uuid)
		return p.ID != "" && p.Copy == ""
	}
	if holds() {
		return holds, nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*CheckTime)
	defer cancel()
	// Any client can claim the identity of a managed server, so that server decides.
	managed := f.Now().WithUUID(uuid)
	shown, unknown := f.showAccount(ctx, managed, c.User)
	switch {
	case shown:
	case !c.Server: // it has no data that kingbus could use
		return func() bool { return true }, nil
	case unknown:
		return nil, fmt.Errorf("it has the identity of the managed server %s, whose channels kingbus cannot read "+
			"now: see `kingbus server list`", managed[0].Name)
	case len(managed) > 0:
		return nil, fmt.Errorf("it has the identity of the managed server %s, which does not use this account: give "+
			"the replica its own server_id and server_uuid", managed[0].Name)
	}
	return holds, f.Store.MarkPartial(ctx, uuid, c.User, shown)
}

// showAccount reports whether a channel of one of the servers logs in as a user.
func (f *Fleet) showAccount(ctx context.Context, servers []mysqlctl.Server, user string) (shown, unknown bool) {
	r, done := f.Asking(CheckTime)
	defer done()
	uses := func(c instance.Channel) bool { return c["Source_User"] == user }
	for _, s := range servers {
		st, err := r.Read(ctx, s, instance.Role|instance.Channels)
		shown = shown || uses(st.Channel) || slices.ContainsFunc(st.Others, uses)
		unknown = unknown || err != nil || !st.Knows(instance.Channels)
	}
	return shown, unknown
}

// StillPartial reports whether a server with a mark has not got the copy of a rebuild. The mark may be zero.
func StillPartial(ctx context.Context, c mysqlctl.Conn, p roster.Partial) (bool, error) {
	rebuilt, err := isRebuilt(ctx, c, p.Rebuild)
	return p.Exists() && !rebuilt, err
}
