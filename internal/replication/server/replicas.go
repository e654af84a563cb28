package server

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"kingbus/internal/hook"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/replication/server/dump"
	"kingbus/internal/storage/stream"
)

// ReplicaStatus describes a client that reads the binlog.
type ReplicaStatus struct {
	Session    uint32    `json:"session"` // connection id, for KILL
	ServerID   uint32    `json:"server_id"`
	UUID       string    `json:"uuid"` // the replica's uuid; "" if it has sent none
	User       string    `json:"user"`
	Address    string    `json:"address"`
	Program    string    `json:"program"`     // the connect attribute program_name
	ReportHost string    `json:"report_host"` // report_host and report_port from its registration
	ReportPort uint16    `json:"report_port"`
	TLS        bool      `json:"tls"`
	Since      time.Time `json:"since"` // start of the dump
	Mode       string    `json:"mode"`  // "gtid" or "position"
	// State is "waiting for more", "sending", "finding its place", or "being restored" to a moment in the
	// past. Such a server does not lag behind.
	State string `json:"state"`
	// WaitsFor says what the replica waits for before it is served, or is served again.
	WaitsFor string `json:"waits_for,omitempty"`
	// Sent is the position up to which events were sent, in the served binlog.
	Sent binlog.Position `json:"sent"`
	// LagBytes is the size of the binlog from Sent to its end.
	LagBytes uint64 `json:"lag_bytes"`
	// LagSeconds is the time between the last event sent and the newest event.
	LagSeconds  uint32        `json:"lag_seconds"`
	Heartbeat   time.Duration `json:"heartbeat"`    // requested period; 0 means no heartbeats
	NonBlocking bool          `json:"non_blocking"` // the dump ends at the end of the binlog
}

// Replicas lists the clients that read the binlog, by connection id.
func (s *Server) Replicas() []ReplicaStatus {
	st, archived := s.cfg.Stream.Brief(), false // archived: st has the files of the archive, too
	var out []ReplicaStatus
	for _, c := range s.list() {
		r := c.status()
		switch {
		case r.Mode == "":
			continue
		case c.end().File != "":
			r.State, r.LagSeconds = "being restored", 0
		default:
			if r.Sent.File != "" && !archived && st.Files.Index(r.Sent.File) < 0 {
				st, archived = s.cfg.Stream.Status(), true
			}
			lag(&r, st)
		}
		out = append(out, r)
	}
	return out
}

// ErrNoReplica is returned for a session that does not exist, or does not read the binlog.
var ErrNoReplica = errors.New("no client with this session number reads the binlog from this node")

// KillReplica ends the session of a client that reads the binlog, like KILL. A replica reconnects
// by itself. The error is ErrNoReplica.
func (s *Server) KillReplica(session uint32) error {
	s.mu.Lock()
	c := s.mu.sessions[session]
	s.mu.Unlock()
	if c == nil || c.status().Mode == "" {
		return ErrNoReplica
	}
	c.kill(false)
	return nil
}

// list returns all sessions by connection id.
func (s *Server) list() []*session {
	s.mu.Lock()
	out := make([]*session, 0, len(s.mu.sessions))
	for _, c := range s.mu.sessions {
		out = append(out, c)
	}
	s.mu.Unlock()
	slices.SortFunc(out, func(a, b *session) int { return cmp.Compare(a.ws.ID, b.ws.ID) })
	return out
}

// lag computes how far a replica is behind the end of the binlog.
func lag(r *ReplicaStatus, st stream.Status) {
	if r.Sent.File == "" {
		r.State = "finding its place"
		return
	}
	r.LagBytes = st.Files.After(r.Sent)
	r.State = "waiting for more"
	if r.LagBytes > 0 {
		r.State = "sending"
	}
	if sent := r.LagSeconds; r.LagBytes > 0 && sent > 0 && st.LastEventTime > sent {
		r.LagSeconds = st.LastEventTime - sent
	} else {
		r.LagSeconds = 0
	}
}

