# Alert rules for Prometheus. A scrape of a node needs its read-only token:
#
#	scrape_configs:
#	  - job_name: kingbus
#	    scrape_interval: 10s
#	    authorization: {credentials_file: /etc/prometheus/kingbus-token}
#	    static_configs: [{targets: ['127.0.0.1:8307']}]
#
# All nodes of a cluster are in one job. A test compares the names with those of the program.
# runbook_url names the installed page. Replace its beginning if you serve the docs elsewhere.
# alertmanager.yml makes one page of the alerts of one outage.
groups:
  - name: kingbus
    interval: 10s
    rules:
      - alert: KingbusWritesBlocked
        # One node's view can be stale, so the leader or a majority must say so.
        expr: >-
          count by (job) (kingbus_verdict_info{writes="blocked"} and on (job, instance) kingbus_raft_leader == 1)
          or count by (job) (kingbus_verdict_info{writes="blocked"}) > max by (job) (kingbus_cluster_voters) / 2
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "applications cannot write"
          runbook_url: "file:///usr/share/doc/kingbus/docs/outage.md"
          next_step: "kingbus status says why, and what to do"
      - alert: KingbusWritesUnsteady
        # While the source loses packets, the verdict keeps changing, and the ports delay responses.
        # So the rule counts 40 bad seconds of 75.
        # An unknown verdict is normal for a cluster that is stopped, or that never could tell.
        expr: >-
          count_over_time((
            count by (job) (kingbus_verdict_info{writes="blocked"} or kingbus_verdict_info{writes="unknown", loss!="possible"})
            > max by (job) (kingbus_cluster_voters) / 2
            or sum by (job) (irate(kingbus_primary_responses_held_seconds_total[1m]))
            > 0.5 * sum by (job) (irate(kingbus_primary_responses_held_total[1m]))
            or max by (job) (kingbus_primary_responses_holding_seconds) > 1
          )[75s:5s]) >= 8
          and on (job) max_over_time(kingbus_verdict_info{writes="free"}[1d])
          unless on (job) kingbus_source_info{state=~"stopped.*"}
        labels: {severity: critical}
        annotations:
          summary: "most of the time, writes crawl or fail, or kingbus cannot tell"
          runbook_url: "file:///usr/share/doc/kingbus/docs/outage.md#other-symptoms"
          next_step: "check the network and the load of the source; kingbus events shows the interruptions"
      - alert: KingbusCommitsUnprotected
        # A cluster that has had no protection for a day is taken to run so on purpose.
        expr: >-
          (count by (job) (kingbus_verdict_info{loss="possible"} and on (job, instance) kingbus_raft_leader == 1)
          or count by (job) (kingbus_verdict_info{loss="possible"}) > max by (job) (kingbus_cluster_voters) / 2)
          and on (job) max_over_time(kingbus_verdict_info{loss="nothing"}[1d])
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "confirmed commits can now be lost with the source"
          runbook_url: "file:///usr/share/doc/kingbus/docs/guarantees.md#strict-semi-sync"
          next_step: "kingbus status says why; kingbus check has the fix"
      - alert: KingbusFailoverHappened
        expr: abs(time() - max by (job) (kingbus_failover_last_timestamp_seconds > 0)) < 3600
        labels: {severity: warning}
        annotations:
          summary: "a failover has replaced the source within the last hour"
          runbook_url: "file:///usr/share/doc/kingbus/docs/failover.md#rejoin-the-old-source"
          next_step: "kingbus events shows the cause, and kingbus server list whether the old source is a replica again"
      - alert: KingbusNodeDown
        # During a maintenance, one node may be down. If it is another one, KingbusPeerDown fires.
        expr: >-
          up{job="kingbus"} == 0 unless on (job)
          (count by (job) (up{job="kingbus"} == 0) == 1 and on (job) kingbus_maintenance_seconds > 0)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "kingbus on {{ $labels.instance }} does not answer"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#node_down"
          next_step: "check its log (journalctl -u kingbus); the other nodes continue while a majority is up"
      - alert: KingbusNoLeader
        # The leader itself may be out of Prometheus's reach, so the rule asks what the other nodes see.
        expr: max by (job) (kingbus_cluster_has_leader) == 0 or max by (job) (up{job="kingbus"}) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "kingbus has no leader: nothing is stored, and semi-sync commits at the source wait"
          runbook_url: "file:///usr/share/doc/kingbus/docs/outage/majority-lost.md"
          next_step: "kingbus status on any node; a majority of the voters must be up and connected"
      - alert: KingbusNotReady
        expr: kingbus_ready == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "kingbus on {{ $labels.instance }} is not ready for replicas or applications"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#not_ready"
          next_step: "kingbus status shows the reasons"
      - alert: KingbusSourceLost
        # Only the leader follows the source, so its metrics are needed.
        expr: sum by (job) (kingbus_source_connected) == 0 and on (job) count by (job) (kingbus_source_info{address!="",state!~"stopped.*"}) > 0 and on (job) sum by (job) (max_over_time(kingbus_raft_leader[1m])) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "no node of kingbus follows the source"
          runbook_url: "file:///usr/share/doc/kingbus/docs/outage/source-lost.md"
          next_step: "kingbus status on the leader shows the error and the next step"
      - alert: KingbusSourceNeedsFailover
        # After a failed attempt, the next one may succeed.
        expr: max by (job) (kingbus_source_needs_failover) == 1
        for: 20s
        labels: {severity: critical}
        annotations:
          summary: "the source is lost, and kingbus does not replace it by itself"
          runbook_url: "file:///usr/share/doc/kingbus/docs/outage/source-lost.md"
          next_step: "kingbus source show says why, and has the next step"
      - alert: KingbusSourceCommitsStalled
        expr: max by (job) (kingbus_source_commits_stalled) == 1
        labels: {severity: critical}
        annotations:
          summary: "commits at the source make no progress, and do not wait for kingbus"
          runbook_url: "file:///usr/share/doc/kingbus/docs/outage/commits-hang.md"
          next_step: "free space on the disk of the source, or run the failover command that kingbus status prints"
      - alert: KingbusFailoverNotReady
        expr: >-
          count by (job) (kingbus_verdict_info{writes="free", failover=~"blocked|after_crash"}) > 0
          unless on (job) kingbus_failover_pause_seconds > 0
          unless on (job) kingbus_maintenance_seconds > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "kingbus_failover is auto, but a failover would wait for the source or for an operator"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#verdict_failover"
          next_step: "kingbus check --goal failover says why, such as a replica that differs from the source, and has the fix"
      - alert: KingbusFailoverSlow
        # The metric has gaps while a large transaction is applied.
        expr: max by (job) (last_over_time(kingbus_failover_backlog_seconds[2m])) > 30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "a failover would wait more than 30 s for the backlog"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#applier_lag"
          next_step: "kingbus check shows the backlog, in the line failover time"
      - alert: KingbusNodeBlocked
        expr: max by (job, server, name) (kingbus_findings{code="voter_blocked"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "a MySQL server blocks node {{ $labels.name }} (error 1129), and so the applications that connect through it"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#voter_blocked"
          next_step: "kingbus status shows the server and its statement: SET sql_log_bin = 0; then TRUNCATE TABLE performance_schema.host_cache, or FLUSH HOSTS on MariaDB"
      - alert: KingbusVoterUnfit
        # The link still works. The fault shows after the next election or failover.
        expr: max by (job, code, server, name) (kingbus_findings{code=~"voter_.+", code!="voter_blocked", unknown="false"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "node {{ $labels.name }} could not do the work of the leader: {{ $labels.code }}"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#{{ $labels.code }}"
          next_step: "kingbus check shows the finding and its fix"
      - alert: KingbusPortRefuses
        expr: sum by (job, instance, reason) (increase(kingbus_primary_connections_refused_total[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "primary-listen on {{ $labels.instance }} refuses connections: {{ $labels.reason }}"
          runbook_url: "file:///usr/share/doc/kingbus/docs/primary-listen.md#who-is-connected"
          next_step: "kingbus status on that node counts the refusals, and says whether applications can write"
      - alert: KingbusPortHolds
        expr: >-
          rate(kingbus_primary_responses_held_seconds_total[2m]) > 0.5 * rate(kingbus_primary_responses_held_total[2m])
          or rate(kingbus_primary_responses_dropped_total[2m]) > 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "primary-listen on {{ $labels.instance }} delays responses for long, or drops them"
          runbook_url: "file:///usr/share/doc/kingbus/docs/primary-listen.md#held-responses"
          next_step: "kingbus status says why kingbus lacks commits of the source"
      - alert: KingbusPortNearlyFull
        expr: kingbus_primary_connections > 0.8 * kingbus_primary_connections_limit
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "primary-listen on {{ $labels.instance }} uses more than 80 % of its connections"
          runbook_url: "file:///usr/share/doc/kingbus/docs/primary-listen.md#many-connections"
          next_step: "kingbus source connections shows the clients; spread them over the nodes"
      - alert: KingbusPortUnchecked
        expr: max by (job, name) (kingbus_findings{code="port_unchecked"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "primary-listen of {{ $labels.name }} may pass confirmations that kingbus lacks"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#port_unchecked"
          next_step: "kingbus check shows the finding and its fix"
      - alert: KingbusDataAtRisk
        # This includes a server that kingbus could not check.
        expr: max by (job, code, server) (kingbus_findings{code=~"binlog_filter|unverified_copy|crashed_unsynced|crashed_relaxed|missing_tables"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "a failover could lose rows because of {{ $labels.server }}: {{ $labels.code }}"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#{{ $labels.code }}"
          next_step: "kingbus check shows the finding and its fix"
      - alert: KingbusRowsDiffer
        # The finding does not pass by itself, and ends the automatic failover to this server.
        expr: max by (job, server) (kingbus_findings{code="rows_differ"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "a comparison has found different rows at {{ $labels.server }}"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#rows_differ"
          next_step: "kingbus check names the tables, and says how to repair them"
      - alert: KingbusCandidateBehind
        expr: max by (job, code, server) (kingbus_findings{code=~"applier_blocked|applier_lag", unknown="false"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "a failover to {{ $labels.server }} would wait for its applier: {{ $labels.code }}"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#{{ $labels.code }}"
          next_step: "kingbus check shows the finding and its fix"
      - alert: KingbusDataKeyFails
        expr: max by (job, name) (kingbus_findings{code="data_key_fails"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.name }} cannot use its data key, and may not start again"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#data_key_fails"
          next_step: "kingbus check shows the finding and its fix"
      - alert: KingbusPasswordExpires
        expr: max by (job, code, server) (kingbus_findings{code="password_expires", unknown="false"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the password of kingbus at {{ $labels.server }} will expire"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#{{ $labels.code }}"
          next_step: "kingbus check shows the finding and its fix"
      - alert: KingbusServerCertificateExpires
        expr: max by (job, code, server) (kingbus_findings{code="certificate_expires"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the TLS certificate of {{ $labels.server }} expires within 14 days"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#{{ $labels.code }}"
          next_step: "kingbus check shows the finding and its fix"
      - alert: KingbusNoRestore
        expr: max by (job, code, server) (kingbus_findings{code="no_restore"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "kingbus restore does not support the version of {{ $labels.server }}"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#{{ $labels.code }}"
          next_step: "kingbus check shows the finding and its fix"
      - alert: KingbusSourceSilent
        expr: kingbus_source_connected == 1 and time() - kingbus_source_last_heard_timestamp_seconds > 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the source has sent nothing, not even heartbeats, for {{ $value | humanizeDuration }}"
      - alert: KingbusSourceBehind
        expr: kingbus_source_behind_seconds > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "kingbus is {{ $value | humanizeDuration }} behind the source"
          next_step: "it may be catching up; otherwise check the network to the source, and the disks of the nodes"
      - alert: KingbusSourceStale
        expr: max by (job) (kingbus_source_stale) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the source is a replica that has stopped or lags, or it has left its group"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#stale_source"
          next_step: "kingbus status says since when, and how to repair it"
      - alert: KingbusSourceBinlogShort
        expr: min by (job) (kingbus_source_binlog_kept_seconds) < 24 * 3600 - 60
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "the source keeps its binlog for only {{ $value | humanizeDuration }}: kingbus must not be down for longer"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#source_binlog_short"
          next_step: "kingbus status says how to keep it for a day"
      - alert: KingbusPeerDown
        expr: kingbus_cluster_peer_up == 0 unless on (job, peer) kingbus_maintenance_seconds > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach the node {{ $labels.peer }}"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#node_down"
      - alert: KingbusDamage
        expr: kingbus_cluster_damaged_entries > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} log entries are corrupted on the disk of {{ $labels.instance }}; it fetches them from other nodes"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#log_corrupt"
          next_step: "check that disk, then run kingbus verify"
      - alert: KingbusDiskFull
        expr: kingbus_disk_free_bytes < 4 * kingbus_disk_reserve_bytes
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B left, and pauses the source at its reserve"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#disk_full"
          next_step: "free space, or reduce --retain-size or --retain-age"
      - alert: KingbusDiskFilling
        expr: predict_linear(kingbus_disk_free_bytes[6h], 24 * 3600) < kingbus_disk_reserve_bytes
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "at this rate, the disk of {{ $labels.instance }} is full within a day"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#disk_full"
      - alert: KingbusCommitsSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(kingbus_commit_seconds_bucket[5m]))) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "1% of the transactions take over {{ $value | humanizeDuration }} to be committed"
      - alert: KingbusAcknowledgementsSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(kingbus_acknowledge_seconds_bucket[5m]))) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "1% of the commits at the source wait over {{ $value | humanizeDuration }} for kingbus"
          next_step: "the log of the leader lists slow transactions, and the step that took the time (--slow-commit)"
      - alert: KingbusSyncSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(kingbus_log_sync_seconds_bucket[5m]))) > 0.25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "1% of the syncs on the disk of {{ $labels.instance }} take over {{ $value | humanizeDuration }}"
          next_step: "check what else writes to that disk; a commit waits for the fastest majority"
      - alert: KingbusQueueFull
        expr: kingbus_queue_bytes{queue="proposals"} > 15 * 1024 * 1024
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} slows the source down to the speed at which the cluster commits"
          next_step: "check the syncs of the nodes, and the network between them"
      - alert: KingbusElections
        expr: sum by (job) (increase(kingbus_raft_unplanned_leaderships_total[10m])) > 3
        labels: {severity: warning}
        annotations:
          summary: "the leader of kingbus keeps changing"
          next_step: "check the network between the nodes, and their load; in a slow network, increase --election-timeout"
      - alert: KingbusReplicasHoldCommits
        # Under load, some transactions always wait. So the rule checks the age of the oldest one.
        # If all commits hang after a reconnect to the source, no new transaction arrives. So the
        # rule also checks whether acknowledgements have stopped.
        expr: kingbus_source_semi_sync_replicas_waiting > 0 and (kingbus_source_unacknowledged_seconds > 10 or changes(kingbus_source_semi_sync_acknowledged_total[2m]) == 0)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} acknowledgements to the source wait for replicas (--acknowledge), and none is sent"
          runbook_url: "file:///usr/share/doc/kingbus/docs/outage/commits-hang.md"
          next_step: "kingbus status on the leader shows the position of each replica"
      - alert: KingbusReplicasLate
        expr: kingbus_source_semi_sync_replicas_degraded == 1
        labels: {severity: warning}
        annotations:
          summary: "replicas were too slow: commits at the source wait only for a majority of the nodes"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#replicas_late"
      - alert: KingbusReplicaLags
        expr: kingbus_replica_lag_seconds > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "a replica of {{ $labels.instance }} ({{ $labels.replica }}) is {{ $value | humanizeDuration }} behind"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#replica_lags"
      - alert: KingbusReplicaStopped
        expr: kingbus_replicas_stopped > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} replicas of {{ $labels.instance }} stopped with error 1236, and do not reconnect"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#replica_stopped"
          next_step: "kingbus status on that node shows them with the reason"
      - alert: KingbusReplicaRefused
        expr: kingbus_replicas_refused > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} replicas of {{ $labels.instance }} are refused whenever they connect"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#replica_refused"
          next_step: "kingbus status on that node shows them with the reason"
      - alert: KingbusFailedLogins
        expr: rate(kingbus_client_failed_logins_total[5m]) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "many logins at {{ $labels.instance }} fail: a client has a wrong password, or an attacker guesses"
      - alert: KingbusTokensRefused
        expr: rate(kingbus_api_refused_total{reason=~"token|certificate"}[5m]) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the HTTP API of {{ $labels.instance }} refuses many requests ({{ $labels.reason }}): a client has an old token or certificate, or an attacker guesses"
          next_step: "its log has the addresses"
      - alert: KingbusAuditLinesLost
        expr: increase(kingbus_audit_lines_lost_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has lost lines of its audit log"
          next_step: "check the disk of audit-log, or the reader of the node's log"
      - alert: KingbusCertificateEnds
        expr: kingbus_certificate_end_timestamp_seconds - time() < 21 * 24 * 3600
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "the certificate that {{ $labels.instance }} shows to {{ $labels.to }} expires in {{ $value | humanizeDuration }}"
          next_step: "replace the file; no restart is needed. Nodes with expired certificates refuse each other"
      - alert: KingbusAPIFull
        expr: rate(kingbus_api_refused_total{reason="connections"}[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the HTTP API of {{ $labels.instance }} closes connections, because there are too many"
          next_step: "its log has the addresses"
      - alert: KingbusConnectionsRefused
        expr: rate(kingbus_client_connections_refused_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses connections, because there are too many"
          next_step: "its log shows whether one address has many connections without a login; otherwise increase --max-connections"
      - alert: KingbusSlotFull
        expr: max by (job, slot) (kingbus_slot_held_limit_ratio) > 0.8 and max by (job, slot) (kingbus_slot_connected) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the consumer of slot {{ $labels.slot }} is down, and the slot will soon be lost"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#slot_filling"
          next_step: "start the consumer, or drop the slot: kingbus slot drop"
      - alert: KingbusSlotLost
        expr: max by (job, slot) (kingbus_slot_lost) == 1
        labels: {severity: critical}
        annotations:
          summary: "slot {{ $labels.slot }} has exceeded its limits, and its consumer may miss binlog"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#slot_lost"
          next_step: "kingbus slot list shows the reason. Start the consumer; if its position was purged, set it up again"
      - alert: KingbusBackupUnusable
        expr: max by (job, code) (kingbus_findings{code=~"backup_unusable|backup_test_failed"}) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "a restore from the backups of kingbus may fail: {{ $labels.code }}"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#{{ $labels.code }}"
          next_step: "kingbus check shows the finding and its fix"
      - alert: KingbusBackupOverdue
        expr: max by (job, code) (kingbus_findings{code=~"backup_old|backup_untested"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "no backup was made, or none was tested, within backup-overdue: {{ $labels.code }}"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#{{ $labels.code }}"
          next_step: "kingbus check shows the finding and its fix"
      - alert: KingbusBackupFailed
        expr: max by (job, code) (kingbus_findings{code=~"backup_failed|suspected_corruption"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "a backup has failed, or has found corrupt data: {{ $labels.code }}"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#{{ $labels.code }}"
          next_step: "kingbus check shows the finding and its fix"
      - alert: KingbusComparisonFails
        expr: max by (job, code) (kingbus_findings{code=~"compare_failed|compare_overdue"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the regular comparison of the replicas has failed, or is overdue: {{ $labels.code }}"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#{{ $labels.code }}"
          next_step: "kingbus check shows the finding and its fix"
      - alert: KingbusBackupDamaged
        expr: max by (job, code) (kingbus_findings{code=~"backup_damaged|backup_locked"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "one of the backups of kingbus cannot be read: {{ $labels.code }}"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#{{ $labels.code }}"
          next_step: "kingbus check shows the finding and its fix"
      - alert: KingbusBackupsGone
        # Retention never removes the last backup.
        expr: max by (job) (kingbus_backups) == 0 and max by (job) (max_over_time(kingbus_backups[2d])) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "the archive had backups, and has none now"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#backups_gone"
          next_step: "check the lifecycle rules of the store, and run kingbus backup create"
      - alert: KingbusArchiveFailing
        expr: max by (job) (kingbus_archive_failing) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "something does not work with the archive of kingbus"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#archive_fails"
          next_step: "kingbus status shows the error, and what to do"
      - alert: KingbusArchiveStalled
        # A store that hangs returns no error. An archive that catches up lacks less from time to time.
        expr: >-
          max by (job) (kingbus_archive_behind_seconds > kingbus_archive_lag_limit_seconds + 60
          and resets(kingbus_archive_behind_bytes[1m]) == 0 and kingbus_raft_leader == 1)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the archive makes no progress"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#archive_fails"
          next_step: "check the store, or its mount on the leader; an automatic rewind may wait for it"
      - alert: KingbusArchiveBehind
        expr: max by (job) (kingbus_archive_behind_seconds) > 300
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the archive is {{ $value | humanizeDuration }} behind: nothing newer could be restored if all nodes were lost"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#archive_fails"
          next_step: "kingbus status shows the error, if there is one; otherwise the store or the network to it is too slow"
      - alert: KingbusArchiveGapSoon
        # The nodes keep what the archive lacks, up to --archive-hold, and until a disk is nearly full.
        expr: max by (job) (kingbus_archive_behind_seconds) > 300 and on (job) (max by (job) (kingbus_archive_held_bytes / kingbus_archive_held_limit_bytes) > 0.5 or min by (job) (predict_linear(kingbus_disk_free_bytes[1h], 12 * 3600) - kingbus_disk_reserve_bytes) < 0)
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "the nodes will soon remove binlog that the archive does not have"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#archive_gaps"
          next_step: "repair the archive (kingbus status), free disk space, or increase kingbus_archive_hold"
      - alert: KingbusArchiveGap
        expr: time() - max by (job) (kingbus_archive_missing_until_timestamp_seconds > 0) < 7 * 24 * 3600
        labels: {severity: critical}
        annotations:
          summary: "the archive lacks binlog of the last week: its time cannot be restored"
          runbook_url: "file:///usr/share/doc/kingbus/docs/findings.md#archive_gaps"
          next_step: "make a backup now; kingbus status shows the missing files"
