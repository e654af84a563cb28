package mysqlctl

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
)

// MariaReplayGrants are ReplayGrants for MariaDB.
const MariaReplayGrants = "SLAVE MONITOR, REPLICATION SLAVE ADMIN, REPLICATION MASTER ADMIN, READ_ONLY ADMIN, " +
	"SUPER, RELOAD"

// mariaReplayed returns the version and the GTIDs of a MariaDB, for Replayed.
func (c Conn) mariaReplayed(ctx context.Context) (Replayed, error) {
	missing, err := c.MissingGrants(ctx, MariaReplayGrants)
	if err != nil {
		return Replayed{}, err
	}
	if len(missing) > 0 {
		return Replayed{}, fmt.Errorf("the account lacks %s: GRANT %s ON *.* TO it", strings.Join(missing, ", "),
			MariaReplayGrants)
	}
	galera, err := c.row(ctx, "SHOW GLOBAL VARIABLES LIKE 'wsrep_on'")
	if err != nil {
		return Replayed{}, err
	}
	if galera["Value"] == "ON" {
		return Replayed{}, errors.New("it is a node of a Galera cluster, and would send the replay to the other " +
			"nodes: start it with wsrep_on=OFF")
	}
	s, err := c.State(ctx)
	st := Replayed{Version: s.Version, Executed: gtid.FromBinlogState(s.Applied.All())}
	for _, sid := range s.Executed.SIDs() {
		if s.Owns(sid) {
			st.OwnLogged.AddSet(s.Executed.FilterUUID(sid.UUID))
		}
	}
	return st, err
}

// mariaOrigin is Origin for MariaDB.
func (c Conn) mariaOrigin(ctx context.Context) (Origin, error) {
	s, err := c.State(ctx)
	return Origin{Replicated: !s.Applied.IsEmpty() && s.Applied.Equal(s.Executed.Position())}, err
}

// mariaFollow returns the statement that tells a MariaDB how to replicate from kingbus. It uses only the first node.
// It must not be a part of a block, because the audit plugin hides the password only in a plain CHANGE MASTER.
func mariaFollow(from Replication) string {
	return mariaChannel(from) + ", MASTER_PASSWORD = " + instance.Literal(from.Password)
}

// mariaChannel is mariaFollow for a channel that has the password.
func mariaChannel(from Replication) string {
	first := from.Nodes[0]
	return fmt.Sprintf("CHANGE MASTER TO MASTER_HOST = %s, MASTER_PORT = %d, MASTER_USER = %s, "+
		"MASTER_USE_GTID = slave_pos, MASTER_SSL = 1, MASTER_SSL_VERIFY_SERVER_CERT = 0, "+
		"MASTER_CONNECT_RETRY = 1, MASTER_HEARTBEAT_PERIOD = 1", instance.Literal(first.Host), first.Port,
		instance.Literal(from.User))
}
