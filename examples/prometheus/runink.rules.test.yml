rule_files: [runink.rules.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - series: 'up{job="runink", node="n1"}'
        values: "1x10"
      - series: 'up{job="runink", node="n2"}'
        values: "1 1 0x10"
      - series: 'runink_keeper_up{node="n3"}'
        values: "1 0x10"
      - series: 'runink_slice_memory_peak_bytes{herd="shop", run="r1", slice="a", epoch="1"}'
        values: "5 _x10"
      - series: 'runink_slice_memory_peak_bytes{herd="shop", run="r1", slice="a", epoch="2"}'
        values: "_ 5 _x10"
      - series: 'runink_slice_memory_peak_bytes{herd="shop", run="r1", slice="a", epoch="3"}'
        values: "_ _ _ _ _ 5 _x10"
    alert_rule_test:
      - eval_time: 3m
        alertname: RuninkNodeLost
      - eval_time: 5m
        alertname: RuninkNodeLost
        exp_alerts:
          - exp_labels: {severity: critical, job: runink, node: n2}
            exp_annotations: {summary: "node n2 does not answer", next_step: "runink node get n2"}
      - eval_time: 3m
        alertname: RuninkKeeperDown
        exp_alerts:
          - exp_labels: {severity: critical, node: n3}
            exp_annotations:
              summary: "node n3 runs no slices: its keeper does not answer"
              next_step: "runink doctor --node n3"
      - eval_time: 4m
        alertname: RuninkRunFailsRepeatedly
      - eval_time: 5m
        alertname: RuninkRunFailsRepeatedly
        exp_alerts:
          - exp_labels: {severity: warning, herd: shop, run: r1, slice: a}
            exp_annotations:
              summary: "slice a of run r1 (herd shop) began 3 times in half an hour"
              next_step: "runink explain r1"

  - interval: 1m
    input_series:
      - series: 'runink_server_up{node="n1"}'
        values: "1 0x10"
    alert_rule_test:
      - eval_time: 2m
        alertname: RuninkServerDown
      - eval_time: 3m
        alertname: RuninkServerDown
        exp_alerts:
          - exp_labels: {severity: critical, node: n1}
            exp_annotations:
              summary: "the server of control node n1 does not answer"
              next_step: "runink cluster members"

  - interval: 1m
    input_series:
      - series: 'runink_raft_has_leader{node="n1"}'
        values: "1 0 1 0x10"
    alert_rule_test:
      - eval_time: 3m
        alertname: RuninkNoLeader
      - eval_time: 4m
        alertname: RuninkNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, node: n1}
            exp_annotations:
              summary: "control node n1 knows no leader"
              next_step: "check that a majority of the control nodes run and reach each other"

  - interval: 1m
    input_series:
      - series: 'runink_raft_term{node="n1"}'
        values: "1+1x10"
    alert_rule_test:
      - eval_time: 3m
        alertname: RuninkFrequentElections
      - eval_time: 4m
        alertname: RuninkFrequentElections
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "the control nodes held more than 3 elections in 15 minutes"
              next_step: "check the disks of the control nodes and the network between them"

  - interval: 1m
    input_series:
      - series: 'runink_raft_applied_index{node="n1"}'
        values: "100x20"
      - series: 'runink_raft_applied_index{node="n2"}'
        values: "100+5000x20"
      - series: 'runink_raft_applied_index{node="n3"}'
        values: "0+5000x20"
    alert_rule_test:
      - eval_time: 7m
        alertname: RuninkReplicaBehind
      - eval_time: 8m
        alertname: RuninkReplicaBehind
        exp_alerts:
          - exp_labels: {severity: warning, node: n1}
            exp_annotations:
              summary: "control node n1 is more than 2 minutes behind the leader"
              next_step: "runink doctor --node n1"

  - interval: 1m
    input_series:
      - series: 'runink_disk_free_bytes{node="n1"}'
        values: "16 14x20"
      - series: 'runink_disk_size_bytes{node="n1"}'
        values: "100x21"
    alert_rule_test:
      - eval_time: 10m
        alertname: RuninkDiskFillsUp
      - eval_time: 11m
        alertname: RuninkDiskFillsUp
        exp_alerts:
          - exp_labels: {severity: warning, node: n1}
            exp_annotations:
              summary: "less than 15% of the state disk of node n1 is free"
              next_step: "enlarge the disk, or keep less with runink cluster retention"

  - interval: 1m
    input_series:
      - series: 'runink_certificate_expiry_timestamp_seconds{node="n1", certificate="node"}'
        values: "21700x10"
    alert_rule_test:
      - eval_time: 1m
        alertname: RuninkNodeCertificateNotRenewed
      - eval_time: 2m
        alertname: RuninkNodeCertificateNotRenewed
        exp_alerts:
          - exp_labels: {severity: critical, node: n1, certificate: node}
            exp_annotations:
              summary: "the certificate of node n1 expires in less than 6 hours"
              next_step: "runink doctor --node n1"

  - interval: 1m
    input_series:
      - series: 'runink_certificate_expiry_timestamp_seconds{node="n1", certificate="authority"}'
        values: "1209700x10"
      - series: 'runink_certificate_expiry_timestamp_seconds{node="n1", certificate="node"}'
        values: "86400x10"
    alert_rule_test:
      - eval_time: 1m
        alertname: RuninkCertificateExpires
      - eval_time: 2m
        alertname: RuninkCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, certificate: authority}
            exp_annotations:
              summary: "the authority certificate expires in less than 14 days"
              next_step: "replace it; /ui/certificates shows the certificates"

  - interval: 1m
    input_series:
      - series: 'runink_queue_wait_seconds{node="n1", herd="shop"}'
        values: "1700+60x10"
    alert_rule_test:
      - eval_time: 1m
        alertname: RuninkRunWaits
      - eval_time: 2m
        alertname: RuninkRunWaits
        exp_alerts:
          - exp_labels: {severity: warning, herd: shop}
            exp_annotations:
              summary: "a run of herd shop has waited for more than 30 minutes"
              next_step: "runink ps --herd shop"

  - interval: 1m
    input_series:
      - series: 'runink_log_forward_backlog_bytes{node="n1"}'
        values: "500x20"
      - series: 'runink_log_forward_sent_bytes_total{node="n1"}'
        values: "9000x20"
      - series: 'runink_log_forward_backlog_bytes{node="n2"}'
        values: "500x20"
      - series: 'runink_log_forward_sent_bytes_total{node="n2"}'
        values: "0+9000x20"
    alert_rule_test:
      - eval_time: 10m
        alertname: RuninkLogsBackUp
      - eval_time: 11m
        alertname: RuninkLogsBackUp
        exp_alerts:
          - exp_labels: {severity: warning, node: n1}
            exp_annotations:
              summary: "the receiver does not keep up with the logs of node n1"
              next_step: "check the receiver that runink cluster logs names"

  - interval: 1m
    input_series:
      - series: 'runink_log_forward_lost_bytes_total{node="n1"}'
        values: "0 0 100x10"
    alert_rule_test:
      - eval_time: 1m
        alertname: RuninkLogsLost
      - eval_time: 2m
        alertname: RuninkLogsLost
        exp_alerts:
          - exp_labels: {severity: warning, node: n1}
            exp_annotations:
              summary: "node n1 removed logs before the receiver had them"
              next_step: "check the receiver that runink cluster logs names"

  - interval: 1m
    input_series:
      - series: 'runink_slice_scrape_failed{herd="shop", pipeline="orders", reason="limit"}'
        values: "1x20"
      - series: 'runink_slice_scrape_failed{herd="shop", pipeline="stock"}'
        values: "0x20"
    alert_rule_test:
      - eval_time: 9m
        alertname: RuninkProgramNotScraped
      - eval_time: 10m
        alertname: RuninkProgramNotScraped
        exp_alerts:
          - exp_labels: {severity: warning, herd: shop, pipeline: orders, reason: limit}
            exp_annotations:
              summary: "the metrics of pipeline orders (herd shop) are not collected: limit"
              next_step: "compare its @metrics with what the step serves"

  - interval: 1m
    input_series:
      - series: 'runink_slice_metrics_dropped_total{node="n1", herd="shop"}'
        values: "0 0 1x10"
    alert_rule_test:
      - eval_time: 1m
        alertname: RuninkSliceMetricsDropped
      - eval_time: 2m
        alertname: RuninkSliceMetricsDropped
        exp_alerts:
          - exp_labels: {severity: warning, node: n1, herd: shop}
            exp_annotations:
              summary: "herd shop has too many series on node n1"
              next_step: "have the herd's steps report fewer series"

  - interval: 1m
    input_series:
      - series: 'runink_problem{node="n1", affected="n2", next_step="repair", severity="critical", check="nodes", subject="many lost"}'
        values: 1x11
      - series: 'runink_problem{node="n1", affected="n2", next_step="repair", severity="critical", check="node duties", subject="identity"}'
        values: 1x11
      - series: 'runink_problem{node="n1", affected="n2", next_step="repair", severity="critical", check="backups", subject="age"}'
        values: 1x11
      - series: 'runink_problem{node="n3", affected="n2", next_step="repair", severity="critical", check="backups", subject="age"}'
        values: 1x11
    alert_rule_test:
      - eval_time: 11m
        alertname: RuninkManyNodesLost
        exp_alerts:
          - exp_labels: {node: n2, next_step: repair, severity: critical, check: nodes, subject: many lost}
            exp_annotations: {summary: "many nodes fell silent together; their jobs are requeued slowly", next_step: repair}
      - eval_time: 11m
        alertname: RuninkDuplicateNode
        exp_alerts:
          - exp_labels: {node: n2, next_step: repair, severity: critical, check: node duties, subject: identity}
            exp_annotations: {summary: "two machines have the identity of node n2", next_step: repair}
      - eval_time: 11m
        alertname: RuninkProblem
        exp_alerts:
          - exp_labels: {node: n2, next_step: repair, severity: critical, check: backups, subject: age}
            exp_annotations: {summary: "check backups reports a problem on n2 (age)", next_step: repair}
