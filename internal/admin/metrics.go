package admin

import (
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/prometheus/client_golang/prometheus"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/check"
	"kingbus/internal/base/budget"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/settings/slot"
	"kingbus/internal/storage/archive/upload"
)

// collector creates metrics from a Status. Each scrape uses one Status, so that the values are
// consistent. Package meter has the metrics of events on the replication path.
type collector struct{ s *Server }

// Describe implements prometheus.Collector.
func (c collector) Describe(out chan<- *prometheus.Desc) { (&scrape{s: c.s, descs: out}).all() }

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	(&scrape{s: c.s, Status: c.s.snapshot(), values: out}).all()
}

// scrape sends all metrics of a Status. If descs is set, it only describes them, and the Status is
// empty.
type scrape struct {
	api.Status
	s      *Server
	descs  chan<- *prometheus.Desc
	values chan<- prometheus.Metric
}

// giver receives a sample of a metric. No two samples may have the same labels.
type giver = func(value float64, labels ...string)

func (m *scrape) all() {
	m.node()
	m.raft()
	m.peers()
	m.queues()
	m.source()
	m.outages()
	m.semiSyncToSource()
	m.hops()
	m.stores()
	m.clients()
	m.port()
	m.memory()
	m.semiSyncClients()
	m.replicas()
	m.rewinds()
	m.slots()
	m.archive()
	m.backups()
	m.findings()
}

// send sends a metric. collect gives its samples.
func (m *scrape) send(kind prometheus.ValueType, name, help string, labels []string, collect func(giver)) {
	desc := prometheus.NewDesc("kingbus_"+name, help, labels, nil)
	if m.descs != nil {
		m.descs <- desc
		return
	}
	collect(func(value float64, labels ...string) {
		m.values <- prometheus.MustNewConstMetric(desc, kind, value, labels...) // fails only for too few labels
	})
}

func (m *scrape) gauge(name, help string, value float64) {
	m.send(prometheus.GaugeValue, name, help, nil, func(give giver) { give(value) })
}

func (m *scrape) counter(name, help string, value float64) {
	m.send(prometheus.CounterValue, name, help, nil, func(give giver) { give(value) })
}

// gauges sends gauges with labels.
func (m *scrape) gauges(name, help string, labels []string, collect func(giver)) {
	m.send(prometheus.GaugeValue, name, help, labels, collect)
}

// node sends the metrics of the node itself.
func (m *scrape) node() {
	m.gauges("build_info", "Always 1. The labels have the version.", []string{"version", "go_version"},
		func(give giver) { give(1, m.s.cfg.Version, m.s.cfg.GoVersion) })
	m.gauge("ready", "1 if the node is ready for replicas and applications.", truth(m.Ready))
	m.send(
		prometheus.CounterValue,
		"api_refused_total",
		"Clients that the HTTP API refused: connections beyond the limit, "+
			"and requests with a wrong token, with a revoked or expired certificate, or without either.",
		[]string{"reason"},
		m.s.refused.each,
	)
	m.counter("audit_lines_lost_total", "Lines of the audit log that were lost, because their reader or disk was "+
		"too slow, or has failed.", float64(m.s.cfg.Audit.Lost()))
	m.gauges(
		"certificate_end_timestamp_seconds",
		"When the node's certificate expires, for replicas, other nodes or clients of the HTTP API.",
		[]string{"to"},
		func(give giver) {
			for _, shown := range m.Certificates {
				give(float64(shown.NotAfter.Unix()), shown.To)
			}
		},
	)
}

// raft sends the metrics of the Raft group.
func (m *scrape) raft() {
	m.gauge("raft_leader", "1 if this node is the leader.", truth(m.Node.Leader))
	m.gauge("raft_term", "Current Raft term.", float64(m.Node.Term))
	m.gauge("raft_applied_index", "Last log entry applied to the stream.", float64(m.Node.Applied))
	m.gauge("raft_last_index", "Last entry of the log.", float64(m.Node.LastIndex))
	m.gauge("raft_first_index", "First entry of the log that was not removed.", float64(m.Node.FirstIndex))

	m.gauge("cluster_members", "Nodes of the cluster, as far as this node knows.", float64(len(m.Cluster.Members)))
	m.gauge("cluster_voters", "Nodes of the cluster that vote.", float64(m.Cluster.Voters()))
	m.gauge("cluster_has_leader", "1 if this node knows the leader.", truth(m.Cluster.LeaderID != 0))
	m.gauge("cluster_damaged_entries", "Corrupted entries on this node's disk that are being fetched again.",
		float64(m.Cluster.Damaged))
	var missing cluster.Progress
	if m.Cluster.Installing != nil {
		missing = *m.Cluster.Installing
	}
	m.gauge("cluster_installing_fetched_bytes",
		"Bytes of missing log that this node has fetched; 0 if nothing is missing.", float64(missing.Done))
	m.gauge("cluster_installing_size_bytes",
		"Total bytes of missing log that this node is fetching from other nodes; 0 if nothing is missing.",
		float64(missing.Total))
}

