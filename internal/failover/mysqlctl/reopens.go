package mysqlctl

import (
	"context"

	"kingbus/internal/mysql/instance"
)

// Reopens reports whether the source is read-only, and Reopen would make it writable. It changes nothing.
func (c Conn) Reopens(ctx context.Context, src Source) (bool, error) {
	v, err := c.row(ctx, "SELECT @@GLOBAL.read_only AS read_only")
	if err != nil || !instance.IsOn(v["read_only"]) {
		return false, err
	}
	held, err := c.held(ctx)
	if err != nil || held {
		return false, err
	}
	if !c.MariaDB() {
		for _, query := range []string{
			"SHOW GLOBAL VARIABLES WHERE variable_name = 'group_replication_group_name' AND value <> ''",
			"SHOW GLOBAL STATUS WHERE variable_name = 'super_read_only_disk_full' AND value = 'ON'",
		} {
			if v, err = c.row(ctx, query); err != nil || v["Value"] != "" {
				return false, err
			}
		}
	}
	st, err := instance.Need(ctx, c, instance.Role|instance.Channels)
	now := ChainOf(st, src.Nodes)
	return err == nil && (now == Chain{} || src.Chain.Writable && now.same(src.Chain)), err
}

// same reports whether two chains have the same server and channels.
func (c Chain) same(other Chain) bool { return c.UUID == other.UUID && c.Channels == other.Channels }
