// Package linkstatus describes the link to the source, for the status and for SHOW REPLICA STATUS. The leader reports
// its link, so that the other nodes can show it, too.
package linkstatus

import (
	"cmp"
	"sync/atomic"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/detect"
	"kingbus/internal/failover/logins"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/replication/meter"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/replication/server"
	"kingbus/internal/replication/source"
	"kingbus/internal/settings/follow"
	"kingbus/internal/storage/stream"
)

// Link describes the link for one node.
type Link struct {
	Stream    *stream.Stream
	Following *logins.Current
	Semi      *semisync.Replica
	Meter     *meter.Meter
	Monitor   *detect.Monitor
	Reach     *detect.Reach
	// Links has the reports of the other nodes.
	Links meta.Section[*Report]
	// Cluster returns this node's view of its cluster.
	Cluster func() api.Cluster

	sent atomic.Pointer[datedLink] // the link in this node's last report as the leader
}

// Replication returns the source and the link to it for SHOW REPLICA STATUS, or nil if there is no
// source.
func (k *Link) Replication() *server.Replication {
	f := k.Following.Load()
	if !f.Configured() {
		return nil
	}
	src := f.Source
	until, _ := follow.ParseUntil(f.Setting.Until) // uplink reports the error
	return &server.Replication{
		Host:           src.Host,
		Port:           src.Port,
		User:           src.User,
		Until:          until,
		HeartbeatEvery: src.Heartbeat,
		CA:             src.TLSFiles.CA,
		Cert:           src.TLSFiles.Cert,
		Key:            src.TLSFiles.Key,
		Verify:         src.TLS == wire.TLSVerifyIdentity,
		GetPublicKey:   f.GetPublicKey(),
		Compression:    src.Compression,
		ZstdLevel:      src.ZstdLevel,
		Status:         k.Status(f, k.Stream.Status(), k.Cluster()),
	}
}

// MySQL's numbers of errors that SHOW REPLICA STATUS shows.
const (
	errReplicaFatal = 13117 // ER_REPLICA_FATAL_ERROR
	errNoConnection = 2003  // CR_CONN_HOST_ERROR
)

// Status returns the link to the source. A follower shows the report of the leader. In group,
// only this node's role and the leader are used.
func (k *Link) Status(f *logins.Following, st stream.Status, group api.Cluster) (s source.Status) {
	s.Running, s.Read = "No", st.SourceEnd
	switch {
	case !f.Configured():
		s.State = api.SourceNone
	case f.Setting.Stopped:
		s.State = api.SourceStopped
		s.NextStep = "`kingbus source start` or START REPLICA starts replication again"
	case f.Problem != nil:
		s.State, s.Error = api.SourceRefused, f.Problem.Error()
		s.IOErrno, s.IOError = errReplicaFatal, s.Error
		s.NextStep = "fix this on this node, or choose settings that work on all nodes, " +
			"with `kingbus source change` or CHANGE REPLICATION SOURCE TO"
	default:
		s = f.Puller.Status()
		if s.State == source.StateWaiting && group.LeaderID != 0 && group.Role != api.RoleLeader {
			k.showLeader(&s, st, group.Leader)
		} else {
			k.showOwn(&s, st.SourceEnd)
		}
	}
	if f.Configured() {
		s.TLSMode, s.Kept = f.Source.TLS.String(), source.KeptBy(st, s.Oldest)
	}
	s.Coordinates, s.ServerID = st.SourceEnd, st.Source.ServerID
	if s.Version == "" {
		s.ServerUUID, s.Version = st.Source.UUID, st.Source.Version
	}
	return s
}

// showOwn completes the status of this node's own connection.
func (k *Link) showOwn(s *source.Status, committed binlog.Position) {
	advice := k.Reach.Advice()
	s.Lost, s.LoginsHang = advice.Lost, advice.LoginsHang
	switch {
	case s.State == source.StateWaiting: // old errors do not matter while this node does not lead
		s.NextStep = ""
	case advice.Operator:
		s.NextStep, s.NeedsFailover = advice.Text, true
	case s.Connected && advice.Text != "": // the connection is silent, and has not timed out yet
		s.NextStep = advice.Text
	case s.Problem == nil && s.Error != "" && !s.Connected:
		s.NextStep = cmp.Or(advice.Text, "wait: kingbus tries again by itself. "+
			"If that does not help, check that the source runs and that this node can reach it")
	}
	if p := s.Refusal(); p != nil {
		if next := k.Monitor.Alternatives().Advise(*p); next != p.Action && !advice.Operator {
			s.NextStep = next
		}
	}
	s.Running, s.IOState = "Connecting", "Connecting to source"
	switch {
	case s.Connected:
		s.Running, s.IOState, s.LagKnown = "Yes", "Waiting for source to send event", true
		behind := s.LastEventAge
		if s.End != committed { // otherwise MySQL shows no lag: all received events are executed
			if !s.LastEvent.IsZero() {
				behind = time.Since(s.LastEvent)
			}
			s.Lag = max(0, behind)
		}
		s.Behind = new(max(0, behind.Seconds()))
		s.Received, s.Proposed = k.Meter.Hops()
	case s.Problem != nil:
		s.Running, s.IOState = "No", ""
		s.IOErrno, s.IOError, s.IOErrorAt = errReplicaFatal, s.Error+"; "+s.NextStep, s.ErrorAt
	case s.Error != "":
		s.IOErrno, s.IOError, s.IOErrorAt = errNoConnection, s.Error, s.ErrorAt
	}
}

// showLeader replaces the state of this node's own connection by the leader's report.
func (k *Link) showLeader(s *source.Status, st stream.Status, leader string) {
	s.State, s.Error, s.ErrorAt, s.NextStep = api.SourceFollowed, "", time.Time{}, ""
	l := k.OfLeader(leader)
	if l == nil {
		s.Running, s.IOState, s.Read = "Connecting", "Waiting for a report of the leader", st.SourceEnd
		s.ByGTID = st.Source.Variables["gtid_mode"] == "ON"
		return
	}
	cause := l.Cause
	s.IOThread, s.Diverged, s.Lost, s.LoginsHang = l.IOThread, cause.Diverged, cause.Lost, cause.LoginsHang
	s.Error, s.ErrorAt, s.NextStep, s.Received = cause.Error, l.IOErrorAt, l.NextStep, l.Read
	if end := st.SourceEnd; s.Read.File < end.File || s.Read.File == end.File && s.Read.Pos < end.Pos {
		s.Read = end // everything committed counts as received, even if the report is older
	}
}