// peers sends the metrics of each other node.
func (m *scrape) peers() {
	each := func(name, help string, leader bool, value func(cluster.MemberStatus) float64) {
		m.gauges(name, help, []string{"peer"}, func(give giver) {
			for _, peer := range m.Cluster.Members {
				if !peer.Self && (!leader || m.Cluster.Role == api.RoleLeader) {
					give(value(peer), valid(peer.Name))
				}
			}
		})
	}
	each("cluster_peer_up", "1 if the peer has sent something within the last seconds.", false,
		func(p cluster.MemberStatus) float64 { return truth(p.Up) })
	each("cluster_peer_match_index", "Last log entry that the peer has acknowledged. Only on the leader.", true,
		func(p cluster.MemberStatus) float64 { return float64(p.Match) })
	each("cluster_peer_inflight_messages",
		"Messages with entries that the peer has not answered yet. Only on the leader.", true,
		func(p cluster.MemberStatus) float64 { return float64(p.Inflight) })
	each("cluster_peer_queued_messages", "Messages waiting to be sent to the peer.", false,
		func(p cluster.MemberStatus) float64 { return float64(p.Queued) })
}

// queues sends the metrics of this node's queues.
func (m *scrape) queues() {
	q := m.Node.Queues
	m.gauges(
		"queue_length",
		"Length of this node's queues: proposals that are not applied, work for the append and apply goroutines, "+
			"and entries kept for peers that are behind (window).",
		[]string{"queue"},
		func(give giver) {
			give(float64(q.Proposals), "proposals")
			give(float64(q.Appends), "appends")
			give(float64(q.Applies), "applies")
			give(float64(q.Window), "window")
		},
	)
	m.gauges(
		"queue_bytes",
		"Payload bytes in this node's queues: proposals that are not applied (the source has to wait at 16 MiB), "+
			"data from peers that is not on disk yet (intake, 32 MiB), "+
			"and data in memory to be applied (window, 32 MiB).",
		[]string{"queue"},
		func(give giver) {
			give(float64(q.ProposalBytes), "proposals")
			give(float64(q.Intake), "intake")
			give(float64(q.WindowBytes), "window")
		},
	)
}

// source sends the metrics of the connection to the source.
func (m *scrape) source() {
	s := m.Source
	m.gauges("source_info", "Always 1. The labels have the source's address and the state of the connection.",
		[]string{"address", "state", "server_uuid", "version"},
		func(give giver) { give(1, valid(s.Address), valid(s.State), valid(s.ServerUUID), valid(s.Version)) })
	m.gauge("source_connected", "1 if this node is receiving the source's binlog.", truth(s.Connected))
	m.gauge("source_needs_failover",
		"1 if the source is lost, and kingbus does not replace it by itself, although kingbus_failover is auto. "+
			"That includes failed attempts.",
		truth(needsFailover(m.Status)))
	m.gauge("failover_pause_seconds", "How long automatic failover is still paused; 0 if it is not.",
		VerdictOf(s).Failover.PauseSeconds)
	m.gauges("failover_estimate_seconds", "How long a failover would take now: the detection of a crash, and the "+
		"backlog of the new source at its measured rate. Missing if that is unknown.", nil,
		func(give giver) {
			if e := VerdictOf(s).Failover.Estimate; e != nil && e.Seconds != nil {
				give(*e.Seconds)
			}
		})
	m.gauges("failover_backlog_seconds", "The part of kingbus_failover_estimate_seconds that the backlog takes.", nil,
		func(give giver) {
			if e := VerdictOf(s).Failover.Estimate; e != nil && e.Seconds != nil && e.Backlog != nil {
				give(e.Backlog.Seconds())
			}
		})
	m.gauge("source_commits_stalled",
		"1 if commits hang in a managed source, and do not wait for kingbus. Its disk may be full.",
		truth(s.Verdict != nil && s.Verdict.Writes.Stalled))
	m.gauges("verdict_info", "Always 1. The labels have the codes of the verdict: writes (free, blocked, unknown), "+
		"loss (nothing, possible, unknown) and failover (manual, follow, ready, after_crash, blocked, switching, "+
		"unknown).",
		[]string{"writes", "loss", "failover"},
		func(give giver) {
			if v := s.Verdict; v != nil {
				give(1, string(v.Writes.Code), string(v.Loss.Code), string(v.Failover.Code))
			}
		})
	m.gauges(
		"source_behind_seconds",
		"How far the committed binlog is behind the source: the age of the newest event when it arrived, or "+
			"its present age until it is committed. 0 if the source has no more events. "+
			"Only on the node that follows the source.",
		nil,
		func(give giver) {
			if s.Behind != nil {
				give(*s.Behind)
			}
		},
	)
	m.gauges(
		"source_binlog_kept_seconds",
		"How long the source keeps its binlog, by its settings and by what it has removed. If kingbus cannot reach "+
			"the source for longer, transactions can be missing. Not there if the source removes no binlog.",
		nil,
		func(give giver) {
			if s.Kept != nil {
				give(s.Kept.Seconds)
			}
		},
	)
	m.gauges("source_stale", "1 if the source is a replica that has stopped or lags, or a member that has left its "+
		"group. Not there if the account may not see that.", nil, func(give giver) {
		if u := s.Upstream; u == nil || u.Unknown == "" {
			give(truth(u != nil))
		}
	})
	m.gauge("source_last_event_timestamp_seconds",
		"Creation time of the newest event received, by the source's clock; 0 if there is none.", unix(s.LastEvent))
	m.gauge("source_last_heard_timestamp_seconds",
		"When the source last sent anything, including heartbeats; 0 if never.", unix(s.LastHeard))
}

