package prepare

import (
	"cmp"
	"context"
	"strconv"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
)

// commitsWait reports whether a commit at a server may get no acknowledgement. A logged account statement would then
// block all logins. Where kingbus only follows, a short wait does not count: the server may refuse sql_log_bin = 0.
func (p *Plan) commitsWait(s *server) bool {
	needed, _ := strconv.Atoi(s.Variables[s.SemiSyncVariable("wait_for_replica_count")]) // MariaDB has none
	millis, _ := strconv.ParseUint(s.Variables[s.SemiSyncVariable("timeout")], 10, 64)   // 0 without the plugin
	tooFew := s.clients < max(needed, 1)
	short := millis <= 60_000 || tooFew && s.Off(s.SemiSyncVariable("wait_no_replica"))
	return s.SemiSync && (tooFew || s.otherLink) && (!short || !p.followsOnly(s))
}

// lookAtOtherLink sets otherLink of the source. It warns if a kingbus follows the future source already.
func (p *Plan) lookAtOtherLink(ctx context.Context) error {
	src := p.source()
	warns := p.view.Source == "" && !p.followsOnly(src)
	if p.view.Connected || !warns && !src.SemiSync {
		return nil
	}
	return p.on(ctx, src, func(c mysqlctl.Conn) (err error) {
		src.otherLink, err = p.hasLink(ctx, c)
		if err != nil && !instance.Denied(err) { // this rare case is not worth another privilege
			return err
		}
		if src.otherLink && warns {
			p.warn("another cluster of kingbus follows %s already. To add this machine to it, use `kingbus join`",
				src.Name)
		}
		return src.lookAtStatus(ctx, c) // such a link may have ended since the count
	})
}

// hasLink reports whether the source has the lock that the link of a kingbus holds. MariaDB lists no locks,
// but there the name has the server id with which the link has registered as a replica.
func (p *Plan) hasLink(ctx context.Context, c mysqlctl.Conn) (bool, error) {
	if src := p.source(); !c.MariaDB() && (!src.Release().MySQLAtLeast(8, 0, 0) || src.Off("performance_schema")) {
		user := instance.Literal(cmp.Or(p.view.User, p.opts.Account.User)) // this server shows no locks
		dump, err := instance.Row(ctx, c, "SELECT 1 "+fromDumps+" AND user = "+user+" LIMIT 1")
		return dump != nil, err
	}
	if !c.MariaDB() {
		lock, err := instance.Row(ctx, c, "SELECT 1 FROM performance_schema.metadata_locks "+
			"WHERE object_type = 'USER LEVEL LOCK' AND object_name LIKE 'kingbus.%' LIMIT 1")
		return lock != nil, err
	}
	replicas, err := instance.Rows(ctx, c, "SHOW SLAVE HOSTS")
	for _, r := range replicas {
		name := instance.Literal("kingbus-link-" + r["Server_id"])
		lock, err := instance.Row(ctx, c, "SELECT 1 FROM DUAL WHERE IS_USED_LOCK("+name+") IS NOT NULL")
		if lock != nil || err != nil {
			return lock != nil, err
		}
	}
	return false, err
}
