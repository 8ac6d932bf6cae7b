# `promtool test rules alerts_test.yml`: for each alert a series that fires, the same too early, and a series that must not fire.
rule_files: [queues.yml, alerts.yml]
evaluation_interval: 5s

tests:
  - name: TargetDown
    interval: 5s
    input_series:
      - { series: 'up{job="gateways", instance="a"}', values: "1x6 0x30" }
      - { series: 'up{job="gateways", instance="b"}', values: "1x6 0x3 1x30" }
    alert_rule_test:
      - { alertname: TargetDown, eval_time: 50s }
      - alertname: TargetDown
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: critical, job: gateways, instance: a }
            exp_annotations: { summary: a does not answer Prometheus, runbook_url: "docs/runbook.md#targetdown" }

  - name: NotReady ignores other backends of the load balancer
    interval: 5s
    input_series:
      - { series: 'haproxy_server_status{proxy="storage-nodes", server="storage-node-1", state="UP"}', values: "0x30" }
      - { series: 'haproxy_server_status{proxy="storage-nodes", server="storage-node-1", state="DOWN"}', values: "1x30" }
      - { series: 'haproxy_server_status{proxy="gateways", server="gateway-1", state="UP"}', values: "1x30" }
      - { series: 'haproxy_server_status{proxy="other", server="other", state="UP"}', values: "0x30" }
    alert_rule_test:
      - { alertname: NotReady, eval_time: 55s }
      - alertname: NotReady
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: critical, proxy: storage-nodes, server: storage-node-1, state: UP }
            exp_annotations:
              summary: "storage-node-1 is not ready: /ready fails or does not answer"
              runbook_url: docs/runbook.md#notready

  - name: GatewayLinkBroken names both ends, and ignores a short break
    interval: 5s
    input_series:
      - { series: 'ursula_gateway_node_forwarded{job="gateways", instance="a", node="1"}', values: "0x30" }
      - { series: 'ursula_gateway_node_forwarded{job="gateways", instance="a", node="2"}', values: "1x30" }
      - { series: 'ursula_gateway_node_forwarded{job="gateways", instance="b", node="2"}', values: "0x18 1x8 0x4" }
    alert_rule_test:
      - { alertname: GatewayLinkBroken, eval_time: 55s }
      - alertname: GatewayLinkBroken
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: warning, job: gateways, instance: a, node: "2" }
            exp_annotations:
              summary: a cannot reach node 2, and goes through another node
              runbook_url: docs/runbook.md#gatewaylinkbroken

  - name: NodeNotReady ignores a restart
    interval: 5s
    input_series:
      - { series: 'ursula_node_ready{job="storage-nodes", instance="a"}', values: "0x80" }
      - { series: 'ursula_node_ready{job="storage-nodes", instance="b"}', values: "0x40 1x40" }
    alert_rule_test:
      - { alertname: NodeNotReady, eval_time: 4m }
      - alertname: NodeNotReady
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: critical, job: storage-nodes, instance: a }
            exp_annotations: { summary: a has not been ready for 5 minutes, runbook_url: "docs/runbook.md#nodenotready" }

  - name: ReplicaDamaged ignores a short recovery
    interval: 5s
    input_series:
      - { series: 'ursula_node_refused_replicas{job="storage-nodes", instance="a"}', values: "2x30" }
      - { series: 'ursula_node_refused_replicas{job="storage-nodes", instance="b"}', values: "9x4 0x26" }
    alert_rule_test:
      - { alertname: ReplicaDamaged, eval_time: 50s }
      - alertname: ReplicaDamaged
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: critical, job: storage-nodes, instance: a }
            exp_annotations: { summary: "damaged or refused replicas on a: 2", runbook_url: "docs/runbook.md#replicadamaged" }

  - name: NoLeader ignores the probes of a leader change
    interval: 5s
    input_series:
      - { series: 'ursula_gateway_leader_probes_total{job="gateways", instance="a"}', values: "0+50x30" }
      - { series: 'ursula_gateway_leader_probes_total{job="gateways", instance="b"}', values: "0x5 200x30" }
      - { series: 'ursula_gateway_groups_leaderless{job="gateways", instance="a"}', values: "0x30" }
      - { series: 'ursula_gateway_groups_leaderless{job="gateways", instance="c"}', values: "1x30" }
      - { series: 'ursula_node_raft_leaderless{job="storage-nodes", instance="n", group="1"}', values: "0x30" }
      - { series: 'ursula_node_raft_leaderless{job="storage-nodes", instance="n", group="2"}', values: "1x30" }
      - { series: 'ursula_node_raft_leaderless{job="storage-nodes", instance="m", group="2"}', values: "0x5 1 0x24" }
    alert_rule_test:
      - { alertname: NoLeader, eval_time: 50s }
      - alertname: NoLeader
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: critical, job: gateways, instance: a }
            exp_annotations:
              summary: a reports a group without a leader
              runbook_url: docs/runbook.md#noleader
          - exp_labels: { severity: critical, job: gateways, instance: c }
            exp_annotations:
              summary: c reports a group without a leader
              runbook_url: docs/runbook.md#noleader
          - exp_labels: { severity: critical, job: storage-nodes, instance: n }
            exp_annotations:
              summary: n reports a group without a leader
              runbook_url: docs/runbook.md#noleader

  - name: WeakPlacement fires once for all nodes, and ignores a change of the members
    interval: 1m
    input_series:
      - { series: 'ursula_node_placement_problems{job="storage-nodes", instance="a", cause="replicas_share_zone"}', values: "2x20" }
      - { series: 'ursula_node_placement_problems{job="storage-nodes", instance="b", cause="replicas_share_zone"}', values: "2x20" }
      - { series: 'ursula_node_placement_problems{job="storage-nodes", instance="a", cause="too_few_groups"}', values: "1x5 0x15" }
    alert_rule_test:
      - { alertname: WeakPlacement, eval_time: 14m }
      - alertname: WeakPlacement
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: warning, job: storage-nodes, cause: replicas_share_zone }
            exp_annotations:
              summary: "the placement of the groups has a weakness: replicas_share_zone"
              runbook_url: docs/runbook.md#weakplacement

  - name: WorkWaits
    interval: 5s
    input_series:
      - { series: 'ursula_gateway_subscription_oldest_wake_seconds{job="gateways", instance="a"}', values: "240+5x30" }
      - { series: 'ursula_gateway_subscription_oldest_wake_seconds{job="gateways", instance="b"}', values: "0x30" }
    alert_rule_test:
      - { alertname: WorkWaits, eval_time: 60s }
      - alertname: WorkWaits
        eval_time: 140s
        exp_alerts:
          - exp_labels: { severity: warning, job: gateways, instance: a }
            exp_annotations:
              summary: a subscription has waited 6m 20s for a worker
              runbook_url: docs/runbook.md#workwaits

  - name: BacklogOld ignores a large backlog that moves, and an event that becomes a dead letter
    interval: 1m
    input_series:
      - series: 'ursula_gateway_subscription_backlog_age_seconds{job="gateways", instance="a", bucket="shop", subscription="mail"}'
        values: "0+60x25 0x5"
      - series: 'ursula_gateway_subscription_backlog_age_seconds{job="gateways", instance="a", bucket="shop", subscription="busy"}'
        values: "600x30"
      - series: 'ursula_gateway_subscription_backlog_age_seconds{job="gateways", instance="a", bucket="shop", subscription="dead-letter"}'
        values: "0+60x13 0x17"
      - series: 'ursula_gateway_subscription_backlog_age_seconds{job="gateways", instance="a", bucket="(others)", subscription="(others)"}'
        values: "0+60x30"
    alert_rule_test:
      - { alertname: BacklogOld, eval_time: 20m }
      - alertname: BacklogOld
        eval_time: 22m
        exp_alerts:
          - exp_labels: { severity: warning, job: gateways, bucket: shop, subscription: mail }
            exp_annotations:
              summary: an event has waited 22m 0s for mail in shop
              runbook_url: docs/runbook.md#backlogold
      - { alertname: BacklogOld, eval_time: 28m }

  - name: BacklogOld stays one alert while the reporting gateway changes, with a gap or an overlap
    interval: 30s
    input_series:
      - series: 'ursula_gateway_subscription_backlog_age_seconds{job="gateways", instance="a", bucket="shop", subscription="mail"}'
        values: "1200+30x5 stale _x9 1680+30x4"
      - series: 'ursula_gateway_subscription_backlog_age_seconds{job="gateways", instance="b", bucket="shop", subscription="mail"}'
        values: "_x8 1440+30x4 stale"
    alert_rule_test:
      - alertname: BacklogOld
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, job: gateways, bucket: shop, subscription: mail }
            exp_annotations:
              summary: an event has waited 25m 0s for mail in shop
              runbook_url: docs/runbook.md#backlogold
      - alertname: BacklogOld
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: warning, job: gateways, bucket: shop, subscription: mail }
            exp_annotations:
              summary: an event has waited 26m 0s for mail in shop
              runbook_url: docs/runbook.md#backlogold
      - alertname: BacklogOld
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: warning, job: gateways, bucket: shop, subscription: mail }
            exp_annotations:
              summary: an event has waited 28m 0s for mail in shop
              runbook_url: docs/runbook.md#backlogold

  - name: TimersLate sees stuck and late timers, and ignores a short burst
    interval: 5s
    input_series:
      - { series: 'ursula_node_timers_overdue_seconds{instance="stuck", core="0"}', values: "30x60" }
      - { series: 'ursula_node_timers_overdue_seconds{instance="stuck", core="1"}', values: "5x60" }
      - { series: 'ursula_node_timers_overdue_seconds{instance="late", core="0"}', values: "0x60" }
      - { series: 'ursula_node_timers_overdue_seconds{instance="burst", core="0"}', values: "0x18 5+5x8 0x30" }
      - { series: 'ursula_node_timer_lateness_seconds_bucket{instance="late", le="1"}', values: "0x60" }
      - { series: 'ursula_node_timer_lateness_seconds_bucket{instance="late", le="2.5"}', values: "0+99x60" }
      - { series: 'ursula_node_timer_lateness_seconds_bucket{instance="late", le="+Inf"}', values: "0+100x60" }
      - { series: 'ursula_node_timer_lateness_seconds_bucket{instance="burst", le="1"}', values: "0x60" }
      - { series: 'ursula_node_timer_lateness_seconds_bucket{instance="burst", le="2.5"}', values: "0x60" }
      - { series: 'ursula_node_timer_lateness_seconds_bucket{instance="burst", le="+Inf"}', values: "0x18 900x40" }
      - { series: 'ursula_node_timer_lateness_seconds_bucket{instance="prompt", le="1"}', values: "0+999x60" }
      - { series: 'ursula_node_timer_lateness_seconds_bucket{instance="prompt", le="2.5"}', values: "0+1000x60" }
      - { series: 'ursula_node_timer_lateness_seconds_bucket{instance="prompt", le="+Inf"}', values: "0+1000x60" }
      - { series: 'ursula_node_timer_lateness_seconds_bucket{instance="unused", le="1"}', values: "0x60" }
      - { series: 'ursula_node_timer_lateness_seconds_bucket{instance="unused", le="2.5"}', values: "0x60" }
      - { series: 'ursula_node_timer_lateness_seconds_bucket{instance="unused", le="+Inf"}', values: "0x60" }
    alert_rule_test:
      - { alertname: TimersLate, eval_time: 115s }
      - alertname: TimersLate
        eval_time: 135s
        exp_alerts: &late_timers
          - exp_labels: { severity: warning, instance: stuck }
            exp_annotations: { summary: timers at stuck are 30s late, runbook_url: "docs/runbook.md#timerslate" }
          - exp_labels: { severity: warning, instance: late }
            exp_annotations: { summary: timers at late are 2.5s late, runbook_url: "docs/runbook.md#timerslate" }
      - { alertname: TimersLate, eval_time: 4m, exp_alerts: *late_timers }

  - name: WorkMissed, until the count is cleared
    interval: 5s
    input_series:
      - { series: 'ursula_gateway_subscriptions_with_missed_work{job="gateways", instance="a"}', values: "0x23 1x23 0x40" }
    alert_rule_test:
      - { alertname: WorkMissed, eval_time: 1m }
      - alertname: WorkMissed
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "subscriptions whose work was removed unhandled: 1"
              runbook_url: docs/runbook.md#workmissed
      - { alertname: WorkMissed, eval_time: 6m }

  - name: SubscriptionFails, also when another gateway takes over
    interval: 5s
    input_series:
      - { series: 'ursula_gateway_subscriptions_failing{job="gateways", instance="a"}', values: "2x39 0x40" }
      - { series: 'ursula_gateway_subscriptions_failing{job="gateways", instance="b"}', values: "0x39 2x40" }
    alert_rule_test:
      - { alertname: SubscriptionFails, eval_time: 4m }
      - alertname: SubscriptionFails
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "subscriptions with the status failed: 2"
              runbook_url: docs/runbook.md#subscriptionfails

  - name: SubscriptionFails for a stuck subscription or if most leases fail, but not for some retries
    interval: 5s
    input_series:
      - { series: 'ursula_gateway_subscriptions_failing{job="gateways", instance="a"}', values: "1x480" }
      - { series: 'ursula_gateway_subscriptions_stuck{job="gateways", instance="a"}', values: "0x119 1x119 0x240" }
      - { series: 'ursula_gateway_subscription_claims_total{job="gateways", instance="a"}', values: "0+10x480" }
      - series: 'ursula_gateway_subscription_wakes_without_progress_total{job="gateways", instance="a"}'
        values: "0+1x359 360+9x120"
    alert_rule_test:
      - { alertname: SubscriptionFails, eval_time: 9m }
      - alertname: SubscriptionFails
        eval_time: 19m
        exp_alerts: &one_fails
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "subscriptions with the status failed: 1"
              runbook_url: docs/runbook.md#subscriptionfails
      - { alertname: SubscriptionFails, eval_time: 29m }
      - { alertname: SubscriptionFails, eval_time: 39m, exp_alerts: *one_fails }

  - name: RestartsOften with three starts, but not with one
    interval: 5s
    input_series:
      - { series: 'process_start_time_seconds{job="gateways", instance="a"}', values: "5x9 50x9 100x9 150x9" }
      - { series: 'process_start_time_seconds{job="storage-nodes", instance="n"}', values: "5x9 50x9 100x9 150x9" }
      - { series: 'process_start_time_seconds{job="storage-nodes", instance="m"}', values: "5x9 50x30" }
    alert_rule_test:
      - alertname: RestartsOften
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: warning, job: gateways, instance: a }
            exp_annotations:
              summary: a has started 3 times within 15 minutes
              runbook_url: docs/runbook.md#restartsoften
          - exp_labels: { severity: warning, job: storage-nodes, instance: n }
            exp_annotations:
              summary: n has started 3 times within 15 minutes
              runbook_url: docs/runbook.md#restartsoften

  - name: CertificateExpires 14 days before, and not without a certificate
    interval: 5s
    input_series:
      - { series: 'ursula_gateway_certificate_expires_timestamp_seconds{job="gateways", instance="a"}', values: "1209700x60" }
      - { series: 'ursula_gateway_certificate_expires_timestamp_seconds{job="gateways", instance="b"}', values: "0x60" }
      - { series: 'ursula_gateway_certificate_expires_timestamp_seconds{job="gateways", instance="c"}', values: "9999999x60" }
    alert_rule_test:
      - { alertname: CertificateExpires, eval_time: 30s }
      - alertname: CertificateExpires
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: warning, job: gateways, instance: a }
            exp_annotations:
              summary: a certificate of a expires in 13d 23h 57m 40s
              runbook_url: docs/runbook.md#certificateexpires

  - name: ServerErrors with 5 % of errors, but not with 0.1 %
    interval: 5s
    input_series:
      - { series: 'ursula_gateway_requests_total{job="gateways", instance="a", operation="append", status="204"}', values: "0+95x60" }
      - { series: 'ursula_gateway_requests_total{job="gateways", instance="a", operation="append", status="503"}', values: "0+5x60" }
      - { series: 'ursula_gateway_requests_total{job="gateways", instance="b", operation="append", status="204"}', values: "0+999x60" }
      - { series: 'ursula_gateway_requests_total{job="gateways", instance="b", operation="read", status="504"}', values: "0+1x60" }
      - { series: 'ursula_gateway_requests_total{job="gateways", instance="b", operation="probe", status="503"}', values: "0+900x60" }
    alert_rule_test:
      - { alertname: ServerErrors, eval_time: 45s }
      - alertname: ServerErrors
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: critical, job: gateways, instance: a }
            exp_annotations: { summary: 5% of requests to a fail with 5xx or 424, runbook_url: "docs/runbook.md#servererrors" }

  - name: OpsRefused adds up reasons; DiskNearlyFull has the reason of the disk
    interval: 5s
    input_series:
      - { series: 'ursula_node_refused_overloaded_total{job="storage-nodes", instance="n"}', values: "0+5x60" }
      - { series: 'ursula_node_refused_memory_total{job="storage-nodes", instance="n"}', values: "0+5x60" }
      - { series: 'ursula_node_refused_store_total{job="storage-nodes", instance="n"}', values: "0x60" }
      - { series: 'ursula_node_refused_overloaded_total{job="storage-nodes", instance="m"}', values: "7x60" }
      - { series: 'ursula_node_refused_memory_total{job="storage-nodes", instance="m"}', values: "0x60" }
      - { series: 'ursula_node_refused_store_total{job="storage-nodes", instance="m"}', values: "0x60" }
      - { series: 'ursula_node_refused_disk_total{job="storage-nodes", instance="m"}', values: "0+5x60" }
      - { series: 'ursula_node_unfit_to_lead{job="storage-nodes", instance="m", reason="disk_full"}', values: "1x60" }
      - { series: 'ursula_node_unfit_to_lead{job="storage-nodes", instance="n", reason="disk_full"}', values: "0x60" }
    alert_rule_test:
      - { alertname: OpsRefused, eval_time: 45s }
      - alertname: OpsRefused
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: warning, job: storage-nodes, instance: n }
            exp_annotations: { summary: n refuses 2 ops per second, runbook_url: "docs/runbook.md#opsrefused" }
      - alertname: DiskNearlyFull
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: critical, job: storage-nodes, instance: m }
            exp_annotations:
              summary: "m refuses appends: its disk has less than disk_reserve_bytes free"
              runbook_url: docs/runbook.md#disknearlyfull

  - name: QueueNearBound
    interval: 5s
    input_series:
      - { series: 'ursula_gateway_upload_bytes{job="gateways", instance="a"}', values: "90x30" }
      - { series: 'ursula_gateway_upload_budget_bytes{job="gateways", instance="a"}', values: "100x30" }
      - { series: 'ursula_gateway_page_bytes{job="gateways", instance="a"}', values: "60x30" }
      - { series: 'ursula_gateway_page_budget_bytes{job="gateways", instance="a"}', values: "100x30" }
      - { series: 'ursula_node_mailbox_requests{job="storage-nodes", instance="n", core="0"}', values: "128x30" }
      - { series: 'ursula_node_mailbox_requests{job="storage-nodes", instance="n", core="1"}', values: "0x30" }
      - { series: 'ursula_node_mailbox_requests{job="storage-nodes", instance="m", core="0"}', values: "128x3 0x30" }
    alert_rule_test:
      - { alertname: QueueNearBound, eval_time: 30s }
      - alertname: QueueNearBound
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: warning, job: gateways, instance: a, queue: bodies of requests, setting: upload_bytes_max }
            exp_annotations:
              summary: "a: the queue 'bodies of requests' is 90% full"
              runbook_url: docs/runbook.md#queuenearbound
          - exp_labels: { severity: warning, job: storage-nodes, instance: n, queue: mailbox, setting: cores }
            exp_annotations:
              summary: "n: the queue 'mailbox' is 100% full"
              runbook_url: docs/runbook.md#queuenearbound

  - name: ReplicaCutOff and ReplicaLags with three nodes
    interval: 5s
    input_series:
      - { series: 'up{job="storage-nodes", instance="n"}', values: "1x60" }
      - { series: 'up{job="storage-nodes", instance="m"}', values: "1x60" }
      - { series: 'up{job="storage-nodes", instance="o"}', values: "0x60" }
      - { series: 'ursula_node_peer_links{job="storage-nodes", instance="n"}', values: "2x60" }
      - { series: 'ursula_node_peer_links{job="storage-nodes", instance="m"}', values: "4x60" }
      - { series: 'ursula_node_raft_replication_lag_entries{job="storage-nodes", instance="n", group="1"}', values: "0 5000x60" }
      - { series: 'ursula_node_raft_replication_lag_entries{job="storage-nodes", instance="n", group="2"}', values: "0x60" }
      - { series: 'ursula_node_raft_replication_lag_entries{job="storage-nodes", instance="m", group="3"}', values: "5000 0 5000 0x60" }
    alert_rule_test:
      - { alertname: ReplicaCutOff, eval_time: 30s }
      - alertname: ReplicaCutOff
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: warning, job: storage-nodes, instance: n }
            exp_annotations:
              summary: "n has only 2 links to other nodes; two per node are expected"
              runbook_url: docs/runbook.md#replicacutoff
      - alertname: ReplicaLags
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: warning, job: storage-nodes, instance: n }
            exp_annotations:
              summary: a replica is 5k entries behind its leader n
              runbook_url: docs/runbook.md#replicalags

  - name: UnfitToLead, and ClockWrong for a clock that differs or jumped
    interval: 5s
    input_series:
      - { series: 'ursula_node_unfit_to_lead{job="storage-nodes", instance="n", reason="disk_hangs"}', values: "1x30" }
      - { series: 'ursula_node_unfit_to_lead{job="storage-nodes", instance="m", reason="clock_wrong"}', values: "1x30" }
      - { series: 'ursula_node_unfit_to_lead{job="storage-nodes", instance="o", reason="disk_hangs"}', values: "1x3 0x30" }
      - { series: 'ursula_node_clock_ahead_seconds{job="storage-nodes", instance="m"}', values: "-60x30" }
      - { series: 'ursula_node_clock_ahead_seconds{job="storage-nodes", instance="n"}', values: "0.2x30" }
      - { series: 'ursula_node_clock_jumped_seconds{job="storage-nodes", instance="n"}', values: "0x30" }
      - { series: 'ursula_node_clock_jumped_seconds{job="storage-nodes", instance="o"}', values: "3600x30" }
    alert_rule_test:
      - { alertname: UnfitToLead, eval_time: 30s }
      - { alertname: ClockWrong, eval_time: 10s }
      - alertname: UnfitToLead
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: warning, job: storage-nodes, instance: n, reason: disk_hangs }
            exp_annotations:
              summary: "n gives up leadership where another node can lead: disk_hangs"
              runbook_url: docs/runbook.md#unfittolead
      - alertname: ClockWrong
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: warning, job: storage-nodes, instance: m }
            exp_annotations: { summary: the clock of m is off by 1m 0s, runbook_url: "docs/runbook.md#clockwrong" }
          - exp_labels: { severity: warning, job: storage-nodes, instance: o }
            exp_annotations: { summary: the clock of o is off by 1h 0m 0s, runbook_url: "docs/runbook.md#clockwrong" }

  - name: GroupTimeAhead, unless a clock was behind only for a moment
    interval: 5s
    input_series:
      - { series: 'ursula_node_group_ahead_seconds{job="storage-nodes", instance="n", group="1"}', values: "3600x30" }
      - { series: 'ursula_node_group_ahead_seconds{job="storage-nodes", instance="m", group="1"}', values: "0x30" }
      - { series: 'ursula_node_group_ahead_seconds{job="storage-nodes", instance="n", group="2"}', values: "0x18 60x6 0x6" }
    alert_rule_test:
      - alertname: GroupTimeAhead
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: warning, job: storage-nodes, group: "1" }
            exp_annotations:
              summary: the time of group 1 is 1h 0m 0s ahead of the clocks
              runbook_url: docs/runbook.md#grouptimeahead

  - name: LogSlow for a slow and for a hanging disk, but not for one slow batch
    interval: 5s
    input_series:
      - { series: 'ursula_node_log_sync_seconds_bucket{job="storage-nodes", instance="n", le="0.25"}', values: "0+90x30" }
      - { series: 'ursula_node_log_sync_seconds_bucket{job="storage-nodes", instance="n", le="0.5"}', values: "0+100x30" }
      - { series: 'ursula_node_log_sync_seconds_bucket{job="storage-nodes", instance="n", le="+Inf"}', values: "0+100x30" }
      - { series: 'ursula_node_log_sync_seconds_bucket{job="storage-nodes", instance="m", le="0.25"}', values: "0+999x30" }
      - { series: 'ursula_node_log_sync_seconds_bucket{job="storage-nodes", instance="m", le="0.5"}', values: "0+1000x30" }
      - { series: 'ursula_node_log_sync_seconds_bucket{job="storage-nodes", instance="m", le="+Inf"}', values: "0+1000x30" }
      - { series: 'ursula_node_log_sync_age_seconds{job="storage-nodes", instance="o", core="0"}', values: "0+5x30" }
      - { series: 'ursula_node_log_sync_age_seconds{job="storage-nodes", instance="m", core="0"}', values: "0.1x30" }
    alert_rule_test:
      - alertname: LogSlow
        eval_time: 70s
        exp_alerts:
          - exp_labels: { severity: warning, job: storage-nodes, instance: n }
            exp_annotations:
              summary: n needs 475ms to sync its log
              runbook_url: docs/runbook.md#logslow
          - exp_labels: { severity: warning, job: storage-nodes, instance: o }
            exp_annotations:
              summary: o needs 1m 10s to sync its log
              runbook_url: docs/runbook.md#logslow

  - name: TablesFailing for failures that go on
    interval: 5s
    input_series:
      - { series: 'ursula_node_table_failures_total{job="storage-nodes", instance="n"}', values: "0+2x90" }
      - { series: 'ursula_node_table_failures_total{job="storage-nodes", instance="m"}', values: "0+2x10 20x80" }
    alert_rule_test:
      - { alertname: TablesFailing, eval_time: 4m }
      - alertname: TablesFailing
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, job: storage-nodes, instance: n }
            exp_annotations:
              summary: n cannot read or write its tables of streams
              runbook_url: docs/runbook.md#tablesfailing

  - name: BackupDamaged only if no repair follows
    interval: 5s
    input_series:
      - { series: 'ursula_node_store_damaged_objects{job="storage-nodes", instance="n", core="0"}', values: "2x60" }
      - { series: 'ursula_node_store_damaged_objects{job="storage-nodes", instance="m", core="0"}', values: "1x6 0x54" }
    alert_rule_test:
      - { alertname: BackupDamaged, eval_time: 1m }
      - alertname: BackupDamaged
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: critical, job: storage-nodes, instance: n }
            exp_annotations:
              summary: n cannot repair 2 missing or damaged objects in the object store
              runbook_url: docs/runbook.md#backupdamaged

  - name: ErasureOverdue once for the cluster, WritesStopped after an hour
    interval: 1m
    input_series:
      - { series: 'ursula_node_erasures_overdue_seconds{job="storage-nodes", instance="n"}', values: "0x2 60+60x5" }
      - { series: 'ursula_node_erasures_overdue_seconds{job="storage-nodes", instance="m"}', values: "0x2 60+60x5" }
      - { series: 'ursula_node_writes_stopped{job="storage-nodes", instance="n", core="0"}', values: "2x70" }
    alert_rule_test:
      - { alertname: ErasureOverdue, eval_time: 2m }
      - alertname: ErasureOverdue
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: critical, job: storage-nodes }
            exp_annotations:
              summary: an erasure is not done 2m 0s after its deadline
              runbook_url: docs/runbook.md#erasureoverdue
      - { alertname: WritesStopped, eval_time: 50m }
      - alertname: WritesStopped
        eval_time: 65m
        exp_alerts:
          - exp_labels: { severity: warning, job: storage-nodes }
            exp_annotations:
              summary: writes have been stopped for an hour
              runbook_url: docs/runbook.md#writesstopped

  - name: StoreFailing, HistoryLags only while the lag grows, HistoryDamaged
    interval: 5s
    input_series:
      - { series: 'ursula_node_store_failing{job="storage-nodes", instance="n"}', values: "1x60" }
      - { series: 'ursula_node_store_failing{job="storage-nodes", instance="m"}', values: "0x60" }
      - { series: 'ursula_node_offload_lag_bytes{job="storage-nodes", instance="n", core="0"}', values: "524288000+1048576x60" }
      - { series: 'ursula_node_offload_lag_bytes{job="storage-nodes", instance="m", core="0"}', values: "524288000-1048576x60" }
      - { series: 'ursula_node_pack_damaged_total{job="storage-nodes", instance="n"}', values: "0x30 1x30" }
      - { series: 'ursula_node_pack_damaged_total{job="storage-nodes", instance="m"}', values: "1x60" }
    alert_rule_test:
      - { alertname: StoreFailing, eval_time: 30s }
      - alertname: StoreFailing
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: critical, job: storage-nodes, instance: n }
            exp_annotations:
              summary: requests of n to the object store fail
              runbook_url: docs/runbook.md#storefailing
      - { alertname: HistoryLags, eval_time: 30s }
      - alertname: HistoryLags
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: warning, job: storage-nodes, instance: n }
            exp_annotations:
              summary: 524MiB at n are not offloaded yet, and the lag grows
              runbook_url: docs/runbook.md#historylags
      - alertname: HistoryDamaged
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: critical, job: storage-nodes, instance: n }
            exp_annotations:
              summary: n read data with a wrong checksum from the object store
              runbook_url: docs/runbook.md#historydamaged