// semiSyncToSource sends the metrics of acknowledgements to the source.
func (m *scrape) semiSyncToSource() {
	s := m.Source.SemiSync
	m.gauge("source_semi_sync_waiting", "1 if commits at the source wait for kingbus (semi-synchronous replication).",
		truth(s.State == semisync.StateWaiting))
	m.counter("source_semi_sync_asked_total", "Events for which the source asked for an acknowledgement.",
		float64(s.Asked))
	m.counter("source_semi_sync_acknowledged_total",
		"Acknowledgements sent to the source. One can cover many events.", float64(s.Acknowledged))
	m.counter("source_semi_sync_fallbacks_total",
		"How often the source has fallen back to asynchronous replication while this node followed it.",
		float64(s.FellBack))
	var chain semisync.ChainStatus
	if s.Chain != nil {
		chain = *s.Chain
	}
	m.gauge(
		"source_semi_sync_replicas_wanted",
		"Replicas that must have a transaction before it is acknowledged to the source, "+
			"in addition to the quorum (--acknowledge).",
		float64(chain.Replicas),
	)
	m.gauge("source_semi_sync_replicas_waiting",
		"Transactions that a quorum has stored and whose acknowledgement waits for replicas.", float64(chain.Waiting))
	m.gauge("source_semi_sync_replicas_degraded",
		"1 while acknowledgements wait for the quorum only, because replicas took too long.",
		truth(chain.State == semisync.ChainDegraded))
	m.counter("source_semi_sync_replicas_late_total", "How often replicas exceeded the timeout.",
		float64(chain.Degraded))
}

// stores sends the metrics of the stream and the disk.
func (m *scrape) stores() {
	m.counter("stream_transactions_total", "Transactions committed since the stream began.",
		float64(m.Stream.Transactions))
	m.gauge("stream_end_position_bytes", "End of the last transaction in the current binlog file.",
		float64(m.Stream.End.Pos))
	m.gauge("stream_files", "Binlog files on this node.", float64(len(m.Stream.Files)))
	m.gauge("stream_bytes", "Total size of the binlog files.", float64(m.Stream.Bytes))
	m.gauge("stream_last_event_timestamp_seconds",
		"Creation time of the newest event, by the source's clock; 0 if there is none.", unix(m.Stream.LastEvent))

	m.gauge("log_bytes", "Size of the log on disk.", float64(m.Disk.Used))
	m.gauge("log_segments", "Segment files of the log.", float64(m.Disk.Segments))
	m.gauge("disk_free_bytes", "Free space on the disk of the data directory.", float64(m.Disk.Free))
	m.gauge("disk_size_bytes", "Size of the disk of the data directory.", float64(m.Disk.Total))
	m.gauge("disk_reserve_bytes", "Disk space that events must leave free.", float64(m.Disk.Reserve))
}

