package prepare

import (
	"context"
	"maps"
	"slices"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
)

// No binlog has the statements of a rotation. So a server that was restored from an earlier backup has the old
// passwords, however far it has replayed.

// sharesHistory reports whether a server has transactions of the source. A restored MariaDB begins with an empty
// binlog, so only the cluster knows its older transactions.
func (p *Plan) sharesHistory(s *server) bool {
	shares := func(set gtid.Set) bool { return s.Lacks(set).Count() < set.Count() }
	return shares(p.source().Executed) || shares(p.view.Executed)
}

// isRestored reports whether a server is a copy of the source that nothing else has written to. Any other server
// with accounts of kingbus may belong to another cluster.
func (p *Plan) isRestored(s *server) bool {
	return s != p.source() && !p.followsOnly(s) && s.ReadOnly && s.Channel == nil && p.sharesHistory(s) &&
		s.Errant(p.view.Executed).IsEmpty()
}

// lookAtRotated sets s.renewed and s.renewals.
func (p *Plan) lookAtRotated(ctx context.Context, s *server) error {
	if len(p.opts.Rotated) == 0 || !p.isRestored(s) {
		return nil
	}
	if s.managed { // the nodes still use the old password at a server that a rotation has skipped
		found, err := p.opts.Cluster.Findings(ctx, s.Name)
		if err != nil || !found.Contains(health.Unreachable(s.Name, "").ID) {
			return err
		}
	}
	s.renewed = map[Login]string{}
	for _, user := range slices.Sorted(maps.Keys(p.opts.Rotated)) {
		if err := p.renew(ctx, s, user); err != nil {
			return err
		}
	}
	return nil
}

// renew adds the statements that leave an account with only its present password.
func (p *Plan) renew(ctx context.Context, s *server, user string) error {
	now := Login{user, p.opts.Rotated[user].Current}
	var ids identities
	err := p.on(ctx, s, func(c mysqlctl.Conn) (err error) {
		ids, err = readIdentities(ctx, c, user)
		return err
	})
	if err != nil || ids == nil || now.Password == "" {
		return err
	}
	accepted, err := p.accepts(ctx, s, now)
	leftover := ids.dual() && p.opts.Rotated[user].Next == "" // the backup was made during the rotation
	if err != nil || accepted && !leftover {
		return err
	}
	if present, err := p.accepts(ctx, p.source(), now); !present { // something else has changed it since
		return err
	}
	identified, err := s.identified(now)
	if !accepted || s.MariaDB() {
		s.renewals = append(s.renewals, ids.alter(func(method) string { return identified }))
	}
	if ids.dual() && !s.MariaDB() {
		s.renewals = append(s.renewals, ids.discarding(false))
	}
	s.renewed[now] = ids[0].name
	return err
}

// planRotated comes before all steps that log in with an account of kingbus.
func (p *Plan) planRotated(s *server) {
	if len(s.renewals) > 0 {
		p.addSQL(s, "give the accounts of kingbus the passwords of the last rotation", s.Unlogged(s.renewals...)...)
	}
}
