# Unit tests of rules.yml: promtool test rules rules_test.yml
#
# In each test the member "a" is healthy at first, and then is not. The member "b" is healthy all the time. The
# alert must be silent before the end of its "for", and then fire for "a" alone.
rule_files: [rules.yml]
evaluation_interval: 1m

tests:
  - name: a member is down
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: '1x9 0x50'}
      - {series: 'up{job="etcd", instance="b"}', values: '1x60'}
      - {series: 'up{job="etcd", instance="c"}', values: '1x60'}
      - {series: 'up{job="other", instance="d"}', values: '0x60'}
    alert_rule_test:
      - {eval_time: 29m, alertname: etcdMembersDown, exp_alerts: []}
      - eval_time: 30m
        alertname: etcdMembersDown
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations:
              summary: A member of an etcd cluster is down, or the others cannot reach it.
              description: 'Cluster etcd: a cannot be scraped.'
              action: 'Look at its process, its log and its network. If its data is lost, replace it (docs/recovery.md#a-member-has-lost-its-data).'
      - {eval_time: 60m, alertname: etcdInsufficientMembers, exp_alerts: []}

  - name: a member is not reached by the others
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: '1x60'}
      - {series: 'etcd_network_peer_sent_failures_total{job="etcd", instance="a", To="cafe"}', values: '5x9 5+1x50'}
      - {series: 'etcd_network_peer_sent_failures_total{job="etcd", instance="a", To="beef"}', values: '5x60'}
    alert_rule_test:
      - {eval_time: 29m, alertname: etcdMembersDown, exp_alerts: []}
      - eval_time: 35m
        alertname: etcdMembersDown
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, To: cafe}
            exp_annotations:
              summary: A member of an etcd cluster is down, or the others cannot reach it.
              description: 'Cluster etcd: messages to member cafe are dropped.'
              action: 'Look at its process, its log and its network. If its data is lost, replace it (docs/recovery.md#a-member-has-lost-its-data).'

  - name: a cluster of three loses its majority, one of four members does not
    interval: 1m
    input_series:
      - {series: 'up{job="etcd-x", instance="a"}', values: '1x9 0x50'}
      - {series: 'up{job="etcd-x", instance="b"}', values: '0x60'}
      - {series: 'up{job="etcd-x", instance="c"}', values: '1x60'}
      - {series: 'up{job="etcd-y", instance="d"}', values: '0x60'}
      - {series: 'up{job="etcd-y", instance="e"}', values: '1x60'}
      - {series: 'up{job="etcd-y", instance="f"}', values: '1x60'}
      - {series: 'up{job="etcd-y", instance="g"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 12m, alertname: etcdInsufficientMembers, exp_alerts: []}
      - eval_time: 13m
        alertname: etcdInsufficientMembers
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd-x}
            exp_annotations:
              summary: An etcd cluster has no majority of its members.
              description: 'Cluster etcd-x: only 1 members are up. Writes and linearizable reads fail.'
              action: 'Nothing can be written. Start members again; if a majority is lost for good, go on with one (docs/recovery.md#a-majority-is-lost-for-good).'

  - name: all pods of one cluster leave the service discovery, and one pod of another
    interval: 1m
    input_series:
      - {series: 'up{job="etcd-x", instance="a"}', values: '1x9 stale'}
      - {series: 'up{job="etcd-x", instance="b"}', values: '1x9 stale'}
      - {series: 'up{job="etcd-y", instance="c"}', values: '1x9 stale'}
      - {series: 'up{job="etcd-y", instance="d"}', values: '1x80'}
    alert_rule_test:
      - {eval_time: 12m, alertname: etcdNoTargets, exp_alerts: []}
      - eval_time: 13m
        alertname: etcdNoTargets
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd-x}
            exp_annotations:
              summary: Prometheus no longer finds any member of an etcd cluster.
              description: 'Cluster etcd-x: all targets have left the service discovery.'
              action: 'If the cluster was not deleted on purpose, look at its pods and their volumes. The alert ends after an hour.'
      - {eval_time: 71m, alertname: etcdNoTargets, exp_alerts: []}

  - name: two of four members are no majority
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: '0x9'}
      - {series: 'up{job="etcd", instance="b"}', values: '0x9'}
      - {series: 'up{job="etcd", instance="c"}', values: '1x9'}
      - {series: 'up{job="etcd", instance="d"}', values: '1x9'}
    alert_rule_test:
      - eval_time: 4m
        alertname: etcdInsufficientMembers
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd}
            exp_annotations:
              summary: An etcd cluster has no majority of its members.
              description: 'Cluster etcd: only 2 members are up. Writes and linearizable reads fail.'
              action: 'Nothing can be written. Start members again; if a majority is lost for good, go on with one (docs/recovery.md#a-majority-is-lost-for-good).'

  - name: a member has no leader
    interval: 1m
    input_series:
      - {series: 'etcd_server_has_leader{job="etcd", instance="a"}', values: '1x9 0x50'}
      - {series: 'etcd_server_has_leader{job="etcd", instance="b"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 10m, alertname: etcdNoLeader, exp_alerts: []}
      - eval_time: 11m
        alertname: etcdNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a}
            exp_annotations:
              summary: A member of an etcd cluster knows no leader.
              description: 'Cluster etcd: a has no leader.'
              action: 'If all members report it, there is no majority: start members again. If one does, look at its network.'

  - name: the leader changes often; a cluster with two changes is silent
    interval: 1m
    input_series:
      - {series: 'etcd_server_leader_changes_seen_total{job="etcd-x", instance="a"}', values: '1x20 1+1x60'}
      - {series: 'etcd_server_leader_changes_seen_total{job="etcd-x", instance="b"}', values: '1x80'}
      - {series: 'etcd_server_leader_changes_seen_total{job="etcd-y", instance="c"}', values: '1x20 3x60'}
    alert_rule_test:
      - {eval_time: 20m, alertname: etcdHighNumberOfLeaderChanges, exp_alerts: []}
      - eval_time: 60m
        alertname: etcdHighNumberOfLeaderChanges
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd-x}
            exp_annotations:
              summary: The leader of an etcd cluster changes often.
              description: 'Cluster etcd-x: the leader has changed 15 times in 15 minutes.'
              action: 'Look for a slow disk, a slow network or too little processor time. Between distant sites, raise --heartbeat-interval and --election-timeout.'

  - name: 2% of the puts fail at a, 10% at b; keys that are not found are no failures
    interval: 1m
    input_series:
      - {series: 'grpc_server_handled_total{job="etcd", instance="a", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="OK"}', values: '0+98x60'}
      - {series: 'grpc_server_handled_total{job="etcd", instance="a", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="Unavailable"}', values: '0+2x60'}
      - {series: 'grpc_server_handled_total{job="etcd", instance="b", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="OK"}', values: '0+90x60'}
      - {series: 'grpc_server_handled_total{job="etcd", instance="b", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="DeadlineExceeded"}', values: '0+10x60'}
      - {series: 'grpc_server_handled_total{job="etcd", instance="c", grpc_service="etcdserverpb.Lease", grpc_method="LeaseRevoke", grpc_code="OK"}', values: '0+50x60'}
      - {series: 'grpc_server_handled_total{job="etcd", instance="c", grpc_service="etcdserverpb.Lease", grpc_method="LeaseRevoke", grpc_code="NotFound"}', values: '0+50x60'}
      - {series: 'grpc_server_handled_total{job="etcd", instance="c", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="Internal"}', values: '0x60'}
    alert_rule_test:
      - {eval_time: 5m, alertname: etcdHighNumberOfFailedGRPCRequests, exp_alerts: []}
      - eval_time: 20m
        alertname: etcdHighNumberOfFailedGRPCRequests
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a, grpc_service: etcdserverpb.KV, grpc_method: Put}
            exp_annotations:
              summary: Many requests to a member of an etcd cluster fail.
              description: 'Cluster etcd: 2.0% of the calls of Put fail at a.'
              action: 'Look at the code in the dashboard: ResourceExhausted is a quota or a full disk, Unavailable a missing leader.'
          - exp_labels: {severity: warning, job: etcd, instance: b, grpc_service: etcdserverpb.KV, grpc_method: Put}
            exp_annotations:
              summary: Many requests to a member of an etcd cluster fail.
              description: 'Cluster etcd: 10.0% of the calls of Put fail at b.'
              action: 'Look at the code in the dashboard: ResourceExhausted is a quota or a full disk, Unavailable a missing leader.'
          - exp_labels: {severity: critical, job: etcd, instance: b, grpc_service: etcdserverpb.KV, grpc_method: Put}
            exp_annotations:
              summary: Many requests to a member of an etcd cluster fail.
              description: 'Cluster etcd: 10.0% of the calls of Put fail at b.'
              action: 'Look at the code in the dashboard: ResourceExhausted is a quota or a full disk, Unavailable a missing leader.'

  - name: ranges are slow at a; defragmentations and locks may be
    interval: 1m
    input_series:
      - {series: 'grpc_server_handling_seconds_bucket{job="etcd", instance="a", grpc_type="unary", grpc_service="etcdserverpb.KV", grpc_method="Range", le="0.1"}', values: '0x60'}
      - {series: 'grpc_server_handling_seconds_bucket{job="etcd", instance="a", grpc_type="unary", grpc_service="etcdserverpb.KV", grpc_method="Range", le="0.3"}', values: '0x10 0+10x50'}
      - {series: 'grpc_server_handling_seconds_bucket{job="etcd", instance="a", grpc_type="unary", grpc_service="etcdserverpb.KV", grpc_method="Range", le="+Inf"}', values: '0x10 0+10x50'}
      - {series: 'grpc_server_handling_seconds_bucket{job="etcd", instance="b", grpc_type="unary", grpc_service="etcdserverpb.KV", grpc_method="Range", le="0.1"}', values: '0+10x60'}
      - {series: 'grpc_server_handling_seconds_bucket{job="etcd", instance="b", grpc_type="unary", grpc_service="etcdserverpb.KV", grpc_method="Range", le="+Inf"}', values: '0+10x60'}
      - {series: 'grpc_server_handling_seconds_bucket{job="etcd", instance="b", grpc_type="unary", grpc_service="etcdserverpb.Maintenance", grpc_method="Defragment", le="0.1"}', values: '0x60'}
      - {series: 'grpc_server_handling_seconds_bucket{job="etcd", instance="b", grpc_type="unary", grpc_service="etcdserverpb.Maintenance", grpc_method="Defragment", le="+Inf"}', values: '0+10x60'}
      - {series: 'grpc_server_handling_seconds_bucket{job="etcd", instance="b", grpc_type="unary", grpc_service="v3lockpb.Lock", grpc_method="Lock", le="0.1"}', values: '0x60'}
      - {series: 'grpc_server_handling_seconds_bucket{job="etcd", instance="b", grpc_type="unary", grpc_service="v3lockpb.Lock", grpc_method="Lock", le="+Inf"}', values: '0+10x60'}
    alert_rule_test:
      - {eval_time: 20m, alertname: etcdGRPCRequestsSlow, exp_alerts: []}
      - eval_time: 25m
        alertname: etcdGRPCRequestsSlow
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a, grpc_service: etcdserverpb.KV, grpc_method: Range}
            exp_annotations:
              summary: Requests to a member of an etcd cluster are slow.
              description: 'Cluster etcd: 1% of the calls of Range take at least 298ms at a.'
              action: 'Compare with the syncs of the log. Look for slow requests (docs/metrics.md#slow-requests-and-profiles) in the log, such as very large ranges.'

  - name: the network to a member is slow
    interval: 1m
    input_series:
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="etcd", instance="a", To="cafe", le="0.1"}', values: '0x60'}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="etcd", instance="a", To="cafe", le="0.2"}', values: '0x10 0+10x50'}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="etcd", instance="a", To="cafe", le="+Inf"}', values: '0x10 0+10x50'}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="etcd", instance="a", To="beef", le="0.1"}', values: '0+10x60'}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="etcd", instance="a", To="beef", le="+Inf"}', values: '0+10x60'}
    alert_rule_test:
      - {eval_time: 20m, alertname: etcdMemberCommunicationSlow, exp_alerts: []}
      - eval_time: 25m
        alertname: etcdMemberCommunicationSlow
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a, To: cafe}
            exp_annotations:
              summary: The network between members of an etcd cluster is slow.
              description: 'Cluster etcd: the round trip from a to member cafe takes 199ms.'
              action: 'Look at the network, and at the load of that machine.'

  - name: proposals fail, ten a second at a and one a second at b
    interval: 1m
    input_series:
      - {series: 'etcd_server_proposals_failed_total{job="etcd", instance="a"}', values: '0x10 0+600x70'}
      - {series: 'etcd_server_proposals_failed_total{job="etcd", instance="b"}', values: '0x10 0+60x70'}
    alert_rule_test:
      - {eval_time: 25m, alertname: etcdHighNumberOfFailedProposals, exp_alerts: []}
      - eval_time: 60m
        alertname: etcdHighNumberOfFailedProposals
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations:
              summary: Many proposals of a member of an etcd cluster fail.
              description: 'Cluster etcd: 10 proposals a second fail at a.'
              action: 'Look for changes of the leader, and at the load of the member.'

  - name: syncs take 0.6 s at a, and 1.5 s at b
    interval: 1m
    input_series:
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="a", le="0.512"}', values: '0x60'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="a", le="0.612"}', values: '0x10 0+10x50'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="a", le="+Inf"}', values: '0x10 0+10x50'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="b", le="1"}', values: '0x60'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="b", le="2"}', values: '0x10 0+10x50'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="b", le="+Inf"}', values: '0x10 0+10x50'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="c", le="0.001"}', values: '0+10x60'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="c", le="+Inf"}', values: '0+10x60'}
    alert_rule_test:
      - {eval_time: 20m, alertname: etcdHighFsyncDurations, exp_alerts: []}
      - eval_time: 25m
        alertname: etcdHighFsyncDurations
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations:
              summary: The disk of a member of an etcd cluster is slow.
              description: 'Cluster etcd: 1% of the syncs of the log take at least 611ms at a.'
              action: 'The disk is too slow, or other programs use it. Move them, or give the log a disk of its own with --wal-dir.'
          - exp_labels: {severity: warning, job: etcd, instance: b}
            exp_annotations:
              summary: The disk of a member of an etcd cluster is slow.
              description: 'Cluster etcd: 1% of the syncs of the log take at least 1.99s at b.'
              action: 'The disk is too slow, or other programs use it. Move them, or give the log a disk of its own with --wal-dir.'
          - exp_labels: {severity: critical, job: etcd, instance: b}
            exp_annotations:
              summary: The disk of a member of an etcd cluster is slow.
              description: 'Cluster etcd: 1% of the syncs of the log take at least 1.99s at b.'
              action: 'The disk is too slow, or other programs use it. Move them, or give the log a disk of its own with --wal-dir.'

  - name: commits of the store are slow
    interval: 1m
    input_series:
      - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{job="etcd", instance="a", le="0.256"}', values: '0x60'}
      - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{job="etcd", instance="a", le="0.512"}', values: '0x10 0+10x50'}
      - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{job="etcd", instance="a", le="+Inf"}', values: '0x10 0+10x50'}
      - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{job="etcd", instance="b", le="0.001"}', values: '0+10x60'}
      - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{job="etcd", instance="b", le="+Inf"}', values: '0+10x60'}
    alert_rule_test:
      - {eval_time: 20m, alertname: etcdHighCommitDurations, exp_alerts: []}
      - eval_time: 25m
        alertname: etcdHighCommitDurations
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations:
              summary: The disk of a member of an etcd cluster cannot follow the writes.
              description: 'Cluster etcd: 1% of the commits of the store take at least 509.4ms at a.'
              action: 'The disk cannot follow the writes. Move other programs that use it.'

  - name: 96% of the quota are in use; b has no quota; the files of c exceed it by their garbage
    interval: 1m
    input_series:
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd", instance="a"}', values: '1900x9 1920x50'}
      - {series: 'etcd_server_quota_backend_bytes{job="etcd", instance="a"}', values: '2000x60'}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd", instance="b"}', values: '1920x60'}
      - {series: 'etcd_server_quota_backend_bytes{job="etcd", instance="b"}', values: '+Inf _x3 +Inf _x3 +Inf _x3 +Inf _x3 +Inf _x3'}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd", instance="c"}', values: '1200x60'}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="etcd", instance="c"}', values: '2300x60'}
      - {series: 'etcd_server_quota_backend_bytes{job="etcd", instance="c"}', values: '2000x60'}
    alert_rule_test:
      - {eval_time: 19m, alertname: etcdDatabaseQuotaLowSpace, exp_alerts: []}
      - eval_time: 20m
        alertname: etcdDatabaseQuotaLowSpace
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a}
            exp_annotations:
              summary: The database of an etcd cluster has almost reached its quota.
              description: 'Cluster etcd: a uses 96% of its quota. At 100% writes are refused.'
              action: 'Compact the history (docs/monitoring.md#a-full-quota), delete keys, or raise --quota-backend-bytes.'

  - name: the size in use grows by 390 an hour; b has a very large quota; c only gains garbage
    interval: 4m
    input_series:
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd", instance="a"}', values: '100x30 100+26x60'}
      - {series: 'etcd_server_quota_backend_bytes{job="etcd", instance="a"}', values: '2000x90'}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd", instance="b"}', values: '100x30 100+26x60'}
      - {series: 'etcd_server_quota_backend_bytes{job="etcd", instance="b"}', values: '1e308x90'}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd", instance="c"}', values: '1200x90'}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="etcd", instance="c"}', values: '1200x30 1200+19x60'}
      - {series: 'etcd_server_quota_backend_bytes{job="etcd", instance="c"}', values: '2000x90'}
    alert_rule_test:
      - {eval_time: 2h, alertname: etcdExcessiveDatabaseGrowth, exp_alerts: []}
      - eval_time: 5h
        alertname: etcdExcessiveDatabaseGrowth
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations:
              summary: The database of an etcd cluster grows quickly.
              description: 'Cluster etcd: a reaches its quota within four hours if it grows on like this.'
              action: 'Find the client that writes so much, and see that the history is compacted: --auto-compaction-retention.'

  - name: most of the files is garbage; b is small
    interval: 1m
    input_series:
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="etcd", instance="a"}', values: '300000000x9 800000000x50'}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd", instance="a"}', values: '200000000x60'}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="etcd", instance="b"}', values: '80000000x60'}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd", instance="b"}', values: '20000000x60'}
    alert_rule_test:
      - {eval_time: 19m, alertname: etcdDatabaseHighFragmentationRatio, exp_alerts: []}
      - eval_time: 20m
        alertname: etcdDatabaseHighFragmentationRatio
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations:
              summary: Most of the disk space of an etcd member is garbage.
              description: 'Cluster etcd: a uses only 25% of its files. etcdctl defrag frees the rest.'
              action: 'Wait, because the member frees the space by itself, or run etcdctl defrag.'

  - name: alarms; each member reports them
    interval: 1m
    input_series:
      - {series: 'etcd_debugging_server_alarms{job="etcd-x", instance="a", server_id="cafe", alarm_type="NOSPACE"}', values: '_x9 1x50'}
      - {series: 'etcd_debugging_server_alarms{job="etcd-x", instance="b", server_id="cafe", alarm_type="NOSPACE"}', values: '_x9 1x50'}
      - {series: 'etcd_debugging_server_alarms{job="etcd-y", instance="c", server_id="beef", alarm_type="CORRUPT"}', values: '_x9 1x50'}
    alert_rule_test:
      - {eval_time: 8m, alertname: etcdNoSpaceAlarm, exp_alerts: []}
      - {eval_time: 8m, alertname: etcdCorruptAlarm, exp_alerts: []}
      - eval_time: 10m
        alertname: etcdNoSpaceAlarm
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd-x, server_id: cafe}
            exp_annotations:
              summary: An etcd cluster refuses writes, because a member has reached its quota.
              description: 'Cluster etcd-x: member cafe has raised the alarm NOSPACE.'
              action: 'The cluster refuses writes. Free space (docs/monitoring.md#a-full-quota), then disarm the alarm.'
      - eval_time: 10m
        alertname: etcdCorruptAlarm
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd-y, server_id: beef}
            exp_annotations:
              summary: The data of an etcd member differs from that of the others.
              description: 'Cluster etcd-y: the alarm CORRUPT is raised for member beef.'
              action: 'The cluster refuses writes. Repair the member (docs/recovery.md#a-member-differs-from-the-others).'

  - name: a disk is nearly full; that of b was for a moment
    interval: 1m
    input_series:
      - {series: 'etcd_server_disk_space_low{job="etcd", instance="a"}', values: '0x9 1x50'}
      - {series: 'etcd_server_disk_space_low{job="etcd", instance="b"}', values: '0x9 1 0x50'}
    alert_rule_test:
      - {eval_time: 10m, alertname: etcdDiskSpaceLow, exp_alerts: []}
      - eval_time: 11m
        alertname: etcdDiskSpaceLow
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a}
            exp_annotations:
              summary: An etcd member refuses writes, because its disk is nearly full.
              description: 'Cluster etcd: a accepts writes again when there is free space.'
              action: 'Free space on the disk, or enlarge it. The member accepts writes again by itself.'

  - name: the memory of a is nearly full; that of b was for a moment
    interval: 1m
    input_series:
      - {series: 'etcd_server_memory_low{job="etcd", instance="a"}', values: '0x9 1x50'}
      - {series: 'etcd_server_memory_low{job="etcd", instance="b"}', values: '0x9 1 0x50'}
    alert_rule_test:
      - {eval_time: 10m, alertname: etcdMemoryLow, exp_alerts: []}
      - eval_time: 11m
        alertname: etcdMemoryLow
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a}
            exp_annotations:
              summary: An etcd member refuses writes, because its memory is nearly full.
              description: 'Cluster etcd: a accepts writes again when there is free memory.'
              action: 'Raise the memory limit, or free memory (docs/memory.md#when-the-memory-is-used-up).'

  - name: the archive of a stands still, that of b is written, that of c lags, d has none
    interval: 1m
    input_series:
      - {series: 'etcd_archive_last_index{job="etcd", instance="a"}', values: '0+10x10 100x50'}
      - {series: 'etcd_archive_pending_entries{job="etcd", instance="a"}', values: '0x10 7x50'}
      - {series: 'etcd_archive_last_index{job="etcd", instance="b"}', values: '0+10x60'}
      - {series: 'etcd_archive_pending_entries{job="etcd", instance="b"}', values: '7x60'}
      - {series: 'etcd_archive_last_index{job="etcd", instance="c"}', values: '0+10x60'}
      - {series: 'etcd_archive_pending_entries{job="etcd", instance="c"}', values: '7x10 200000x50'}
      - {series: 'etcd_archive_last_index{job="etcd", instance="d"}', values: '0x60'}
      - {series: 'etcd_archive_pending_entries{job="etcd", instance="d"}', values: '0x60'}
    alert_rule_test:
      - {eval_time: 15m, alertname: etcdArchiveBehind, exp_alerts: []}
      - eval_time: 30m
        alertname: etcdArchiveBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations:
              summary: The archive of an etcd member is not written, or lags.
              description: 'Cluster etcd: 7 entries of a are not in its archive.'
              action: 'Look at the disk of --archive-dir. The log has the reason (the archive cannot be written).'
          - exp_labels: {severity: warning, job: etcd, instance: c}
            exp_annotations:
              summary: The archive of an etcd member is not written, or lags.
              description: 'Cluster etcd: 200000 entries of c are not in its archive.'
              action: 'Look at the disk of --archive-dir. The log has the reason (the archive cannot be written).'

  - name: the snapshots for the archive of a keep failing, one of b fails
    interval: 1m
    input_series:
      - {series: 'etcd_archive_failed_bases{job="etcd", instance="a"}', values: '0+1x30'}
      - {series: 'etcd_archive_failed_bases{job="etcd", instance="b"}', values: '0 1 0x28'}
    alert_rule_test:
      - {eval_time: 10m, alertname: etcdArchiveWithoutBase, exp_alerts: []}
      - eval_time: 20m
        alertname: etcdArchiveWithoutBase
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations:
              summary: An etcd member cannot add a snapshot to its archive.
              description: 'Cluster etcd: recent states of a may not be restorable.'
              action: 'Look at the free space of --archive-dir. The log has the reason (no base was added to the archive).'

  - name: records of the audit log are dropped
    interval: 1m
    input_series:
      - {series: 'etcd_server_audit_dropped_total{job="etcd", instance="a"}', values: '0x19 0+2x40'}
      - {series: 'etcd_server_audit_dropped_total{job="etcd", instance="b"}', values: '3x60'}
    alert_rule_test:
      - {eval_time: 19m, alertname: etcdAuditRecordsDropped, exp_alerts: []}
      - eval_time: 50m
        alertname: etcdAuditRecordsDropped
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations:
              summary: The audit log of an etcd member has gaps.
              description: 'Cluster etcd: a has dropped 30 records in 15 minutes.'
              action: 'Look at the disk of the audit log. It is full or too slow.'
