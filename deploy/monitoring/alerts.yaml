# Alert rules for Prometheus. The nodes of one cluster share the label job. With a scrape every 15 seconds, each outage
# raises a critical alert within two minutes. docs/operations/monitoring.md lists the alerts.
#
# A node that is cut off sees less than there is, so the rules about a whole cluster take the best view of all nodes.
# A time in seconds is written as N * 60 or N * 3600, by which "make alerts" recognizes and shortens it.
groups:
  - name: carillon-availability
    interval: 15s
    rules:
      # These nodes may have left service discovery, so that not even "up" exists. After a day, or if Prometheus has
      # never seen a node, the alert goes on without a job.
      - alert: CarillonClusterDown
        expr: |
          (group by (job) (last_over_time(carillon_ready[1d])) unless on (job) carillon_ready)
            or on () absent(carillon_ready)
        for: 45s
        labels: {severity: critical}
        annotations:
          summary: "Prometheus gets metrics from no node. The cluster is down, or cannot be scraped."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#no-node-can-be-scraped
      # The second half is for versions without carillon_member_up.
      - alert: CarillonNodeDown
        expr: |
          avg by (job, node) (carillon_member_up) <= 0.5
            or on (job) (max by (job) (carillon_members) > max by (job) (carillon_members_alive)
              unless on (job) carillon_member_up)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.node \"A node\" }} is down or cut off. Stop no other node until it is back."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#a-node-is-down
      - alert: CarillonNodeNotScraped
        expr: avg by (job, node) (carillon_member_up) > 0.5 unless on (job, node) carillon_build_info
        for: 45s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node }} runs, but Prometheus gets no metrics from it, so most alerts cannot fire for it."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#a-node-is-not-scraped
      # The second half is for versions without carillon_shards.
      - alert: CarillonNoLeader
        expr: |
          max by (job) (carillon_shards) - max by (job) (carillon_shards_firing) > 0
            or on (job) (count by (job) (max by (job, shard) (carillon_shard_firing or 0 * carillon_shard_open) == 0)
              unless on (job) carillon_shards)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} shards have no leader that fires. carillon cluster status says why."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#the-cluster-is-not-ready
      - alert: CarillonNoMetadataLeader
        expr: max by (job) (carillon_directory_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The metadata group has no leader: no node is ready, and settings cannot be changed."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#the-cluster-is-not-ready
      - alert: CarillonRestoreUnfinished
        expr: max by (job) (carillon_restore_phase) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A restore is under way, held or cut off: writes are refused and nothing fires."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/backup.md#if-a-restore-is-interrupted
      - alert: CarillonNodeNotReady
        expr: carillon_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready. Its /readyz says why. Stop no other node meanwhile."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#a-node-is-not-ready
      # A node that keeps crashing may never be down for long enough to raise another alert.
      - alert: CarillonNodeRestarts
        expr: changes(process_start_time_seconds[15m]) >= 3 and on (job, instance) last_over_time(carillon_ready[15m])
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has restarted {{ $value }} times in 15 minutes."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#a-node-restarts-again-and-again
      - alert: CarillonPeerUnreachable
        expr: carillon_peers_unreachable > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot dial a member that runs. carillon cluster status names the pair."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#two-nodes-cannot-reach-each-other
      # Restarts change leaders too, so this waits until no node has started for as long as it looks back.
      - alert: CarillonLeadersChangeOften
        expr: |
          max by (job) (changes(carillon_shard_term[15m])) >= 5
            and on (job) max by (job) (process_start_time_seconds) == max by (job) (process_start_time_seconds offset 15m)
        labels: {severity: warning}
        annotations:
          summary: "A shard has changed its leader {{ $value }} times in 15 minutes, although no node has restarted."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#leaders-change-often

  - name: carillon-safety
    interval: 15s
    rules:
      - alert: CarillonDataDirectoryMissing
        expr: carillon_data_directory_missing == 1
        labels: {severity: critical}
        annotations:
          summary: "The data directory of {{ $labels.instance }} was deleted while it runs. Run carillon backup before you restart any node."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/replace-grow-recover.md#a-data-directory-was-deleted-under-a-running-node
      - alert: CarillonSecondCluster
        expr: carillon_second_cluster == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has created a cluster of its own while another expects it as a member. Its /readyz says what to do."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#a-node-created-a-second-cluster
      # Nodes that have all lost their disks can form a new cluster within seconds, which is empty and perfectly healthy.
      - alert: CarillonClusterIDChanged
        expr: count by (job) (group by (job, cluster_id) (last_over_time(carillon_cluster_info{cluster_id!=""}[1h]))) > 1
        labels: {severity: critical}
        annotations:
          summary: "The nodes have shown {{ $value }} cluster IDs in the last hour. A new cluster lacks the timers of the old one."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#the-cluster-id-has-changed
      - alert: CarillonReplicaFailed
        expr: max by (job, instance) (carillon_shard_failed or carillon_directory_failed) == 1
        labels: {severity: critical}
        annotations:
          summary: "A replica on {{ $labels.instance }} has failed, and stays closed until an operator acts."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#a-replica-has-failed
      - alert: CarillonReplicasDiffer
        expr: max by (job, shard) (carillon_shard_state_differs) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The replicas of shard {{ $labels.shard }} hold different timers, and no majority says which are right."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#replicas-differ
      - alert: CarillonBackupTooOld
        expr: |
          min by (job) (carillon_backup_age_seconds and carillon_backup_interval_seconds > 0)
            > 2 * max by (job) (carillon_backup_interval_seconds)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No scheduled backup has succeeded for two intervals. carillon cluster status says why."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/backup.md#if-scheduled-backups-fail
      # A single failure is tried again soon.
      - alert: CarillonBackupFailing
        expr: sum by (job) (increase(carillon_backup_failures_total[1h])) > 2
        labels: {severity: warning}
        annotations:
          summary: "Scheduled backups keep failing. carillon cluster status says why."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/backup.md#if-scheduled-backups-fail
      - alert: CarillonReplicasNotInSync
        expr: max by (job) (carillon_replicas_wanted) - max by (job) (carillon_replicas_in_sync) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} replicas are missing or behind. Stop no node until they are in sync."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#replicas-are-not-in-sync
      - alert: CarillonLogDamaged
        expr: carillon_log_damaged == 1
        labels: {severity: warning}
        annotations:
          summary: "The log of {{ $labels.instance }} is damaged, so the node cannot reclaim disk space."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#a-log-is-damaged
      - alert: CarillonMovesStuck
        expr: max by (job) (carillon_moves_stalled_seconds and carillon_directory_has_leader == 1) > 10 * 60
        labels: {severity: warning}
        annotations:
          summary: "Replica moves have made no progress for {{ $value | humanizeDuration }}. carillon cluster status says what they wait for."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#moves-are-stuck
      - alert: CarillonDomainFailureNotTolerated
        expr: max by (job) (carillon_tolerated_domain_failures) == 0 and max by (job) (carillon_failure_domains) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The loss of one failure domain would stop shards. carillon cluster status says why."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/failure-domains.md#what-the-cluster-survives
      - alert: CarillonReplacementBlocked
        expr: max by (job) (carillon_replacements_blocked) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A dead node is due to be replaced, but cannot be. carillon cluster status says why."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#a-dead-node-is-not-replaced
      - alert: CarillonDuplicateNodeID
        expr: carillon_duplicate_node_id == 1
        labels: {severity: warning}
        annotations:
          summary: "A second process tries to join under the ID of {{ $labels.instance }}. carillon cluster status names its address."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#two-processes-use-the-same-node-id
      - alert: CarillonUpgradeNotFinalized
        expr: |
          max by (job) (carillon_feature_level) < max by (job) (carillon_feature_level_supported)
            and max by (job) (carillon_members) > 0
        for: 3d
        labels: {severity: warning}
        annotations:
          summary: "The cluster has stayed at feature level {{ $value }} for three days, although nodes support a higher one."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#an-upgrade-is-not-finished
      # This is for the rarer problems, which have no alert of their own.
      - alert: CarillonStatusListsProblems
        expr: |
          min by (job) (carillon_problems) > 0
            unless on (job) ALERTS{alertname=~"Carillon.*", alertname!="CarillonStatusListsProblems", alertstate="firing", queue=""}
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The cluster's status has listed problems for half an hour. carillon doctor says what to do."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#the-status-lists-a-problem

  - name: carillon-resources
    interval: 15s
    rules:
      - alert: CarillonDiskFull
        expr: carillon_disk_low == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has less than --min-free: its shards refuse new timers."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#a-disk-is-full
      - alert: CarillonDiskFills
        expr: predict_linear(carillon_disk_free_bytes[1h], 4 * 3600) < 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "At this rate the disk of {{ $labels.instance }} is full within four hours."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#a-disk-is-full
      - alert: CarillonDiskSlow
        expr: increase(carillon_log_slow_writes_total[10m]) >= 5
        labels: {severity: warning}
        annotations:
          summary: "Writes to the disk of {{ $labels.instance }} keep taking more than half of the leader lease."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#leaders-change-often
      - alert: CarillonMemoryFull
        expr: max_over_time(carillon_memory_low[2m]) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is short of memory: its shards refuse new timers."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#memory-is-full
      - alert: CarillonMemoryFills
        expr: carillon_memory_used_bytes / (carillon_memory_limit_bytes > 0) > 0.6
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory. From 70 % on it refuses new timers."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#memory-is-full
      - alert: CarillonOpenFilesExhausted
        expr: carillon_open_files_low == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses connections for lack of file descriptors."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#the-limit-of-open-files-is-reached
      - alert: CarillonShardFull
        expr: max by (job) (carillon_max_pending_reached) == 1
        labels: {severity: critical}
        annotations:
          summary: "A shard has reached --max-pending, and refuses new timers."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#new-timers-are-rejected
      - alert: CarillonQuotaReached
        expr: sum by (job, quota) (increase(carillon_quota_refused_total{quota!="rate"}[5m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "A namespace has reached its quota of {{ $labels.quota }}, and new timers were refused. carillon namespace list shows which."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#new-timers-are-rejected
      - alert: CarillonOverloaded
        expr: |
          sum by (job, instance) (rate(carillon_shard_overloaded_total[1m])) > 0
            or sum by (job, instance) (rate(carillon_batches_refused_total[1m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} gets more calls than it can take, and refuses some."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#new-timers-are-rejected
      - alert: CarillonClockOff
        expr: abs(carillon_clock_offset_seconds) > 0.25
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value | humanizeDuration }} off. Beyond --clock-guard the node leads nothing."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#a-clock-is-wrong
      - alert: CarillonCertificateExpires
        expr: carillon_tls_expiry_seconds and carillon_tls_expires_soon == 1
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}. carillon cert renews it."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/security.md#renew-certificates

  - name: carillon-far-timers
    interval: 15s
    rules:
      - alert: CarillonFarTimersLate
        expr: carillon_cold_load_lag_seconds > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} still has timers on disk that were due {{ $value | humanizeDuration }} ago."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#far-timers-are-not-loaded-in-time
      - alert: CarillonFarTimersStalled
        expr: carillon_cold_load_stalled == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no memory for timers that are due on disk. They are late."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#far-timers-are-not-loaded-in-time
      # One failure ends before this alert fires.
      - alert: CarillonSpillsFailing
        expr: increase(carillon_cold_failures_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps failing to move timers to disk, so they fill its memory."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#far-timers-do-not-move-to-disk
      # Damage may be found before the first scrape, so that no increase would show it.
      - alert: CarillonFarTimersDamaged
        expr: carillon_cold_damaged_total > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found damage in the files of its far timers. Check its disk."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#far-timers-on-disk-are-damaged

  - name: carillon-deliveries
    interval: 15s
    rules:
      - alert: CarillonFiringLate
        expr: |
          1 - sum by (job, instance) (rate(carillon_wheel_lateness_seconds_bucket{le=~"1|1.0"}[1m]))
            / sum by (job, instance) (rate(carillon_wheel_lateness_seconds_count[1m])) > 0.1
        for: 90s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} itself fires {{ $value | humanizePercentage }} of its timers more than a second late."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#timers-are-late
      - alert: CarillonDeliveriesLate
        expr: |
          1 - sum by (job, namespace, queue) (rate(carillon_queue_lateness_seconds_bucket{le=~"10|10.0"}[5m]))
            / sum by (job, namespace, queue) (rate(carillon_queue_lateness_seconds_count[5m])) > 0.5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Most timers of the queue {{ $labels.queue }} reach a consumer more than 10 seconds late."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#timers-are-late
      - alert: CarillonOverdueGrows
        expr: |
          max by (job, namespace, queue) (carillon_queue_overdue_seconds) > 1 * 60
            > max by (job, namespace, queue) (carillon_queue_overdue_seconds offset 5m)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The queue {{ $labels.queue }} is {{ $value | humanizeDuration }} behind, and falls back: it lacks workers, or is limited or paused."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#timers-are-late
      # The counter alone would miss a queue's first dead letters if this Prometheus never saw it at 0.
      - alert: CarillonDeadLetters
        expr: |
          time() - max by (job, namespace, queue) (max_over_time(carillon_queue_last_dead_timestamp_seconds[15m])) < 15 * 60
            or sum by (job, namespace, queue) (increase(carillon_queue_dead_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Timers of the queue {{ $labels.queue }} have died. carillon dead list has their last errors."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#timers-become-dead-letters
      - alert: CarillonDeadlineMissed
        expr: sum by (job, namespace, queue) (carillon_queue_missed_timers) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} timers of the queue {{ $labels.queue }} have not succeeded in time. carillon list --missed names them."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#a-timer-has-missed-its-deadline
      - alert: CarillonSchedulesFailing
        expr: sum by (job, namespace, queue) (carillon_queue_failing_schedules) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} recurring timers of the queue {{ $labels.queue }} keep failing. carillon list --failing names them."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#timers-keep-failing
      - alert: CarillonTimersFailing
        expr: sum by (job, namespace, queue) (carillon_queue_failing_timers - carillon_queue_failing_schedules) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} timers of the queue {{ $labels.queue }} keep failing. carillon list --failing names them."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#timers-keep-failing
      - alert: CarillonLeasesLapse
        expr: |
          sum by (job) (rate(carillon_shard_leases_lapsed_total[5m])) / sum by (job) (rate(carillon_shard_fired_total[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the deliveries get no ack or nack within their lease, and are repeated."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#a-timer-is-delivered-twice
      - alert: CarillonWebhookHostFailing
        expr: max by (job) (max_over_time(carillon_webhook_hosts_failing[2m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A webhook host does not respond. carillon queue list shows whose timers wait."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#a-webhook-host-does-not-respond
      - alert: CarillonAtMostOnceLost
        expr: sum by (job, instance, reason) (increase(carillon_at_most_once_lost_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has lost at-most-once timers before it could send them ({{ $labels.reason }}). Its log names each timer."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/operations/troubleshooting.md#an-at-most-once-timer-was-lost

  # The relays of one PostgreSQL outbox share a job of their own.
  - name: carillon-outbox
    interval: 15s
    rules:
      - alert: CarillonOutboxRelayDown
        expr: group by (job) (last_over_time(carillon_outbox_active[1d])) unless on (job) carillon_outbox_active
        for: 45s
        labels: {severity: critical}
        annotations:
          summary: "Prometheus gets metrics from no outbox relay. Unless one runs, rows do not become timers."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/guides/outbox.md#run-the-relay
      - alert: CarillonOutboxDatabaseDown
        expr: max by (job) (carillon_outbox_database_up) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No relay can read the outbox. A relay's /readyz says why."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/guides/outbox.md#run-the-relay
      - alert: CarillonOutboxClusterChanged
        expr: max by (job) (carillon_outbox_cluster_changed) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The relays have found a new cluster, and send nothing. Finish its recovery, then run carillon outbox resume."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/guides/outbox.md#when-the-cluster-is-replaced
      - alert: CarillonOutboxBehind
        expr: max by (job) (carillon_outbox_oldest_row_age_seconds) > 1 * 60
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The oldest row of the outbox has waited for {{ $value | humanizeDuration }} to reach the cluster."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/guides/outbox.md#rows-that-wait
      - alert: CarillonOutboxRefusals
        expr: sum by (job) (increase(carillon_outbox_sends_total{result="refused"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "The cluster has refused rows of the outbox, so their timers do not exist."
          runbook_url: https://github.com/carillon-timers/carillon/blob/main/docs/guides/outbox.md#rows-that-are-refused