// clients sends the metrics of all clients together.
func (m *scrape) clients() {
	c := m.Clients
	m.gauge("client_connections", "Connections of replicas and clients that are open.", float64(c.Connections))
	m.counter("client_connections_accepted_total", "Connections accepted.", float64(c.Accepted))
	m.counter("client_connections_refused_total", "Connections refused because there were too many.",
		float64(c.Refused))
	m.counter("client_failed_logins_total", "Logins that failed.", float64(c.FailedLogins))
	m.counter("client_queries_total", "Statements of clients.", float64(c.Queries))
	m.counter("client_dumps_total", "Requests for the binlog, including refused ones.", float64(c.Dumps))

	stopped := 0.0
	for _, r := range m.TurnedAway {
		stopped += truth(r.Final)
	}
	m.gauge(
		"replicas_stopped",
		"Replicas that have stopped: this node refused them with error 1236 within the last day, "+
			"and they have not connected again.",
		stopped,
	)
	m.gauge("replicas_refused",
		"Replicas that this node told to connect again later, and has not served since.",
		float64(len(m.TurnedAway))-stopped)
}

// memory sends the metrics of the node's memory and its uses.
func (m *scrape) memory() {
	m.gauge("memory_limit_bytes", "Memory limit of the node (--memory-limit).", float64(m.Memory.Limit))
	m.gauge("memory_clients_limit_bytes", "Part of the memory limit that all clients share.",
		float64(m.Memory.Clients))
	each := func(value func(budget.Share) float64) func(giver) {
		return func(give giver) {
			for _, share := range m.Memory.Shares {
				if share.Size == 0 {
					give(value(share), share.Name)
				}
			}
		}
	}
	m.gauges("memory_clients_used_bytes", "Memory that clients occupy, by use.", []string{"use"},
		each(func(s budget.Share) float64 { return float64(s.Used) }))
	m.send(prometheus.CounterValue, "memory_refused_total", "How often a client was refused memory, by use.",
		[]string{"use"}, each(func(s budget.Share) float64 { return float64(s.Refused) }))
}

// semiSyncClients sends the metrics of semi-synchronous replicas of this node.
func (m *scrape) semiSyncClients() {
	const counted = " Commits wait for replicas only with --acknowledge=quorum+N."
	s := m.SemiSync
	m.gauge("semi_sync_clients", "Semi-synchronous replicas of this node (rpl_semi_sync_source_clients).",
		float64(s.Clients))
	m.gauge("semi_sync_on",
		"1 if the semi-synchronous replicas of this node acknowledge in time (rpl_semi_sync_source_status)."+counted,
		truth(s.On))
	m.gauge("semi_sync_waiting",
		"Transactions whose acknowledgement by replicas is outstanding (rpl_semi_sync_source_wait_sessions)."+counted,
		float64(s.Waiting))
	m.counter("semi_sync_acknowledged_transactions_total",
		"Transactions that semi-synchronous replicas have acknowledged in time (rpl_semi_sync_source_yes_tx).",
		float64(s.YesTx))
	m.counter("semi_sync_unacknowledged_transactions_total",
		"Transactions that semi-synchronous replicas have not acknowledged in time (rpl_semi_sync_source_no_tx).",
		float64(s.NoTx))
	m.counter("semi_sync_fallbacks_total",
		"How often the replicas of this node stopped acknowledging in time (rpl_semi_sync_source_no_times)."+counted,
		float64(s.NoTimes))
	m.counter("semi_sync_waits_total",
		"Transactions whose acknowledgement by replicas was outstanding (rpl_semi_sync_source_tx_waits)."+counted,
		float64(s.TxWaits))
	m.counter("semi_sync_wait_seconds_total",
		"Total time from commits to acknowledgements by replicas (rpl_semi_sync_source_tx_wait_time)."+counted,
		s.TxWaitTime.Seconds())
	m.counter("semi_sync_refused_acknowledgements_total",
		"Refused acknowledgements of replicas: malformed, or for events that were never sent.", float64(s.Refused))
}

// slots sends the metrics of the slots. All nodes report the same slots.
func (m *scrape) slots() {
	each := func(name, help string, value func(slot.Status) float64) {
		m.gauges(name, help, []string{"slot"}, func(give giver) {
			for _, slot := range m.Slots {
				give(value(slot), valid(slot.Name))
			}
		})
	}
	each("slot_connected", "1 if the consumer of the slot reads from any node.",
		func(s slot.Status) float64 { return truth(s.Connected) })
	each("slot_lost", "1 if the slot has exceeded its limits, and kingbus no longer keeps binlog for it.",
		func(s slot.Status) float64 { return truth(s.Lost != "") })
	each("slot_held_bytes", "Size of the binlog files that would have been removed without the slot.",
		func(s slot.Status) float64 { return float64(s.HeldBytes) })
	each("slot_held_limit_ratio", "Part of its limits that the slot uses: at 1, the slot is lost.",
		func(s slot.Status) float64 {
			return max(float64(s.HeldBytes)/float64(s.MaxBytes), float64(s.HeldSeconds)/float64(s.MaxSeconds))
		})
}

