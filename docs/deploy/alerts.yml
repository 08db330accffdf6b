# Alert rules for Prometheus. The links are relative to the source of Copycat: put the address at
# which you read it before them. The job is called "copycat" here.
groups:
  - name: copycat
    rules:
      - alert: CopycatServerDown
        expr: up{job="copycat"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          runbook_url: "docs/operations.md#copycatserverdown"

      - alert: CopycatNoLeader
        expr: sum by (job) (copycat_raft_is_leader) == 0 or absent(copycat_raft_is_leader{job="copycat"})
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "No server leads: nothing is written"
          runbook_url: "docs/operations.md#copycatnoleader"

      - alert: CopycatSeveralLeaders
        expr: sum by (job) (copycat_raft_is_leader) > 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "These servers are not one cluster: a lock may have two holders"
          runbook_url: "docs/operations.md#copycatseveralleaders"

      - alert: CopycatServerNotReady
        expr: copycat_ready == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} runs, but cannot serve"
          runbook_url: "docs/operations.md#copycatservernotready"

      - alert: CopycatElections
        expr: max by (job) (increase(copycat_raft_leader_changes_total[15m])) > 3
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanize }} new leaders within 15 minutes"
          runbook_url: "docs/operations.md#copycatelections"

      - alert: CopycatZoneCritical
        expr: max by (job, zone) (copycat_zone_critical) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The loss of zone {{ $labels.zone }} would stop the cluster"
          runbook_url: "docs/operations.md#copycatzonecritical"

      - alert: CopycatMemberBehind
        expr: copycat_peer_lag_entries > 10000 or copycat_peer_lag_seconds > 30
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Server {{ $labels.peer }} does not keep up with the leader"
          runbook_url: "docs/operations.md#copycatmemberbehind"

      - alert: CopycatRequestsFail
        expr: |
          sum by (job, protocol) (
            rate(copycat_client_requests_total{outcome=~"failed|unknown"}[5m]))
            / sum by (job, protocol) (rate(copycat_client_requests_total[5m])) > 0.01
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the {{ $labels.protocol }} requests fail"
          runbook_url: "docs/operations.md#copycatrequestsfail"

      - alert: CopycatOverloaded
        expr: |
          rate(copycat_limit_reached_total{limit!~"token_(rate|sessions)|prefix_.*"}[3m]) > 0
            or on (job, instance) rate(copycat_refused_total{code="overloaded"}[3m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses connections or requests"
          runbook_url: "docs/operations.md#copycatoverloaded"

      - alert: CopycatWritesSlow
        expr: |
          histogram_quantile(0.99, sum by (job, protocol, le) (
            rate(copycat_client_request_seconds_bucket{operation=~"write|transaction|command"}[5m])
          )) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "One write in a hundred takes {{ $value | humanizeDuration }} or longer"
          runbook_url: "docs/operations.md#copycatwritesslow"

      - alert: CopycatFlushesSlow
        expr: |
          histogram_quantile(0.99, sum by (job, instance, le) (
            rate(copycat_flush_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }}"
          runbook_url: "docs/operations.md#copycatflushesslow"

      - alert: CopycatDiskFills
        expr: |
          copycat_disk_free_bytes < 1e9
            or predict_linear(copycat_disk_free_bytes[6h], 24 * 3600) < 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full, or will be in a day"
          runbook_url: "docs/operations.md#copycatdiskfills"

      - alert: CopycatQuotaNearlyFull
        expr: |
          max by (job) (copycat_memory_bytes / copycat_memory_quota_bytes) >= 0.8
            or max by (job) (copycat_stored_bytes / copycat_stored_quota_bytes) >= 0.8
            or max by (job) (copycat_fullest_prefix_percent / 100) >= 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The data takes {{ $value | humanizePercentage }} of a quota"
          runbook_url: "docs/operations.md#copycatquotanearlyfull"

      # The quotas on data have the alert above, and the history is meant to be full.
      - alert: CopycatLimitNearlyFull
        expr: |
          max by (job, limit) (
            copycat_limit_used{limit!~"(memory|stored|prefix|history)_.*"} / copycat_limit_bound
          ) >= 0.8
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the limit {{ $labels.limit }} is in use"
          runbook_url: "docs/operations.md#copycatlimitnearlyfull"

      - alert: CopycatHistoryShort
        expr: min by (job) (copycat_history_age_seconds and copycat_history_full == 1) < 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The history is full, and spans only {{ $value | humanizeDuration }}"
          runbook_url: "docs/operations.md#copycathistoryshort"

      - alert: CopycatEventsPile
        expr: max by (job) (copycat_event_queue_depth_max) > 8000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A session leaves {{ $value | humanize }} events unacknowledged"
          runbook_url: "docs/operations.md#copycateventspile"

      - alert: CopycatDescriptorsScarce
        expr: process_open_fds{job="copycat"} / process_max_fds{job="copycat"} > 0.7
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its descriptors"
          runbook_url: "docs/operations.md#copycatdescriptorsscarce"

      - alert: CopycatDamage
        expr: copycat_damaged + copycat_lost_values > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has damaged files or lost values"
          runbook_url: "docs/operations.md#copycatdamage"

      - alert: CopycatBackupsFail
        expr: max by (job) (copycat_backup_overdue + copycat_backup_failures) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Automatic backups fail, or there is no recent good one"
          runbook_url: "docs/operations.md#copycatbackupsfail"

      - alert: CopycatChangesUnsaved
        expr: max by (job) (copycat_backup_behind) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A loss of all servers would lose over a minute of changes"
          runbook_url: "docs/operations.md#copycatchangesunsaved"

      - alert: CopycatCertificateEnds
        expr: copycat_tls_not_after_seconds - time() < 14 * 24 * 3600
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.file }} of {{ $labels.instance }} ends soon"
          runbook_url: "docs/operations.md#copycatcertificateends"

      - alert: CopycatTokenEnds
        expr: min by (job, token) (copycat_token_expires_in_seconds) < 7 * 24 * 3600
        labels: { severity: warning }
        annotations:
          summary: "The token {{ $labels.token }} is in use, and expires soon"
          runbook_url: "docs/operations.md#copycattokenends"
