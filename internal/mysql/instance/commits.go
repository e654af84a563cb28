package instance

import (
	"context"
	"errors"
	"regexp"
	"strconv"
	"strings"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
)

// Commits are the transactions that clients have committed at a server.
type Commits struct {
	UUID string
	// Written includes the commits that wait for semi-sync. Completed has at least all others.
	Written, Completed gtid.Set
	// Foreign has the completed commits in the binlog of a MySQL whose GTIDs have another UUID, as after SET gtid_next.
	// The other two sets lack them.
	Foreign gtid.Set
	// Unlogged has the GTIDs with another UUID that are in no binlog of that MySQL. All other sets lack them.
	Unlogged gtid.Set
	// End is a position after all completed commits of a MariaDB, whose GTIDs do not show which commits wait.
	End binlog.Position
}

// ReadCommits needs no privilege, and does not wait for a commit.
func ReadCommits(ctx context.Context, c Conn) (Commits, error) {
	if c.MariaDB() {
		return readMariaCommits(ctx, c)
	}
	// A transaction that is owned now may be executed a moment later.
	v, err := Row(ctx, c, "SELECT @@GLOBAL.server_uuid AS writer, @@GLOBAL.gtid_owned AS owned, "+
		"@@GLOBAL.gtid_executed AS completed, @@GLOBAL.gtid_purged AS purged LIMIT 1")
	if err != nil {
		return Commits{}, err
	}
	uuid, badUUID := gtid.ParseUUID(v["writer"])
	executed, badSet := gtid.ParseSet(v["completed"])
	purged, badPurged := gtid.ParseSet(v["purged"])
	out := Commits{
		UUID: v["writer"], Written: ParseOwned(v["owned"]).FilterUUID(uuid), Completed: executed.FilterUUID(uuid),
	}
	out.Written.AddSet(out.Completed)
	out.Foreign = executed.Subtract(out.Completed).Subtract(purged)
	out.Unlogged = purged.Subtract(out.Completed)
	return out, errors.Join(badUUID, badSet, badPurged)
}

// LatestCommits is the cheapest question whose answer covers all completed commits. For a MySQL, that is gtid_executed.
// For a MariaDB, it is the last GTID of each domain, whose commit may still wait for semi-sync.
func LatestCommits(ctx context.Context, c Conn) (gtid.Set, error) {
	query, parse := "SELECT @@GLOBAL.gtid_executed LIMIT 1", gtid.ParseSet
	if c.MariaDB() {
		query = "SELECT @@gtid_binlog_pos LIMIT 1"
		parse = func(position string) (gtid.Set, error) { return gtid.ParseBinlogState("", position) }
	}
	values, err := Column(ctx, c, query)
	if err != nil {
		return gtid.Set{}, err
	}
	if len(values) != 1 {
		return gtid.Set{}, errors.New("the server has not returned its GTIDs")
	}
	return parse(values[0])
}

func readMariaCommits(ctx context.Context, c Conn) (Commits, error) {
	// With autocommit off, these statements begin no snapshot, because they read no table.
	status, err := Show(ctx, c, "SHOW SESSION STATUS LIKE 'Binlog_snapshot_%'")
	if err != nil {
		return Commits{}, err
	}
	var s State
	if err := s.readGTIDs(ctx, c); err != nil {
		return Commits{}, err
	}
	out := Commits{UUID: MariaUUID(strconv.Itoa(int(s.ServerID))), Written: s.Executed, Completed: s.Executed}
	if pos, err := strconv.ParseUint(status["binlog_snapshot_position"], 10, 64); err == nil {
		out.End = binlog.Position{File: status["binlog_snapshot_file"], Pos: pos}
	}
	return out, nil
}

// SemiSyncEnabled reports whether semi-sync is enabled for a source. Unlike Read, it does not wait for an
// account statement.
func SemiSyncEnabled(ctx context.Context, c Conn) (bool, error) {
	for _, name := range []string{"source", "master"} {
		v, err := Row(ctx, c, "SELECT @@GLOBAL.rpl_semi_sync_"+name+"_enabled + 0 AS semi_sync_on LIMIT 1")
		if !wire.IsCode(err, wire.ErUnknownSystemVariable) {
			return v["semi_sync_on"] != "0", err
		}
	}
	return false, nil
}

// ownedGTIDs matches the part of gtid_owned for one uuid or tag: the numbers, each with the thread
// that owns it (Owned_gtids::to_string in sql/rpl_gtid_owned.cc).
var ownedGTIDs = regexp.MustCompile(
	`([0-9a-fA-F]{8}(?:-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}(?::[a-z_][a-z0-9_]*)?)((?::[0-9]+#[0-9]+)+)`,
)

// ParseOwned parses gtid_owned. It ignores parts that it does not understand.
func ParseOwned(text string) gtid.Set {
	var set gtid.Set
	for _, m := range ownedGTIDs.FindAllStringSubmatch(text, -1) {
		for _, number := range strings.Split(m[2][1:], ":") {
			number, _, _ = strings.Cut(number, "#")
			if g, err := gtid.ParseGTID(m[1] + ":" + number); err == nil {
				set.Add(g)
			}
		}
	}
	return set
}
