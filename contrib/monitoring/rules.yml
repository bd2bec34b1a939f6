# Alert rules for Prometheus. The annotation action says what to do, as docs/monitoring.md does.
#
# The first group has the alerts that operators of etcd know, with the same names and conditions. The
# second group has further ones; most need metrics that only this program has.
# Members are found by the label job: its value must contain "etcd", and be another one for each cluster.
groups:
  - name: etcd
    rules:
      - alert: etcdMembersDown
        expr: |
          up{job=~".*etcd.*"} == 0
          or
          sum by (job, To) (rate(etcd_network_peer_sent_failures_total{job=~".*etcd.*"}[5m])) > 0.01
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: A member of an etcd cluster is down, or the others cannot reach it.
          description: 'Cluster {{ $labels.job }}: {{ if $labels.To }}messages to member {{ $labels.To }} are dropped{{ else }}{{ $labels.instance }} cannot be scraped{{ end }}.'
          action: 'Look at its process, its log and its network. If its data is lost, replace it (docs/recovery.md#a-member-has-lost-its-data).'

      - alert: etcdInsufficientMembers
        expr: sum by (job) (up{job=~".*etcd.*"}) < (count by (job) (up{job=~".*etcd.*"}) + 1) / 2
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: An etcd cluster has no majority of its members.
          description: 'Cluster {{ $labels.job }}: only {{ $value }} members are up. Writes and linearizable reads fail.'
          action: 'Nothing can be written. Start members again; if a majority is lost for good, go on with one (docs/recovery.md#a-majority-is-lost-for-good).'

      - alert: etcdNoLeader
        expr: etcd_server_has_leader{job=~".*etcd.*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A member of an etcd cluster knows no leader.
          description: 'Cluster {{ $labels.job }}: {{ $labels.instance }} has no leader.'
          action: 'If all members report it, there is no majority: start members again. If one does, look at its network.'

      - alert: etcdHighNumberOfLeaderChanges
        expr: max by (job) (increase(etcd_server_leader_changes_seen_total{job=~".*etcd.*"}[15m])) >= 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The leader of an etcd cluster changes often.
          description: 'Cluster {{ $labels.job }}: the leader has changed {{ $value | printf "%.0f" }} times in 15 minutes.'
          action: 'Look for a slow disk, a slow network or too little processor time. Between distant sites, raise --heartbeat-interval and --election-timeout.'

      - alert: etcdHighNumberOfFailedGRPCRequests
        expr: |
          100 * sum by (job, instance, grpc_service, grpc_method) (rate(grpc_server_handled_total{job=~".*etcd.*", grpc_code=~"Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m]))
          / sum by (job, instance, grpc_service, grpc_method) (rate(grpc_server_handled_total{job=~".*etcd.*"}[5m]))
          > 1
        for: 10m
        labels: {severity: warning}
        annotations: &failed-requests-text
          summary: Many requests to a member of an etcd cluster fail.
          description: 'Cluster {{ $labels.job }}: {{ $value | printf "%.1f" }}% of the calls of {{ $labels.grpc_method }} fail at {{ $labels.instance }}.'
          action: 'Look at the code in the dashboard: ResourceExhausted is a quota or a full disk, Unavailable a missing leader.'

      - alert: etcdHighNumberOfFailedGRPCRequests
        expr: |
          100 * sum by (job, instance, grpc_service, grpc_method) (rate(grpc_server_handled_total{job=~".*etcd.*", grpc_code=~"Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m]))
          / sum by (job, instance, grpc_service, grpc_method) (rate(grpc_server_handled_total{job=~".*etcd.*"}[5m]))
          > 5
        for: 5m
        labels: {severity: critical}
        annotations: *failed-requests-text

      # It needs members with --metrics=extensive. Lock and Campaign wait for other clients.
      - alert: etcdGRPCRequestsSlow
        expr: histogram_quantile(0.99, sum by (job, instance, grpc_service, grpc_method, le) (rate(grpc_server_handling_seconds_bucket{job=~".*etcd.*", grpc_type="unary", grpc_method!~"Defragment|Lock|Campaign"}[5m]))) > 0.15
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: Requests to a member of an etcd cluster are slow.
          description: 'Cluster {{ $labels.job }}: 1% of the calls of {{ $labels.grpc_method }} take at least {{ $value | humanizeDuration }} at {{ $labels.instance }}.'
          action: 'Compare with the syncs of the log. Look for slow requests (docs/metrics.md#slow-requests-and-profiles) in the log, such as very large ranges.'

      - alert: etcdMemberCommunicationSlow
        expr: histogram_quantile(0.99, sum by (job, instance, To, le) (rate(etcd_network_peer_round_trip_time_seconds_bucket{job=~".*etcd.*"}[5m]))) > 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The network between members of an etcd cluster is slow.
          description: 'Cluster {{ $labels.job }}: the round trip from {{ $labels.instance }} to member {{ $labels.To }} takes {{ $value | humanizeDuration }}.'
          action: 'Look at the network, and at the load of that machine.'

      - alert: etcdHighNumberOfFailedProposals
        expr: rate(etcd_server_proposals_failed_total{job=~".*etcd.*"}[15m]) > 5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Many proposals of a member of an etcd cluster fail.
          description: 'Cluster {{ $labels.job }}: {{ $value | printf "%.0f" }} proposals a second fail at {{ $labels.instance }}.'
          action: 'Look for changes of the leader, and at the load of the member.'

      - alert: etcdHighFsyncDurations
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*etcd.*"}[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations: &fsync-text
          summary: The disk of a member of an etcd cluster is slow.
          description: 'Cluster {{ $labels.job }}: 1% of the syncs of the log take at least {{ $value | humanizeDuration }} at {{ $labels.instance }}.'
          action: 'The disk is too slow, or other programs use it. Move them, or give the log a disk of its own with --wal-dir.'

      - alert: etcdHighFsyncDurations
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*etcd.*"}[5m]))) > 1
        for: 10m
        labels: {severity: critical}
        annotations: *fsync-text

      - alert: etcdHighCommitDurations
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(etcd_disk_backend_commit_duration_seconds_bucket{job=~".*etcd.*"}[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The disk of a member of an etcd cluster cannot follow the writes.
          description: 'Cluster {{ $labels.job }}: 1% of the commits of the store take at least {{ $value | humanizeDuration }} at {{ $labels.instance }}.'
          action: 'The disk cannot follow the writes. Move other programs that use it.'

      - alert: etcdDatabaseQuotaLowSpace
        expr: 100 * etcd_mvcc_db_total_size_in_use_in_bytes{job=~".*etcd.*"} / etcd_server_quota_backend_bytes{job=~".*etcd.*"} > 95
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: The database of an etcd cluster has almost reached its quota.
          description: 'Cluster {{ $labels.job }}: {{ $labels.instance }} uses {{ $value | printf "%.0f" }}% of its quota. At 100% writes are refused.'
          action: 'Compact the history (docs/monitoring.md#a-full-quota), delete keys, or raise --quota-backend-bytes.'

      - alert: etcdExcessiveDatabaseGrowth
        expr: predict_linear(etcd_mvcc_db_total_size_in_use_in_bytes{job=~".*etcd.*"}[4h], 4 * 3600) > etcd_server_quota_backend_bytes{job=~".*etcd.*"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The database of an etcd cluster grows quickly.
          description: 'Cluster {{ $labels.job }}: {{ $labels.instance }} reaches its quota within four hours if it grows on like this.'
          action: 'Find the client that writes so much, and see that the history is compacted: --auto-compaction-retention.'

      - alert: etcdDatabaseHighFragmentationRatio
        expr: |
          etcd_mvcc_db_total_size_in_use_in_bytes{job=~".*etcd.*"} / etcd_mvcc_db_total_size_in_bytes{job=~".*etcd.*"} < 0.5
          and
          etcd_mvcc_db_total_size_in_use_in_bytes{job=~".*etcd.*"} > 100 * 1024 * 1024
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Most of the disk space of an etcd member is garbage.
          description: 'Cluster {{ $labels.job }}: {{ $labels.instance }} uses only {{ $value | humanizePercentage }} of its files. etcdctl defrag frees the rest.'
          action: 'Wait, because the member frees the space by itself, or run etcdctl defrag.'

  - name: etcd-alt
    rules:
      # A pod without an address leaves the service discovery, so no series has up == 0.
      - alert: etcdNoTargets
        expr: count by (job) (last_over_time(up{job=~".*etcd.*"}[1h])) unless count by (job) (up{job=~".*etcd.*"})
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: Prometheus no longer finds any member of an etcd cluster.
          description: 'Cluster {{ $labels.job }}: all targets have left the service discovery.'
          action: 'If the cluster was not deleted on purpose, look at its pods and their volumes. The alert ends after an hour.'

      - alert: etcdNoSpaceAlarm
        expr: max by (job, server_id) (etcd_debugging_server_alarms{job=~".*etcd.*", alarm_type="NOSPACE"}) > 0
        labels: {severity: critical}
        annotations:
          summary: An etcd cluster refuses writes, because a member has reached its quota.
          description: 'Cluster {{ $labels.job }}: member {{ $labels.server_id }} has raised the alarm NOSPACE.'
          action: 'The cluster refuses writes. Free space (docs/monitoring.md#a-full-quota), then disarm the alarm.'

      - alert: etcdCorruptAlarm
        expr: max by (job, server_id) (etcd_debugging_server_alarms{job=~".*etcd.*", alarm_type="CORRUPT"}) > 0
        labels: {severity: critical}
        annotations:
          summary: The data of an etcd member differs from that of the others.
          description: 'Cluster {{ $labels.job }}: the alarm CORRUPT is raised for member {{ $labels.server_id }}.'
          action: 'The cluster refuses writes. Repair the member (docs/recovery.md#a-member-differs-from-the-others).'

      - alert: etcdDiskSpaceLow
        expr: etcd_server_disk_space_low{job=~".*etcd.*"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: An etcd member refuses writes, because its disk is nearly full.
          description: 'Cluster {{ $labels.job }}: {{ $labels.instance }} accepts writes again when there is free space.'
          action: 'Free space on the disk, or enlarge it. The member accepts writes again by itself.'

      - alert: etcdMemoryLow
        expr: etcd_server_memory_low{job=~".*etcd.*"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: An etcd member refuses writes, because its memory is nearly full.
          description: 'Cluster {{ $labels.job }}: {{ $labels.instance }} accepts writes again when there is free memory.'
          action: 'Raise the memory limit, or free memory (docs/memory.md#when-the-memory-is-used-up).'

      - alert: etcdArchiveWithoutBase
        expr: etcd_archive_failed_bases{job=~".*etcd.*"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: An etcd member cannot add a snapshot to its archive.
          description: 'Cluster {{ $labels.job }}: recent states of {{ $labels.instance }} may not be restorable.'
          action: 'Look at the free space of --archive-dir. The log has the reason (no base was added to the archive).'

      - alert: etcdArchiveBehind
        expr: |
          (etcd_archive_pending_entries{job=~".*etcd.*"} > 0 unless changes(etcd_archive_last_index{job=~".*etcd.*"}[10m]) > 0)
          or
          etcd_archive_pending_entries{job=~".*etcd.*"} > 100000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The archive of an etcd member is not written, or lags.
          description: 'Cluster {{ $labels.job }}: {{ $value }} entries of {{ $labels.instance }} are not in its archive.'
          action: 'Look at the disk of --archive-dir. The log has the reason (the archive cannot be written).'

      - alert: etcdAuditRecordsDropped
        expr: increase(etcd_server_audit_dropped_total{job=~".*etcd.*"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The audit log of an etcd member has gaps.
          description: 'Cluster {{ $labels.job }}: {{ $labels.instance }} has dropped {{ $value | printf "%.0f" }} records in 15 minutes.'
          action: 'Look at the disk of the audit log. It is full or too slow.'
