package source

import (
	"cmp"
	"errors"
	"maps"
	"strings"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/settings/follow"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/binlogtest"
)

// galeraValues returns the variables of a Galera node. Each change is NAME=VALUE.
func galeraValues(host string, changes ...string) map[string]string {
	values := map[string]string{
		"hostname": host, "port": "3306", "wsrep_local_state_uuid": "c1", "wsrep_gtid_mode": "ON",
		"log_slave_updates": "ON",
	}
	for _, change := range changes {
		name, value, _ := strings.Cut(change, "=")
		values[name] = value
	}
	return values
}

// galeraFacts returns the facts of a server with one file, binlog.000008, that has a size.
func galeraFacts(values map[string]string, serverID uint32, state string, size uint64) *facts {
	f := &facts{
		version: binlogtest.MariaVersion, maria: true, serverID: serverID, logBin: true, gtidMode: "OFF",
		executed: mariaState(state), files: []logFile{{"binlog.000008", size}},
	}
	f.node = NodeOf(values)
	f.before = func(at binlog.Position) (gtid.Position, bool, error) {
		if at.Pos == binlog.MagicSize {
			return mariaPosition("1-11-50"), true, nil
		}
		return mariaPosition("1-11-100"), true, nil
	}
	return f
}

// TestGaleraPlans: the stream ends at binlog.000008:550 of a server with the server_id 11.
func TestGaleraPlans(t *testing.T) {
	const (
		noMode, noUpdates, plain = "wsrep_gtid_mode=OFF", "log_slave_updates=OFF", "wsrep_local_state_uuid="
		there, gone              = 600, 500 // sizes of the file
	)
	g1, g2 := galeraValues("g1"), galeraValues("g2")
	peerID := "server-id-11@" + NodeOf(g2).ID
	for name, tc := range map[string]struct {
		followed, now map[string]string // followed is nil for a link of 0.3.0
		uuid          string            // of the stream; server-id-11 if empty
		serverID      uint32            // 11 if zero
		size          uint64
		state         string
		newFiles      bool
		link, refusal string
	}{
		"same node":           {followed: g1, now: g1, size: there, link: "server-id-11"},
		"same node, reset":    {followed: g1, now: g1, size: gone, refusal: "it was reset"},
		"peer":                {followed: g1, now: g2, size: gone, newFiles: true, link: peerID},
		"peer, same position": {followed: g1, now: g2, size: there, newFiles: true, link: peerID},
		"peer again":          {followed: g2, now: g2, uuid: peerID, size: there, link: peerID},
		"peer, behind":        {followed: g1, now: g2, size: there, state: "1-11-99", refusal: "Galera node lacks"},
		"peer, own server_id": {
			followed: g1, now: g2, serverID: 12, size: gone, newFiles: true, link: "server-id-12@" + NodeOf(g2).ID,
		},
		"other cluster": {
			followed: g1, now: galeraValues("g2", "wsrep_local_state_uuid=c2"), size: there,
			refusal: "is not in its Galera cluster",
		},
		"no cluster": {followed: g1, now: galeraValues("g2", plain), size: there, refusal: "a server_id of its own"},
		"promoted replica": {
			followed: g1, now: galeraValues("r", plain), serverID: 12, size: gone, newFiles: true, link: "server-id-12",
		},
		"no GTID mode": {followed: g1, now: galeraValues("g2", noMode), size: gone, refusal: "wsrep_gtid_mode=ON"},
		"no GTID mode, own server_id": {
			followed: g1, now: galeraValues("g2", noMode), serverID: 12, size: gone, refusal: "wsrep_gtid_mode=ON",
		},
		"no updates": {followed: g1, now: galeraValues("g2", noUpdates), size: gone, refusal: "log_slave_updates=ON"},
		"followed without GTID mode": {
			followed: galeraValues("g1", noMode), now: g2, size: gone, refusal: "that kingbus followed ran without",
		},
		"recovered from an archive of 0.6.0": {
			followed: galeraValues("g1", "log_slave_updates="), now: g2, size: gone, refusal: "it is unknown whether",
		},
		"new host name without GTID mode": {
			followed: galeraValues("g1", noMode), now: galeraValues("g2", noMode), size: there, link: "server-id-11",
		},
		"plain, new host name": {
			followed: galeraValues("a", plain), now: galeraValues("b", plain), size: there, link: "server-id-11",
		},
		"plain, same server_id": {
			followed: galeraValues("a", plain), now: galeraValues("b", plain), size: gone,
			refusal: "a server_id of its own",
		},
		"stream of 0.3.0":             {now: g1, size: there, link: "server-id-11"},
		"stream of 0.3.0, other node": {now: g2, size: gone, refusal: "a server_id of its own"},
	} {
		f := galeraFacts(tc.now, max(tc.serverID, 11), cmp.Or(tc.state, "1-11-120"), tc.size)
		variables := map[string]string{}
		maps.Copy(variables, tc.followed)
		NodeOf(tc.followed).note(variables)
		s := standing{
			at: binlog.Position{File: "binlog.000008", Pos: 550}, transactions: 100,
			executed: mariaState("1-11-100"), source: stream.Source{
				UUID: cmp.Or(tc.uuid, MariaUUID(11)), ServerID: 11, Version: f.version, Variables: variables,
			},
		}
		p, err := makePlan(f, s, follow.Start{}, 1<<32-1)
		var problem *Problem
		switch {
		case tc.refusal != "":
			if !errors.As(err, &problem) || !strings.Contains(problem.Reason+problem.Action, tc.refusal) {
				t.Errorf("%s: got %+v, %v, want a refusal with %q", name, p, err, tc.refusal)
			}
		case err != nil || p.newFiles != tc.newFiles || p.byDomain != tc.newFiles || f.linkID(s, p) != tc.link:
			t.Errorf("%s: got %+v as %s, %v, want new files %v as %s",
				name, p, f.linkID(s, p), err, tc.newFiles, tc.link)
		}
	}
}
