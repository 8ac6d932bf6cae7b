# Alerts. docs/runbook.md has a section for each, with its meaning and what to do.
groups:
  - name: availability
    rules:
      - alert: TargetDown
        expr: up == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus"
          runbook_url: docs/runbook.md#targetdown
      - alert: NotReady
        expr: haproxy_server_status{proxy=~"gateways|storage-nodes", state="UP"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.server }} is not ready: /ready fails or does not answer"
          runbook_url: docs/runbook.md#notready
      # A node may need some minutes to catch up after a restart.
      - alert: NodeNotReady
        expr: ursula_node_ready == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has not been ready for 5 minutes"
          runbook_url: docs/runbook.md#nodenotready
      - alert: NoLeader
        expr: >
          ursula_gateway_groups_leaderless > 0 or rate(ursula_gateway_leader_probes_total[30s]) > 1
          or max by (job, instance) (ursula_node_raft_leaderless) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reports a group without a leader"
          runbook_url: docs/runbook.md#noleader
      - alert: GatewayLinkBroken
        expr: ursula_gateway_node_forwarded == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot reach node {{ $labels.node }}, and goes through another node"
          runbook_url: docs/runbook.md#gatewaylinkbroken
      # All nodes report the same values. A cluster passes through such placements while nodes are added or get their zones.
      - alert: WeakPlacement
        expr: max by (job, cause) (ursula_node_placement_problems) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "the placement of the groups has a weakness: {{ $labels.cause }}"
          runbook_url: docs/runbook.md#weakplacement
      - alert: RestartsOften
        expr: changes(process_start_time_seconds{job=~"gateways|storage-nodes"}[15m]) >= 3
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has started {{ $value }} times within 15 minutes"
          runbook_url: docs/runbook.md#restartsoften
      # Certificates for clients, and for connections between processes. 0 means that there is none.
      - alert: CertificateExpires
        expr: >
          min by (job, instance) ({__name__=~"ursula_.*certificate_expires_timestamp_seconds"} > 0) - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "a certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          runbook_url: docs/runbook.md#certificateexpires

  - name: requests
    rules:
      - alert: ServerErrors
        expr: >
          sum by (job, instance) (rate(ursula_gateway_requests_total{status=~"5..|424", operation!="probe"}[2m]))
          / sum by (job, instance) (rate(ursula_gateway_requests_total{operation!="probe"}[2m])) > 0.01
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | humanizePercentage }} of requests to {{ $labels.instance }} fail with 5xx or 424"
          runbook_url: docs/runbook.md#servererrors
      - alert: OpsRefused
        expr: >
          sum by (job, instance) (rate(ursula_node_refused_overloaded_total[2m])
          + rate(ursula_node_refused_memory_total[2m]) + rate(ursula_node_refused_store_total[2m])) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses {{ $value | humanize }} ops per second"
          runbook_url: docs/runbook.md#opsrefused
      - alert: WorkWaits
        expr: ursula_gateway_subscription_oldest_wake_seconds > 300
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "a subscription has waited {{ $value | humanizeDuration }} for a worker"
          runbook_url: docs/runbook.md#workwaits
      # With the default attempts, an event that keeps failing becomes a dead letter within 13 minutes, and raises no alert.
      # One gateway reports all backlogs. The range and `max` keep the alert as it is while another gateway takes over.
      - alert: BacklogOld
        expr: >
          max by (job, bucket, subscription)
          (max_over_time(ursula_gateway_subscription_backlog_age_seconds{subscription!="(others)"}[2m])) > 900
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "an event has waited {{ $value | humanizeDuration }} for {{ $labels.subscription }} in {{ $labels.bucket }}"
          runbook_url: docs/runbook.md#backlogold
      # A busy subscription always has some events that are retried. That is no failure while most leases succeed.
      - alert: SubscriptionFails
        expr: >
          max(ursula_gateway_subscriptions_stuck) > 0
          or max(ursula_gateway_subscriptions_failing) > 0
          unless sum(rate(ursula_gateway_subscription_claims_total[2m]))
          > 2 * sum(rate(ursula_gateway_subscription_wakes_without_progress_total[2m]))
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "subscriptions with the status failed: {{ $value }}"
          runbook_url: docs/runbook.md#subscriptionfails
      - alert: WorkMissed
        expr: max(ursula_gateway_subscriptions_with_missed_work) > 0
        labels: { severity: warning }
        annotations:
          summary: "subscriptions whose work was removed unhandled: {{ $value }}"
          runbook_url: docs/runbook.md#workmissed
      # The gauge sees timers that do not fire, and the histogram those that fire between two scrapes.
      - alert: TimersLate
        expr: >
          max by (job, instance) (ursula_node_timers_overdue_seconds) > 1
          or histogram_quantile(0.99,
          sum by (job, instance, le) (rate(ursula_node_timer_lateness_seconds_bucket[1m]))) > 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "timers at {{ $labels.instance }} are {{ $value | humanizeDuration }} late"
          runbook_url: docs/runbook.md#timerslate
      - alert: QueueNearBound
        # A single bucket is refused at three quarters.
        expr: ursula:queue_fill:ratio > 0.7
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: the queue '{{ $labels.queue }}' is {{ $value | humanizePercentage }} full"
          runbook_url: docs/runbook.md#queuenearbound

  - name: replicas
    rules:
      - alert: ReplicaCutOff
        expr: ursula_node_peer_links < 2 * scalar(count(up{job="storage-nodes"}) - 1)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has only {{ $value }} links to other nodes; two per node are expected"
          runbook_url: docs/runbook.md#replicacutoff
      - alert: ReplicaDamaged
        expr: ursula_node_refused_replicas > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "damaged or refused replicas on {{ $labels.instance }}: {{ $value }}"
          runbook_url: docs/runbook.md#replicadamaged
      - alert: ReplicaLags
        expr: max by (job, instance) (ursula_node_raft_replication_lag_entries) > 1000
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "a replica is {{ $value | humanize }} entries behind its leader {{ $labels.instance }}"
          runbook_url: docs/runbook.md#replicalags

      - alert: UnfitToLead
        expr: ursula_node_unfit_to_lead{reason!~"disk_full|clock_wrong"} == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} gives up leadership where another node can lead: {{ $labels.reason }}"
          runbook_url: docs/runbook.md#unfittolead
      - alert: ClockWrong
        expr: abs(ursula_node_clock_ahead_seconds) > 5 or abs(ursula_node_clock_jumped_seconds) > 0
        for: 20s
        labels: { severity: warning }
        annotations:
          summary: "the clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}"
          runbook_url: docs/runbook.md#clockwrong
      - alert: GroupTimeAhead
        expr: max by (job, group) (ursula_node_group_ahead_seconds) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "the time of group {{ $labels.group }} is {{ $value | humanizeDuration }} ahead of the clocks"
          runbook_url: docs/runbook.md#grouptimeahead

  - name: disks
    rules:
      - alert: DiskNearlyFull
        expr: >
          rate(ursula_node_refused_disk_total[2m]) > 0
          or max by (job, instance) (ursula_node_unfit_to_lead{reason="disk_full"}) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses appends: its disk has less than disk_reserve_bytes free"
          runbook_url: docs/runbook.md#disknearlyfull
      - alert: LogSlow
        expr: >
          histogram_quantile(0.99, sum by (job, instance, le) (rate(ursula_node_log_sync_seconds_bucket[1m]))) > 0.25
          or max by (job, instance) (ursula_node_log_sync_age_seconds) > 1
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} needs {{ $value | humanizeDuration }} to sync its log"
          runbook_url: docs/runbook.md#logslow
      - alert: TablesFailing
        expr: increase(ursula_node_table_failures_total[1m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot read or write its tables of streams"
          runbook_url: docs/runbook.md#tablesfailing

  - name: object store
    rules:
      - alert: StoreFailing
        expr: ursula_node_store_failing == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "requests of {{ $labels.instance }} to the object store fail"
          runbook_url: docs/runbook.md#storefailing
      - alert: HistoryLags
        expr: >
          sum by (job, instance) (ursula_node_offload_lag_bytes) > 256 * 1024 * 1024
          and sum by (job, instance) (deriv(ursula_node_offload_lag_bytes[5m])) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanize1024 }}B at {{ $labels.instance }} are not offloaded yet, and the lag grows"
          runbook_url: docs/runbook.md#historylags
      - alert: BackupDamaged
        expr: sum by (job, instance) (ursula_node_store_damaged_objects) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot repair {{ $value }} missing or damaged objects in the object store"
          runbook_url: docs/runbook.md#backupdamaged
      - alert: ErasureOverdue
        expr: max by (job) (ursula_node_erasures_overdue_seconds) > 0
        labels: { severity: critical }
        annotations:
          summary: "an erasure is not done {{ $value | humanizeDuration }} after its deadline"
          runbook_url: docs/runbook.md#erasureoverdue
      - alert: WritesStopped
        expr: max by (job) (ursula_node_writes_stopped) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "writes have been stopped for an hour"
          runbook_url: docs/runbook.md#writesstopped
      - alert: HistoryDamaged
        expr: increase(ursula_node_pack_damaged_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} read data with a wrong checksum from the object store"
          runbook_url: docs/runbook.md#historydamaged