// status returns what others may know about the session. Mode is "" if it has no dump. LagSeconds
// has the timestamp of the last event sent, for lag.
func (c *session) status() ReplicaStatus {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := ReplicaStatus{
		Session: c.ws.ID, User: c.ws.User, Address: c.pc.RemoteAddr().String(),
		Program: c.ws.Attribute("program_name"), TLS: c.ws.TLSState() != nil,
	}
	if reg := c.mu.reg; reg != nil {
		r.ServerID, r.ReportHost, r.ReportPort = reg.serverID, reg.host, reg.port
	}
	if c.mu.dump != nil {
		d := c.mu.dump.Status()
		r.ServerID, r.UUID, r.Since, r.Heartbeat = d.ServerID, d.UUID, c.mu.changed, d.Heartbeat
		r.WaitsFor, r.Sent, r.LagSeconds = d.WaitsFor, d.Sent, d.Timestamp
		r.Mode, r.NonBlocking = "position", !d.Waits()
		if d.GTID {
			r.Mode = "gtid"
		}
	}
	return r
}

// replica describes the client for dumps.
func (c *session) replica() dump.Client {
	return dump.Client{
		Conn: c.ws, Address: c.pc.RemoteAddr().String(), Variable: c.sql.UserVariable, Own: c.own, End: c.end(),
		VariableNames:  c.sql.UserVariableNames(),
		WithoutSkipped: c.withoutSkipped(),
		Memory:         c.pc.memory, Log: c.log,
		Finish: func() { c.pc.finishWithin(closingTimeout) },
		Served: func() { c.server.turned.served(c.status()) },
		Refused: func(why dump.Refusal) bool {
			return c.server.turned.add(c.status(), c.server.cfg.Now(), why)
		},
	}
}

// end returns where the binlog ends for the client's account: see account.Replay.
func (c *session) end() (at binlog.Position) {
	if users := c.server.cfg.Users; users != nil {
		if a, there := users.Table().Get(c.ws.User, c.ws.AccountHost); there && a.Replay != nil {
			at = a.Replay.End
		}
	}
	return at
}

// dump answers a dump request until the dump ends, and then closes the connection.
func (c *session) dump(ctx context.Context, client dump.Client, req dump.Request) {
	c.server.count.dumps.Add(1)
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	d := c.server.dumps.New(c.audited(client, req), req)
	command := "Binlog Dump"
	if req.GTID {
		command = "Binlog Dump GTID"
	}
	c.setState(command, "")
	c.mu.Lock()
	c.mu.dump, c.mu.stop = d, stop
	if c.mu.closing {
		stop(dump.ErrShutdown)
	}
	c.mu.Unlock()
	if !d.LikeSource() {
		c.server.endOlderDumps(c)
	}
	outcome := d.Serve(ctx)
	c.trail.refusal, c.trail.interrupted = outcome.Refusal, outcome.Interrupted
}

// endOlderDumps ends older dumps of the same replica. The replica has already closed their
// connections, but this server may not have noticed. Replicas are the same if they have the same
// account and uuid. If they have no uuid, the server id is compared.
//
// MySQL does not compare the account (kill_zombie_dump_threads in sql/rpl_source.cc). There, any
// account that may replicate can stop any replica for good by using its uuid.
func (s *Server) endOlderDumps(c *session) {
	me := c.status()
	if me.UUID == "" && me.ServerID == 0 {
		return
	}
	for _, other := range s.list() {
		o := other.status()
		if other == c || o.Mode == "" || o.UUID != me.UUID || me.UUID == "" && o.ServerID != me.ServerID {
			continue
		}
		if other.CurrentUser() != c.CurrentUser() {
			c.log.Warn("two replicas of different accounts have the same identity; both are served",
				"replica", hook.ReplicaName(me.UUID, me.ServerID), "server_id", me.ServerID,
				"other_account", other.CurrentUser(), "other_address", o.Address)
			continue
		}
		other.log.Warn(
			"dump ends: the same replica has connected again",
			"replica", hook.ReplicaName(me.UUID, me.ServerID), "server_id", me.ServerID, "file", o.Sent.File,
			"pos", o.Sent.Pos, "by", me.Address,
		)
		other.endDump(dump.ErrReplaced)
	}
}

// withoutSkipped reports whether a MariaDB replica wants no events that were written with skip_replication.
func (c *session) withoutSkipped() bool {
	v, _ := c.sql.Own("skip_replication")
	return v.Float64() != 0
}
