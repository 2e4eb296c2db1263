# These tests hold the thresholds and the real waiting times, on made-up series. "make alerts" has real clusters.
rule_files: [alerts.yaml]
evaluation_interval: 15s
tests:
  - name: alerts fire for a cluster that is ill, and none for one that is well
    interval: 1m
    input_series:
      - {series: 'carillon_shard_firing{job="well", shard="0"}', values: '1x30'}
      - {series: 'carillon_shard_firing{job="ill", shard="0"}', values: '0x30'}
      - {series: 'carillon_shard_open{job="well", shard="0"}', values: '1x30'}
      - {series: 'carillon_shard_open{job="ill", shard="0"}', values: '1x30'}
      - {series: 'carillon_ready{job="well"}', values: '1x30'}
      - {series: 'carillon_ready{job="ill"}', values: '0x30'}
      - {series: 'carillon_restore_phase{job="well", phase="held"}', values: '0x29 1'}
      - {series: 'carillon_restore_phase{job="ill", phase="held"}', values: '1x30'}
      - {series: 'carillon_data_directory_missing{job="well"}', values: '0x30'}
      - {series: 'carillon_data_directory_missing{job="ill"}', values: '1x30'}
      - {series: 'carillon_second_cluster{job="well"}', values: '0x30'}
      - {series: 'carillon_second_cluster{job="ill"}', values: '1x30'}
      - {series: 'carillon_peers_unreachable{job="well"}', values: '0x30'}
      - {series: 'carillon_peers_unreachable{job="ill"}', values: '1x30'}
      - {series: 'carillon_queue_overdue_seconds{job="well", namespace="n", queue="q"}', values: '9000-60x30'}
      - {series: 'carillon_queue_overdue_seconds{job="ill", namespace="n", queue="q"}', values: '0+60x30'}
      - {series: 'carillon_queue_dead_total{job="well", namespace="n", queue="q"}', values: '7x30'}
      - {series: 'carillon_queue_dead_total{job="ill", namespace="n", queue="q"}', values: '0x25 1x4'}
      - {series: 'carillon_at_most_once_lost_total{job="well", reason="expired"}', values: '0x4 3x25'}
      - {series: 'carillon_at_most_once_lost_total{job="ill", reason="expired"}', values: '0x25 1x4'}
      - {series: 'carillon_at_most_once_lost_total{job="ill", reason="node_stopped"}', values: '0x30'}
      - {series: 'carillon_disk_low{job="well"}', values: '0x30'}
      - {series: 'carillon_disk_low{job="ill"}', values: '1x30'}
      - {series: 'carillon_disk_free_bytes{job="well"}', values: '9000x30'}
      - {series: 'carillon_disk_free_bytes{job="ill"}', values: '9000-100x30'}
      - {series: 'carillon_memory_low{job="well"}', values: '0x30'}
      - {series: 'carillon_memory_low{job="ill"}', values: '0x28 1 0'}
      - {series: 'carillon_memory_used_bytes{job="well"}', values: '500x30'}
      - {series: 'carillon_memory_used_bytes{job="ill"}', values: '650x30'}
      - {series: 'carillon_memory_used_bytes{job="unknown limit"}', values: '650x30'}
      - {series: 'carillon_memory_limit_bytes{job="well"}', values: '1000x30'}
      - {series: 'carillon_memory_limit_bytes{job="ill"}', values: '1000x30'}
      - {series: 'carillon_memory_limit_bytes{job="unknown limit"}', values: '0x30'}
      - {series: 'carillon_clock_offset_seconds{job="well"}', values: '0.01x30'}
      - {series: 'carillon_clock_offset_seconds{job="ill"}', values: '-0.3x30'}
      - {series: 'carillon_tls_expiry_seconds{job="well"}', values: '0x30'}
      - {series: 'carillon_tls_expiry_seconds{job="ill"}', values: '-5x30'}
      - {series: 'carillon_tls_expires_soon{job="well"}', values: '0x30'}
      - {series: 'carillon_tls_expires_soon{job="ill"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (job, alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{job="ill", alertname="CarillonNoLeader"}', value: 1}
          - {labels: '{job="ill", alertname="CarillonNodeNotReady"}', value: 1}
          - {labels: '{job="ill", alertname="CarillonRestoreUnfinished"}', value: 1}
          - {labels: '{job="ill", alertname="CarillonDataDirectoryMissing"}', value: 1}
          - {labels: '{job="ill", alertname="CarillonSecondCluster"}', value: 1}
          - {labels: '{job="ill", alertname="CarillonPeerUnreachable"}', value: 1}
          - {labels: '{job="ill", alertname="CarillonOverdueGrows"}', value: 1}
          - {labels: '{job="ill", alertname="CarillonDeadLetters"}', value: 1}
          - {labels: '{job="ill", alertname="CarillonAtMostOnceLost"}', value: 1}
          - {labels: '{job="ill", alertname="CarillonDiskFull"}', value: 1}
          - {labels: '{job="ill", alertname="CarillonDiskFills"}', value: 1}
          - {labels: '{job="ill", alertname="CarillonMemoryFull"}', value: 1}
          - {labels: '{job="ill", alertname="CarillonMemoryFills"}', value: 1}
          - {labels: '{job="ill", alertname="CarillonClockOff"}', value: 1}
          - {labels: '{job="ill", alertname="CarillonCertificateExpires"}', value: 1}

  # Each fault begins right after the scrape at 1m. Prometheus marks the series of a target that has left service
  # discovery as stale two scrapes later, and those of a target that fails at the next scrape.
  - name: each outage is critical within two minutes, and a restart is not
    interval: 15s
    input_series:
      - {series: 'carillon_ready{job="all gone"}', values: '1x4 _ _ stale'}
      - {series: 'carillon_ready{job="restart"}', values: '1x4 stale _ 1x10'}
      - {series: 'carillon_member_up{job="restart", node="n3"}', values: '1x4 0 0 0 1x10'}
      - {series: 'carillon_build_info{job="restart", node="n3"}', values: '1x4 stale _ _ 1x10'}
      - {series: 'carillon_member_up{job="one gone", node="n3"}', values: '1x4 0x12'}
      - {series: 'carillon_build_info{job="one gone", node="n3"}', values: '1x4 _ _ stale'}
      - {series: 'carillon_member_up{job="one unseen", node="n3"}', values: '1x16'}
      - {series: 'carillon_build_info{job="one unseen", node="n3"}', values: '1x4 _ _ stale'}
      - {series: 'carillon_shards{job="no majority"}', values: '16x16'}
      - {series: 'carillon_shards_firing{job="no majority"}', values: '16x5 0x12'}
      - {series: 'carillon_members{job="old version"}', values: '3x16'}
      - {series: 'carillon_members_alive{job="old version"}', values: '3x5 2x12'}
    promql_expr_test:
      - expr: count by (job, alertname) (last_over_time(ALERTS{alertstate="firing", severity="critical"}[3m]))
        eval_time: 2m45s
        exp_samples:
          - {labels: '{job="all gone", alertname="CarillonClusterDown"}', value: 1}
          - {labels: '{job="one gone", alertname="CarillonNodeDown"}', value: 1}
          - {labels: '{job="one unseen", alertname="CarillonNodeNotScraped"}', value: 1}
          - {labels: '{job="no majority", alertname="CarillonNoLeader"}', value: 1}
          - {labels: '{job="old version", alertname="CarillonNodeDown"}', value: 1}

  - name: the first dead letter of a queue alerts for 15 minutes, although its counter was never seen at 0
    interval: 1m
    input_series:
      - {series: 'carillon_queue_dead_total{job="j", namespace="n", queue="q"}', values: '_ 1x30'}
      - {series: 'carillon_queue_last_dead_timestamp_seconds{job="j", namespace="n", queue="q"}', values: '_ 55x30'}
    promql_expr_test:
      - expr: count(ALERTS{alertname="CarillonDeadLetters", alertstate="firing"})
        eval_time: 1m
        exp_samples: [{labels: '{}', value: 1}]
      - expr: ALERTS{alertname="CarillonDeadLetters"}
        eval_time: 17m
        exp_samples: []

  - name: far timers alert when they stay behind, and not for a catch-up after a start or for one failure
    interval: 1m
    input_series:
      - {series: 'carillon_cold_load_lag_seconds{job="well"}', values: '0x4 3600 0x25'}
      - {series: 'carillon_cold_load_lag_seconds{job="ill"}', values: '0x25 0+60x5'}
      - {series: 'carillon_cold_load_stalled{job="well"}', values: '0x4 1 0x25'}
      - {series: 'carillon_cold_load_stalled{job="ill"}', values: '0x25 1x5'}
      - {series: 'carillon_cold_failures_total{job="well"}', values: '0x4 1x25'}
      - {series: 'carillon_cold_failures_total{job="ill"}', values: '0+1x30'}
      - {series: 'carillon_cold_damaged_total{job="well"}', values: '0x30'}
      - {series: 'carillon_cold_damaged_total{job="ill"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (job, alertname) (last_over_time(ALERTS{alertstate="firing", job=~".+"}[30m]))
        eval_time: 30m
        exp_samples:
          - {labels: '{job="ill", alertname="CarillonFarTimersLate"}', value: 1}
          - {labels: '{job="ill", alertname="CarillonFarTimersStalled"}', value: 1}
          - {labels: '{job="ill", alertname="CarillonSpillsFailing"}', value: 1}
          - {labels: '{job="ill", alertname="CarillonFarTimersDamaged"}', value: 1}

  - name: an outbox alerts while any of its relays waits for a recovery, and not for the moment after a resume
    interval: 15s
    input_series:
      - {series: 'carillon_outbox_cluster_changed{job="well", instance="a"}', values: '0x4 1 0x5'}
      - {series: 'carillon_outbox_cluster_changed{job="ill", instance="a"}', values: '0x10'}
      - {series: 'carillon_outbox_cluster_changed{job="ill", instance="b"}', values: '0x4 1x5'}
    promql_expr_test:
      - expr: count by (job, alertname) (last_over_time(ALERTS{alertstate="firing", job=~".+"}[5m]))
        eval_time: 2m30s
        exp_samples: [{labels: '{job="ill", alertname="CarillonOutboxClusterChanged"}', value: 1}]
