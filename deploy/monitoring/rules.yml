# Prometheus alerting rules. Use one scrape job per cluster, with a name that starts with "callboard".
# Each runbook_url leads to the manual that the nodes serve. It starts with the external label callboard_portal; see prometheus.yml.
groups:
  - name: callboard
    rules:
      - alert: CallboardNodeDown
        expr: up{job=~"callboard.*"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not respond."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/guides/troubleshooting.html#a-node-is-down"
      - alert: CallboardNoController
        expr: sum by (job) (callboard_cluster_controller) == 0 and sum by (job) (callboard_cluster_nodes_unreachable) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The cluster has no controller, so its own alerts cannot fire either."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/guides/troubleshooting.html#the-cluster-has-no-quorum"
      - alert: CallboardNodeImpaired
        expr: max by (job, instance, cause) (callboard_cluster_node_fault) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot do its job: {{ $labels.cause }}."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/reference/cluster.html#partly-broken-nodes"
      - alert: CallboardRecordsSetAside
        expr: sum by (job, instance) (callboard_replication_set_aside_files) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} keeps committed records that the cluster has lost."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/guides/recovery.html#when-a-disk-goes-back-in-time"
      - alert: CallboardPartitionsUnavailable
        expr: max by (job) (callboard_partitions_unavailable) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions have no leader or no quorum."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/guides/troubleshooting.html#the-cluster-has-no-quorum"
      - alert: CallboardReplicasMissing
        expr: max by (job) (callboard_partitions_under_replicated) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions are under-replicated."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/guides/troubleshooting.html#a-node-is-down"
      - alert: CallboardDiskAlmostFull
        expr: callboard_disk_used_ratio > 0.9
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The disk of node {{ $labels.node }} is {{ $value | humanizePercentage }} full."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/guides/troubleshooting.html#the-disk-is-full"
      - alert: CallboardShardSaturated
        expr: callboard_shard_load_ratio > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Shard {{ $labels.shard }} of node {{ $labels.node }} is busy {{ $value | humanizePercentage }} of the time."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/guides/sizing.html#a-saturated-shard"
      - alert: CallboardMemoryFull
        expr: callboard_heap_refusing_shards > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.node }} has no memory for more {{ $labels.kind }}."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/reference/capacity.html#when-memory-is-full"
      - alert: CallboardConsumerLag
        expr: sum by (job, group) (callboard_group_lag_messages) > 100000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.group }} is {{ $value | humanize }} messages behind."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/guides/troubleshooting.html#a-group-falls-behind"
      - alert: CallboardQueueBacklog
        expr: sum by (job, queue) (callboard_queue_pending_messages) > 100000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Queue {{ $labels.queue }} has {{ $value | humanize }} pending messages."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/guides/troubleshooting.html#a-queue-is-stuck"
      - alert: CallboardDeadLetters
        expr: sum by (job, queue) (increase(callboard_queue_dead_lettered_messages_total[10m])) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Queue {{ $labels.queue }} has new dead letters."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/guides/queues.html#dead-letters"
      - alert: CallboardUnresolvedDeadLetters
        expr: max by (job, topic) (callboard_dead_letter_messages) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Topic {{ $labels.topic }} has dead letters of a queue or group that are neither redriven nor discarded."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/guides/queues.html#dead-letters"
      - alert: CallboardQueueParked
        expr: max by (job, queue) (callboard_queue_parked_messages) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Queue {{ $labels.queue }} has parked messages, which wait for an operator."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/guides/troubleshooting.html#a-queue-is-stuck"
      - alert: CallboardMessagesDiscarded
        expr: sum by (job, topic) (callboard_topic_recent_discards) > 0 or sum by (job, queue) (callboard_queue_recent_discards) > 0
        labels: { severity: warning }
        annotations:
          summary: "A limit of {{ $labels.topic }}{{ $labels.queue }} has discarded unfinished messages."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/reference/topic-settings.html#what-retention-waits-for"
      - alert: CallboardUndoGivenUp
        expr: count by (job) (callboard_undo_given_up) > 0
        labels: { severity: warning }
        annotations:
          summary: "The broker needed room, so {{ $value }} actions can no longer be undone."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/reference/undo.html#how-long-an-action-can-be-undone"
      - alert: CallboardAppNearStorageLimit
        expr: max by (job, app) (callboard_app_stored_bytes) / max by (job, app) (callboard_app_limit{limit="storedBytesMax"}) > 0.8
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "App {{ $labels.app }} stores {{ $value | humanizePercentage }} of its storedBytesMax."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/guides/apps.html#limits"
      - alert: CallboardAppNearPartitionLimit
        expr: max by (job, app) (callboard_app_partitions) / max by (job, app) (callboard_app_limit{limit="partitionsMax"}) > 0.8
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "App {{ $labels.app }} has {{ $value | humanizePercentage }} of its partitionsMax."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/guides/apps.html#limits"
      - alert: CallboardAppNearProduceRate
        expr: sum by (job, app) (rate(callboard_app_produced_bytes_total[5m])) / max by (job, app) (callboard_app_limit{limit="produceRate"}) > 0.8
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "App {{ $labels.app }} sends {{ $value | humanizePercentage }} of its produceRate."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/guides/apps.html#rates"
      - alert: CallboardAppNearFetchRate
        expr: sum by (job, app) (rate(callboard_app_consumed_bytes_total[5m])) / max by (job, app) (callboard_app_limit{limit="fetchRate"}) > 0.8
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "App {{ $labels.app }} reads {{ $value | humanizePercentage }} of its fetchRate."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/guides/apps.html#rates"
      - alert: CallboardAppFull
        expr: max by (job, app) (callboard_app_full) > 0
        labels: { severity: critical }
        annotations:
          summary: "App {{ $labels.app }} has reached its storedBytesMax, and refuses new messages."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/reference/symptoms.html#an-app-is-full"
      - alert: CallboardServerErrors
        expr: sum by (job, code) (rate(callboard_request_errors_total{code=~"INTERNAL|STORAGE_FAILED|DATA_DAMAGED|DISK_FULL|OVERLOADED|TIMED_OUT|NOT_ENOUGH_REPLICAS"}[5m])) * 60 > 10
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Requests are failing with {{ $labels.code }}."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/guides/monitoring.html#refusals"
      - alert: CallboardActorsCrashing
        expr: sum by (job, instance) (increase(callboard_actor_crashes_total[10m])) > 5
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Actors keep crashing on {{ $labels.instance }}; see its log."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/guides/troubleshooting.html"
      - alert: CallboardPluginDown
        expr: max by (job, instance, plugin) (callboard_plugin_failing) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Plugin {{ $labels.plugin }} is down or stalled on {{ $labels.instance }}; see callboard plugin list."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/reference/symptoms.html#a-plugin-or-connector-fails"
      - alert: CallboardConnectorFailing
        expr: max by (job, instance, connector) (callboard_connector_failing) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Connector {{ $labels.connector }} is retrying, invalid or mismatched on {{ $labels.instance }}; see callboard connector list."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/reference/symptoms.html#a-plugin-or-connector-fails"
      - alert: CallboardCertificateExpiring
        expr: min by (job, instance, setting) (callboard_certificate_expiry_seconds) < 1209600
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The certificate in {{ $labels.setting }} of {{ $labels.instance }} expires within 14 days."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/guides/tls.html#renewing-a-certificate"
      - alert: CallboardStoreFailing
        expr: max by (job, instance) (callboard_remote_store_failing_seconds) > 10
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot use the remote store, or some of its objects."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/guides/remote-storage.html#when-something-fails"
      - alert: CallboardDiskSlow
        expr: max by (job, instance) (callboard_disk_write_seconds) > 0.1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Durable writes of {{ $labels.instance }} take {{ $value | humanizeDuration }}."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/guides/slow-disks.html#when-a-disk-goes-bad"
      - alert: CallboardDiskStalled
        expr: max by (job, instance) (callboard_disk_stall_seconds) > 10
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} has not completed a write for {{ $value | humanizeDuration }}."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/guides/slow-disks.html#when-a-disk-goes-bad"
      - alert: CallboardClockSkewed
        expr: abs(callboard_clock_skew_seconds) > 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the broker's time."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/guides/clocks.html#when-the-alert-fires"
      - alert: CallboardBackupOverdue
        expr: min by (job) (callboard_backup_age_seconds) > 93600
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The last backup was finished {{ $value | humanizeDuration }} ago."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/guides/backup.html#a-nightly-job"
      - alert: CallboardMirrorFailing
        expr: max by (job, mirror, cause) (callboard_mirror_problems) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Mirror {{ $labels.mirror }} has the problem {{ $labels.cause }}; see callboard mirror status."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/reference/mirrors.html#problems"
      - alert: CallboardMirrorLag
        expr: max by (job, mirror) (callboard_mirror_lag_seconds) > 300
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Mirror {{ $labels.mirror }} is {{ $value | humanizeDuration }} behind its source."
          runbook_url: "{{ $externalLabels.callboard_portal }}/docs/reference/mirrors.html#what-a-disaster-would-cost"
