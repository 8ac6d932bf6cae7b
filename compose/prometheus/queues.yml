# Used share of the limit of each queue, 0 to 1. Limits that are settings are metrics, too; the others are constants of the
# program, as in docs/reference/metrics.md.
groups:
  - name: queues
    rules:
      - record: ursula:queue_fill:ratio
        labels: { queue: bodies of requests, setting: upload_bytes_max }
        expr: ursula_gateway_upload_bytes / ursula_gateway_upload_budget_bytes
      - record: ursula:queue_fill:ratio
        labels: { queue: bytes of unanswered ops, setting: upload_bytes_max }
        expr: ursula_gateway_window_bytes / ursula_gateway_window_budget_bytes
      - record: ursula:queue_fill:ratio
        labels: { queue: pages, setting: page_bytes_max }
        expr: ursula_gateway_page_bytes / ursula_gateway_page_budget_bytes
      - record: ursula:queue_fill:ratio
        labels: { queue: events of live readers, setting: tail_bytes_max }
        expr: ursula_gateway_tail_frame_bytes / ursula_gateway_tail_frame_budget_bytes
      - record: ursula:queue_fill:ratio
        labels: { queue: connections, setting: connections_max }
        expr: ursula_gateway_connections / ursula_gateway_connections_max
      - record: ursula:queue_fill:ratio
        labels: { queue: states that folds compute, setting: fold_threads }
        expr: ursula_gateway_fold_computations / 1024
      - record: ursula:queue_fill:ratio
        labels: { queue: previews of folds, setting: fold_threads }
        expr: ursula_gateway_fold_preview_computations / 1024
      - record: ursula:queue_fill:ratio
        labels: { queue: mailbox, setting: cores }
        expr: max by (job, instance) (ursula_node_mailbox_requests) / 128
      - record: ursula:queue_fill:ratio
        labels: { queue: ops before their entry, setting: cores }
        expr: max by (job, instance) (ursula_node_queued_ops) / 16384
      - record: ursula:queue_fill:ratio
        labels: { queue: reads of history, setting: none }
        expr: ursula_node_read_memory_bytes / ursula_node_read_budget_bytes
      - record: ursula:queue_fill:ratio
        labels: { queue: questions to other nodes, setting: none }
        expr: ursula_node_peer_queue_bytes / (64 * 1024 * 1024)
