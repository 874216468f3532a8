# For "promtool test rules" (make test-alerts).  In each test the cluster "bad" has a fault, and "good" is healthy.
# The query lists all firing alerts, so a test also fails if another one fires.
rule_files: [alerts.yaml]
tests:
  - name: all nodes are down
    interval: 1m
    input_series:
      - &scraped {series: 'up{job="pyro-cluster", pyro_cluster="good", instance="good1"}', values: 1+0x20}
      - {series: 'up{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 0+0x20}
      - {series: 'up{job="pyro-cluster", pyro_cluster="bad", instance="bad2"}', values: 0+0x20}
    promql_expr_test:
      - expr: &firing group by (alertname, severity, pyro_cluster) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroClusterDown", severity="critical", pyro_cluster="bad"}', value: 1}
          - {labels: '{alertname="PyroNodeDown", severity="warning", pyro_cluster="bad"}', value: 1}

  - name: a cluster has gone from service discovery
    interval: 1m
    input_series:
      - *scraped
      - {series: 'up{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 1+0x5 stale}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroClusterDown", severity="critical", pyro_cluster="bad"}', value: 1}

  - name: nothing is scraped
    interval: 1m
    input_series: []
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroTargetsAbsent", severity="critical"}', value: 1}

  - name: one node is down
    interval: 1m
    input_series:
      - *scraped
      - {series: 'up{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 1+0x20}
      - {series: 'up{job="pyro-cluster", pyro_cluster="bad", instance="bad2"}', values: 1+0x20}
      - {series: 'up{job="pyro-cluster", pyro_cluster="bad", instance="bad3"}', values: 0+0x20}
      - {series: 'pyro_node_ready{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 1+0x20}
      - {series: 'pyro_node_ready{job="pyro-cluster", pyro_cluster="bad", instance="bad2"}', values: 1+0x20}
      - {series: 'pyro_node_ready{job="pyro-cluster", pyro_cluster="good", instance="good1"}', values: 1+0x20}
      - {series: 'pyro_node_ready{job="pyro-cluster", pyro_cluster="good", instance="good2"}', values: 1+0x20}
      - {series: 'pyro_node_ready{job="pyro-cluster", pyro_cluster="good", instance="good3"}', values: 1+0x20}
      - {series: 'pyro_raft_members{job="pyro-cluster", pyro_cluster="bad", instance="bad1", suffrage="voter"}', values: 3+0x20}
      - {series: 'pyro_raft_members{job="pyro-cluster", pyro_cluster="good", instance="good1", suffrage="voter"}', values: 3+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroNodeDown", severity="warning", pyro_cluster="bad"}', value: 1}
          - {labels: '{alertname="PyroNoRedundancy", severity="warning", pyro_cluster="bad"}', value: 1}

  - name: the quorum is lost
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_raft_has_leader{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 0+0x20}
      - {series: 'pyro_raft_has_leader{job="pyro-cluster", pyro_cluster="good", instance="good1"}', values: 1+0x20}
      - {series: 'pyro_node_ready{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 0+0x20}
      - {series: 'pyro_node_ready{job="pyro-cluster", pyro_cluster="good", instance="good1"}', values: 1+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroNoLeader", severity="critical", pyro_cluster="bad"}', value: 1}
          - {labels: '{alertname="PyroNodeNotReady", severity="warning", pyro_cluster="bad"}', value: 1}

  - name: one node stands still, and in a busy cluster one is scraped 50 s before the leader
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_raft_commit_index{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 0+600x20}
      - {series: 'pyro_raft_commit_index{job="pyro-cluster", pyro_cluster="good", instance="good1"}', values: 1030000+36000x20}
      - {series: 'pyro_raft_applied_index{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 0+0x20}
      - {series: 'pyro_raft_applied_index{job="pyro-cluster", pyro_cluster="good", instance="good1"}', values: 1000000+36000x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroNodeLags", severity="warning", pyro_cluster="bad"}', value: 1}

  - name: a young cluster beside an old one
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_raft_commit_index{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 10+0x20}
      - {series: 'pyro_raft_commit_index{job="pyro-cluster", pyro_cluster="good", instance="good1"}', values: 1000000+0x20}
      - {series: 'pyro_raft_applied_index{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 10+0x20}
      - {series: 'pyro_raft_applied_index{job="pyro-cluster", pyro_cluster="good", instance="good1"}', values: 1000000+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples: []

  - name: the disks are slow
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_raft_writes_waiting_seconds{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 11+0x20}
      - {series: 'pyro_raft_writes_waiting_seconds{job="pyro-cluster", pyro_cluster="good", instance="good1"}', values: 1+0x20}
      - {series: 'pyro_raft_leader_changes_total{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 0+1x20}
      - {series: 'pyro_raft_leader_changes_total{job="pyro-cluster", pyro_cluster="good", instance="good1"}', values: 0+0x10 3+0x10}
      - {series: 'pyro_raft_log_write_duration_seconds_bucket{job="pyro-cluster", pyro_cluster="bad", instance="bad1", le="0.05"}', values: 0+0x20}
      - {series: 'pyro_raft_log_write_duration_seconds_bucket{job="pyro-cluster", pyro_cluster="good", instance="good1", le="0.05"}', values: 0+60x20}
      - {series: 'pyro_raft_log_write_duration_seconds_bucket{job="pyro-cluster", pyro_cluster="bad", instance="bad1", le="1"}', values: 0+60x20}
      - {series: 'pyro_raft_log_write_duration_seconds_bucket{job="pyro-cluster", pyro_cluster="good", instance="good1", le="1"}', values: 0+60x20}
      - {series: 'pyro_raft_log_write_duration_seconds_bucket{job="pyro-cluster", pyro_cluster="bad", instance="bad1", le="+Inf"}', values: 0+60x20}
      - {series: 'pyro_raft_log_write_duration_seconds_bucket{job="pyro-cluster", pyro_cluster="good", instance="good1", le="+Inf"}', values: 0+60x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroNoWrites", severity="critical", pyro_cluster="bad"}', value: 1}
          - {labels: '{alertname="PyroLeaderChangesOften", severity="warning", pyro_cluster="bad"}', value: 1}
          - {labels: '{alertname="PyroLogWritesSlow", severity="warning", pyro_cluster="bad"}', value: 1}

  - name: a disk fills up
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_disk_bytes{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 1000+0x20}
      - {series: 'pyro_disk_bytes{job="pyro-cluster", pyro_cluster="good", instance="good1"}', values: 1000+0x20}
      - {series: 'pyro_disk_free_bytes{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 450-20x20}
      - {series: 'pyro_disk_free_bytes{job="pyro-cluster", pyro_cluster="good", instance="good1"}', values: 400+0x20}
      - {series: 'pyro_topics_full{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 1+0x20}
      - {series: 'pyro_topics_full{job="pyro-cluster", pyro_cluster="good", instance="good1"}', values: 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroDiskAlmostFull", severity="critical", pyro_cluster="bad"}', value: 1}
          - {labels: '{alertname="PyroDiskFillsUp", severity="warning", pyro_cluster="bad"}', value: 1}
          - {labels: '{alertname="PyroTopicsRefuseEvents", severity="critical", pyro_cluster="bad"}', value: 1}

  - name: snapshots and backups fail
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_raft_snapshot_errors_total{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 0+1x20}
      - {series: 'pyro_raft_snapshot_errors_total{job="pyro-cluster", pyro_cluster="good", instance="good1"}', values: 0+0x20}
      - {series: 'pyro_raft_last_index{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 300000+0x20}
      - {series: 'pyro_raft_last_index{job="pyro-cluster", pyro_cluster="good", instance="good1"}', values: 300000+0x20}
      - {series: 'pyro_raft_snapshot_index{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 0+0x20}
      - {series: 'pyro_raft_snapshot_index{job="pyro-cluster", pyro_cluster="good", instance="good1"}', values: 290000+0x20}
      - {series: 'pyro_backup_timestamp_seconds{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 0+0x20}
      - {series: 'pyro_backup_timestamp_seconds{job="pyro-cluster", pyro_cluster="good", instance="good1"}', values: 0+60x20}
      - {series: 'pyro_backup_interval_seconds{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 60+0x20}
      - {series: 'pyro_backup_interval_seconds{job="pyro-cluster", pyro_cluster="good", instance="good1"}', values: 60+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroSnapshotFailed", severity="warning", pyro_cluster="bad"}', value: 1}
          - {labels: '{alertname="PyroSnapshotOld", severity="warning", pyro_cluster="bad"}', value: 1}
          - {labels: '{alertname="PyroBackupMissing", severity="warning", pyro_cluster="bad"}', value: 1}

  - name: too many connections
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_server_connections_refused_total{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 0+1x20}
      - {series: 'pyro_server_connections_refused_total{job="pyro-cluster", pyro_cluster="good", instance="good1"}', values: 7+0x20}
      - {series: 'process_open_fds{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 900+0x20}
      - {series: 'process_open_fds{job="pyro-cluster", pyro_cluster="good", instance="good1"}', values: 100+0x20}
      - {series: 'process_max_fds{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 1024+0x20}
      - {series: 'process_max_fds{job="pyro-cluster", pyro_cluster="good", instance="good1"}', values: 1024+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroConnectionsRefused", severity="warning", pyro_cluster="bad"}', value: 1}
          - {labels: '{alertname="PyroFileDescriptors", severity="warning", pyro_cluster="bad"}', value: 1}

  - name: subscribers fall behind
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_events_dropped_total{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 0+600x20}
      - {series: 'pyro_events_dropped_total{job="pyro-cluster", pyro_cluster="good", instance="good1"}', values: 0+1x20}
      - {series: 'pyro_subscription_lag_seconds{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 1000+0x20}
      - {series: 'pyro_subscription_lag_seconds{job="pyro-cluster", pyro_cluster="good", instance="good1"}', values: 60+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="subscription_stuck"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="subscription_stuck"}', values: 0+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="subscription_loss"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="subscription_loss"}', values: 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroEventsDropped", severity="warning", pyro_cluster="bad"}', value: 1}
          - {labels: '{alertname="PyroSubscriptionLags", severity="warning", pyro_cluster="bad"}', value: 1}
          - {labels: '{alertname="PyroSubscriptionStuck", severity="warning", pyro_cluster="bad"}', value: 1}
          - {labels: '{alertname="PyroSubscriptionLosesEvents", severity="critical", pyro_cluster="bad"}', value: 1}

  - name: event files are missing
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_topic_segments_lost{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 1+0x20}
      - {series: 'pyro_topic_segments_lost{job="pyro-cluster", pyro_cluster="good", instance="good1"}', values: 0+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="repair_stalled"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="disk_full"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="repair_stalled"}', values: 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroEventsLost", severity="critical", pyro_cluster="bad"}', value: 1}
          - {labels: '{alertname="PyroNodeSparesDisk", severity="critical", pyro_cluster="bad"}', value: 1}
          - {labels: '{alertname="PyroRepairStalled", severity="warning", pyro_cluster="bad"}', value: 1}

  - name: certificates expire in a week
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_certificate_expiry_timestamp_seconds{job="pyro-cluster", pyro_cluster="bad", instance="bad1", flag="tls-cert"}', values: 604800+0x20}
      - {series: 'pyro_certificate_expiry_timestamp_seconds{job="pyro-cluster", pyro_cluster="good", instance="good1", flag="tls-cert"}', values: 9000000+0x20}
      - {series: 'pyro_certificate_expiry_timestamp_seconds{job="pyro-cluster", pyro_cluster="bad", instance="bad1", flag="tls-ca"}', values: 604800+0x20}
      - {series: 'pyro_certificate_expiry_timestamp_seconds{job="pyro-cluster", pyro_cluster="good", instance="good1", flag="tls-ca"}', values: 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroCertificateExpires", severity="warning", pyro_cluster="bad"}', value: 1}
          - {labels: '{alertname="PyroAuthorityExpires", severity="warning", pyro_cluster="bad"}', value: 1}

  - name: a certificate expires today
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_certificate_expiry_timestamp_seconds{job="pyro-cluster", pyro_cluster="bad", instance="bad1", flag="node-cert"}', values: 7200+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroCertificateExpires", severity="warning", pyro_cluster="bad"}', value: 1}
          - {labels: '{alertname="PyroCertificateExpiresSoon", severity="critical", pyro_cluster="bad"}', value: 1}

  - name: all servers of a service have expired
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="group_expired"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="group_expired"}', values: 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroObjectDown", severity="critical", pyro_cluster="bad"}', value: 1}

  - name: no member answers
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="group_down"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="group_down"}', values: 0+0x20}
      - {series: 'pyro_registry_members{job="pyro-cluster", pyro_cluster="bad", instance="bad1", health="suspect"}', values: 2+0x20}
      - {series: 'pyro_registry_members{job="pyro-cluster", pyro_cluster="good", instance="good1", health="suspect"}', values: 0+0x20}
      - {series: 'pyro_failover_calls_total{job="pyro-cluster", pyro_cluster="bad", instance="bad1", outcome="not_executed"}', values: 0+60x20}
      - {series: 'pyro_failover_calls_total{job="pyro-cluster", pyro_cluster="good", instance="good1", outcome="not_executed"}', values: 0+1x20}
      - {series: 'pyro_failover_calls_total{job="pyro-cluster", pyro_cluster="bad", instance="bad1", outcome="ok"}', values: 0+0x20}
      - {series: 'pyro_failover_calls_total{job="pyro-cluster", pyro_cluster="good", instance="good1", outcome="ok"}', values: 0+600x20}
      - {series: 'pyro_failover_budget_exhausted_total{job="pyro-cluster", pyro_cluster="bad", instance="bad1"}', values: 0+1x20}
      - {series: 'pyro_failover_budget_exhausted_total{job="pyro-cluster", pyro_cluster="good", instance="good1"}', values: 3+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroObjectDown", severity="critical", pyro_cluster="bad"}', value: 1}
          - {labels: '{alertname="PyroMembersSuspect", severity="warning", pyro_cluster="bad"}', value: 1}
          - {labels: '{alertname="PyroCallsToGroupFail", severity="critical", pyro_cluster="bad"}', value: 1}
          - {labels: '{alertname="PyroRetriesHeldBack", severity="warning", pyro_cluster="bad"}', value: 1}

  - name: a replicated object hangs
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="replicated_stalled"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="replicated_stalled"}', values: 0+0x20}
      - {series: 'pyro_replicated_members{job="pyro-cluster", pyro_cluster="bad", instance="bad1", state="away"}', values: 1+0x20}
      - {series: 'pyro_replicated_members{job="pyro-cluster", pyro_cluster="good", instance="good1", state="away"}', values: 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroReplicatedObjectStuck", severity="critical", pyro_cluster="bad"}', value: 1}
          - {labels: '{alertname="PyroReplicatedMemberAway", severity="warning", pyro_cluster="bad"}', value: 1}

  - name: a method of a Go object is not deterministic
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="replicas_disagree"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="replicas_disagree"}', values: 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroReplicasDisagree", severity="critical", pyro_cluster="bad"}', value: 1}

  - name: a forgotten replica holds up a new build
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="standby_waiting"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="standby_waiting"}', values: 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroStandbyWaiting", severity="warning", pyro_cluster="bad"}', value: 1}

  - name: the tables of a replicated object fill up
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="tables_near_limit"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="tables_near_limit"}', values: 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroReplicatedStateLarge", severity="warning", pyro_cluster="bad"}', value: 1}

  - name: nodes are set up wrongly, or hang
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="foreign_cluster"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="foreign_cluster"}', values: 0+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="forming"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="forming"}', values: 0+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="wrong_clock"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="wrong_clock"}', values: 0+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="checks_stalled"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="checks_stalled"}', values: 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroSeparateClusters", severity="critical", pyro_cluster="bad"}', value: 1}
          - {labels: '{alertname="PyroClusterForming", severity="warning", pyro_cluster="bad"}', value: 1}
          - {labels: '{alertname="PyroClockWrong", severity="warning", pyro_cluster="bad"}', value: 1}
          - {labels: '{alertname="PyroNodeStalled", severity="critical", pyro_cluster="bad"}', value: 1}

  - name: a deployment has failed
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="group_missing", object="shop"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="group_missing", object="shop"}', values: 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroServiceMissing", severity="critical", pyro_cluster="bad"}', value: 1}

  - name: a member's certificate has expired
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="member_certificate_expired", object="shop"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="member_certificate_expired", object="shop"}', values: 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroMemberCertificateExpired", severity="critical", pyro_cluster="bad"}', value: 1}

  - name: servers keep dying
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="service_crashing", object="shop"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="service_crashing", object="shop"}', values: 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroServiceCrashing", severity="critical", pyro_cluster="bad"}', value: 1}

  - name: all members hang, which is one alert
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="service_hung", object="shop"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="member_hung", object="shop"}', values: 2+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="service_hung", object="shop"}', values: 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroServiceHung", severity="critical", pyro_cluster="bad"}', value: 1}

  - name: the leader cannot check a member
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="member_unchecked", object="shop"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="member_unchecked"}', values: 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroMembersUnchecked", severity="warning", pyro_cluster="bad"}', value: 1}

  - name: a service is overloaded
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="service_overloaded", object="shop"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="service_overloaded", object="shop"}', values: 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroServiceOverloaded", severity="critical", pyro_cluster="bad"}', value: 1}

  - name: a service has begun to fail
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="service_raising", object="shop"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="service_raising", object="shop"}', values: 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroServiceRaising", severity="warning", pyro_cluster="bad"}', value: 1}

  - name: jobs have begun to fail
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="subscription_failing", topic="reports", subscription="builders"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="subscription_failing", topic="reports", subscription="builders"}', values: 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroJobsFail", severity="warning", pyro_cluster="bad"}', value: 1}
      - expr: group by (topic, subscription) (ALERTS{alertname="PyroJobsFail"})
        eval_time: 20m
        exp_samples:
          - {labels: '{topic="reports", subscription="builders"}', value: 1}

  - name: one new dead letter, but not old ones
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_subscription_dead_letters_total{job="pyro-cluster", pyro_cluster="bad", instance="bad1", topic="reports", subscription="builders"}', values: 0+0x15 1+0x4}
      - {series: 'pyro_subscription_dead_letters_total{job="pyro-cluster", pyro_cluster="good", instance="good1", topic="reports", subscription="builders"}', values: 7+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroDeadLetters", severity="warning", pyro_cluster="bad"}', value: 1}
      - expr: group by (topic, subscription) (ALERTS{alertname="PyroDeadLetters"})
        eval_time: 20m
        exp_samples:
          - {labels: '{topic="reports", subscription="builders"}', value: 1}

  - name: a backlog without any worker, but not a restart
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="subscription_unattended", topic="reports", subscription="builders"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="subscription_unattended", topic="reports", subscription="builders"}', values: 0+0x17 1+0x2}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroNoWorker", severity="warning", pyro_cluster="bad"}', value: 1}
      - expr: group by (topic, subscription) (ALERTS{alertname="PyroNoWorker"})
        eval_time: 20m
        exp_samples:
          - {labels: '{topic="reports", subscription="builders"}', value: 1}

  - name: the certificate of a client expires
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="client_certificate_expiring", object="*"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="client_certificate_expiring", object="*"}', values: 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroClientCertificateExpires", severity="warning", pyro_cluster="bad"}', value: 1}

  - name: handshakes are refused
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="handshakes_refused", object="*"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="handshakes_refused", object="*"}', values: 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroHandshakesRefused", severity="warning", pyro_cluster="bad"}', value: 1}

  - name: publications are denied
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="publications_denied", object="*"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="publications_denied", object="*"}', values: 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroPublicationsDenied", severity="warning", pyro_cluster="bad"}', value: 1}

  - name: the certificate of a member expires
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="member_certificate_expiring", object="shop"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="member_certificate_expiring", object="shop"}', values: 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroMemberCertificateExpires", severity="warning", pyro_cluster="bad"}', value: 1}

  - name: one member fails
    interval: 1m
    input_series:
      - *scraped
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="bad", instance="bad1", condition="member_failing"}', values: 1+0x20}
      - {series: 'pyro_problems{job="pyro-cluster", pyro_cluster="good", instance="good1", condition="member_failing"}', values: 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PyroMemberDegraded", severity="warning", pyro_cluster="bad"}', value: 1}
