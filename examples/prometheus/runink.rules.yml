groups:
  - name: runink
    rules:
      # These alerts show the problems that runink doctor reports, with their severity. Each control node exports all problems.
      - record: runink:problem
        expr: |
          max without (affected) (
            label_replace(max by (check, severity, affected, subject, next_step) (runink_problem), "node", "$1", "affected", "(.*)")
          )

      - alert: RuninkManyNodesLost
        expr: runink:problem{check="nodes", subject="many lost"}
        annotations:
          summary: "many nodes fell silent together; their jobs are requeued slowly"
          next_step: "{{ $labels.next_step }}"

      - alert: RuninkDuplicateNode
        expr: runink:problem{check="node duties", subject="identity"}
        annotations:
          summary: "two machines have the identity of node {{ $labels.node }}"
          next_step: "{{ $labels.next_step }}"

      - alert: RuninkProblem
        expr: |
          runink:problem
          unless runink:problem{check="nodes", subject="many lost"}
          unless runink:problem{check="node duties", subject="identity"}
        for: 2m
        annotations:
          summary: "check {{ $labels.check }} reports a problem{{ with $labels.node }} on {{ . }}{{ end }}{{ with $labels.subject }} ({{ . }}){{ end }}"
          next_step: "{{ $labels.next_step }}"

      # The remaining alerts use the metrics of each node, so they also work when the checks do not.
      - alert: RuninkNodeLost
        expr: up{job="runink"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "node {{ $labels.node }} does not answer"
          next_step: "runink node get {{ $labels.node }}"

      - alert: RuninkKeeperDown
        expr: runink_keeper_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "node {{ $labels.node }} runs no slices: its keeper does not answer"
          next_step: "runink doctor --node {{ $labels.node }}"

      # Each attempt of a slice has its own epoch.
      - alert: RuninkRunFailsRepeatedly
        expr: |
          count by (herd, run, slice) (
            count by (herd, run, slice, epoch) (max_over_time(runink_slice_memory_peak_bytes[30m]))
          ) >= 3
        labels: {severity: warning}
        annotations:
          summary: "slice {{ $labels.slice }} of run {{ $labels.run }} (herd {{ $labels.herd }}) began {{ $value }} times in half an hour"
          next_step: "runink explain {{ $labels.run }}"

      - alert: RuninkServerDown
        expr: runink_server_up == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "the server of control node {{ $labels.node }} does not answer"
          next_step: "runink cluster members"

      - alert: RuninkNoLeader
        expr: runink_raft_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "control node {{ $labels.node }} knows no leader"
          next_step: "check that a majority of the control nodes run and reach each other"

      - alert: RuninkFrequentElections
        expr: max(changes(runink_raft_term[15m])) > 3
        labels: {severity: warning}
        annotations:
          summary: "the control nodes held more than 3 elections in 15 minutes"
          next_step: "check the disks of the control nodes and the network between them"

      # Nodes are scraped at different moments, so compare with an earlier index.
      - alert: RuninkReplicaBehind
        expr: scalar(max(runink_raft_applied_index offset 2m)) - runink_raft_applied_index > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "control node {{ $labels.node }} is more than 2 minutes behind the leader"
          next_step: "runink doctor --node {{ $labels.node }}"

      - alert: RuninkDiskFillsUp
        expr: runink_disk_free_bytes / runink_disk_size_bytes < 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "less than 15% of the state disk of node {{ $labels.node }} is free"
          next_step: "enlarge the disk, or keep less with runink cluster retention"

      # A node renews its certificate 8 hours before it expires.
      - alert: RuninkNodeCertificateNotRenewed
        expr: runink_certificate_expiry_timestamp_seconds{certificate="node"} - time() < 6 * 3600
        labels: {severity: critical}
        annotations:
          summary: "the certificate of node {{ $labels.node }} expires in less than 6 hours"
          next_step: "runink doctor --node {{ $labels.node }}"

      - alert: RuninkCertificateExpires
        expr: min by (certificate) (runink_certificate_expiry_timestamp_seconds{certificate!="node"}) - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "the {{ $labels.certificate }} certificate expires in less than 14 days"
          next_step: "replace it; /ui/certificates shows the certificates"

      - alert: RuninkRunWaits
        expr: max by (herd) (runink_queue_wait_seconds) > 1800
        labels: {severity: warning}
        annotations:
          summary: "a run of herd {{ $labels.herd }} has waited for more than 30 minutes"
          next_step: "runink ps --herd {{ $labels.herd }}"

      # The backlog is larger than what the receiver accepted in the last 5 minutes.
      - alert: RuninkLogsBackUp
        expr: runink_log_forward_backlog_bytes / (increase(runink_log_forward_sent_bytes_total[5m]) + 1) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the receiver does not keep up with the logs of node {{ $labels.node }}"
          next_step: "check the receiver that runink cluster logs names"

      - alert: RuninkLogsLost
        expr: increase(runink_log_forward_lost_bytes_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.node }} removed logs before the receiver had them"
          next_step: "check the receiver that runink cluster logs names"

      - alert: RuninkProgramNotScraped
        expr: max by (herd, pipeline, reason) (runink_slice_scrape_failed) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the metrics of pipeline {{ $labels.pipeline }} (herd {{ $labels.herd }}) are not collected: {{ $labels.reason }}"
          next_step: "compare its @metrics with what the step serves"

      - alert: RuninkSliceMetricsDropped
        expr: increase(runink_slice_metrics_dropped_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "herd {{ $labels.herd }} has too many series on node {{ $labels.node }}"
          next_step: "have the herd's steps report fewer series"