// archive sends the metrics of the archive. All nodes report what the leader knows.
func (m *scrape) archive() {
	each := func(name, help string, value func(upload.Status) float64) {
		m.gauges("archive_"+name, help, nil, func(give giver) {
			if m.Archive != nil {
				give(value(*m.Archive))
			}
		})
	}
	each("failing", "1 if something does not work with the archive, as `kingbus status` explains.",
		func(a upload.Status) float64 { return truth(a.Error != "" || len(a.Differs) > 0) })
	each("behind_seconds", "How long ago the archive last had everything; 0 if it has everything.",
		func(a upload.Status) float64 { return a.BehindSeconds })
	each("lag_limit_seconds", "How far the archive may be behind while this node leads (--archive-lag).",
		func(upload.Status) float64 { return m.s.cfg.ArchiveLag.Seconds() })
	each("behind_bytes", "Size of the binlog that the archive does not have yet.",
		func(a upload.Status) float64 { return float64(a.BehindBytes) })
	each("held_bytes", "Size of the expired binlog files that stay on the nodes because the archive lacks them.",
		func(a upload.Status) float64 { return float64(a.HeldBytes) })
	each("held_limit_bytes", "Size of these files at which the oldest of them are removed (--archive-hold).",
		func(a upload.Status) float64 { return float64(a.HeldLimit) })
	each("missing_files", "Binlog files that were removed from the nodes before the archive had them.",
		func(a upload.Status) float64 { return float64(a.MissingFiles) })
	each("missing_until_timestamp_seconds",
		"End of the newest gap in the archive: a backup from after that is needed; 0 if there is no gap.",
		func(a upload.Status) float64 {
			if len(a.Missing) == 0 {
				return 0
			}
			return unix(a.Missing[len(a.Missing)-1].To)
		})
	each("oldest_timestamp_seconds", "Oldest time that can be restored with the archive; 0 if there is none.",
		func(a upload.Status) float64 { return unix(a.Oldest) })
	each("newest_timestamp_seconds", "Newest time that can be restored with the archive; 0 if there is none.",
		func(a upload.Status) float64 { return unix(a.Newest) })
	each("files", "Whole binlog files in the archive.", func(a upload.Status) float64 { return float64(a.Files) })
	each("bytes", "Size of these files, as stored.", func(a upload.Status) float64 { return float64(a.Bytes) })
}

// findings sends the findings of the cluster, and those of the leader's last look at the managed servers.
func (m *scrape) findings() {
	const help = "Findings by their code, which docs/findings.md explains. `server` is a managed server, and `name` " +
		"a node or a slot. `unknown` is true if kingbus could not check it. Accepted findings are left out, " +
		"and so are those that a maintenance explains."
	m.gauges("findings", help, []string{"code", "server", "name", "unknown"}, func(give giver) {
		c, counts := m.s.clusterOf(m.Status), map[[4]string]float64{}
		for _, f := range append(check.List(c), c.Facts.Findings...) {
			if !c.Expects(f.ID, f.Server, f.Name) {
				counts[[4]string{valid(f.ID), valid(f.Server), valid(f.Name), strconv.FormatBool(f.Unknown)}]++
			}
		}
		for labels, n := range counts {
			give(n, labels[:]...)
		}
	})
	m.gauges("maintenance_seconds", "How long the absence of the machine in maintenance still raises no alert. `peer` "+
		"is its node. Missing if there is none.", []string{"peer"}, func(give giver) {
		if now := m.s.maintenanceOf(m.Status.Cluster); now.Node != "" {
			give(now.Quiet().Seconds(), valid(now.Node))
		}
	})
}

func truth(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func unix(t time.Time) float64 {
	if t.IsZero() {
		return 0
	}
	return float64(t.Unix())
}

// valid makes a label from a client's text. Prometheus accepts only UTF-8, and one invalid label
// would break the whole scrape. Control characters are replaced, because terminals execute them.
func valid(s string) string {
	const most = 128
	return strings.Map(func(r rune) rune {
		if unicode.IsGraphic(r) {
			return r
		}
		return unicode.ReplacementChar
	}, strings.ToValidUTF8(s[:min(len(s), most)], "\uFFFD"))
}
