# promtool test rules metrics/alerts_test.yml
#
# Each alert is tested with a database for which it fires, bad.db, and one that is just within the threshold, good.db.
# ALERTS contains every firing alert, so each test also checks that no other alert fires.
rule_files:
  - alerts.yml
evaluation_interval: 1m
tests:
  - name: writing stopped
    interval: 1m
    input_series:
      - {series: 'savepoint_writing_stopped{database="bad.db"}', values: 0 1}
      - {series: 'savepoint_writing_stopped{database="good.db"}', values: 0 0}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1m
        exp_samples:
          - {labels: 'ALERTS{alertname="SavepointWritingStopped", alertstate="firing", database="bad.db", severity="critical"}', value: 1}

  - name: the store is away
    interval: 1m
    input_series:
      - {series: 'savepoint_unavailable_seconds{database="bad.db"}', values: 0 31}
      - {series: 'savepoint_unavailable_seconds{database="good.db"}', values: 0 30}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1m
        exp_samples:
          - {labels: 'ALERTS{alertname="SavepointUnavailable", alertstate="firing", database="bad.db", severity="critical"}', value: 1}

  - name: the disk is nearly full, or its size is not known
    interval: 1m
    input_series:
      - {series: 'savepoint_disk_free_bytes{database="bad.db"}', values: 49x10}
      - {series: 'savepoint_disk_bytes{database="bad.db"}', values: 1000x10}
      - {series: 'savepoint_disk_free_bytes{database="good.db"}', values: 51x10}
      - {series: 'savepoint_disk_bytes{database="good.db"}', values: 1000x10}
      - {series: 'savepoint_disk_free_bytes{database=":memory:"}', values: 0x10}
      - {series: 'savepoint_disk_bytes{database=":memory:"}', values: 0x10}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="SavepointDiskNearlyFull", alertstate="firing", database="bad.db", severity="critical"}', value: 1}

  - name: the disk fills within 20 hours, and within 40
    interval: 1m
    input_series:
      - {series: 'savepoint_disk_free_bytes{database="bad.db"}', values: 1200000-1000x500}
      - {series: 'savepoint_disk_free_bytes{database="good.db"}', values: 1200000-500x500}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 7h
        exp_samples:
          - {labels: 'ALERTS{alertname="SavepointDiskFullWithinADay", alertstate="firing", database="bad.db", severity="warning"}', value: 1}

  - name: the queue is nearly full
    interval: 1m
    input_series:
      - {series: 'savepoint_queue_steps{database="bad.db"}', values: 3277x5}
      - {series: 'savepoint_queue_steps{database="good.db"}', values: 3276x5}
      - {series: 'savepoint_queue_limit_steps{database="bad.db"}', values: 4096x5}
      - {series: 'savepoint_queue_limit_steps{database="good.db"}', values: 4096x5}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1m
        exp_samples:
          - {labels: 'ALERTS{alertname="SavepointQueueNearlyFull", alertstate="firing", database="bad.db", severity="critical"}', value: 1}

  - name: 2 % of the writes take longer than 100 ms, and 0.5 %; loads are slow in both
    interval: 1m
    input_series:
      - {series: 'savepoint_operation_duration_seconds_bucket{database="bad.db", operation="append", le="0.1"}', values: 0+98x20}
      - {series: 'savepoint_operation_duration_seconds_bucket{database="bad.db", operation="append", le="0.25"}', values: 0+100x20}
      - {series: 'savepoint_operation_duration_seconds_bucket{database="bad.db", operation="append", le="+Inf"}', values: 0+100x20}
      - {series: 'savepoint_operation_duration_seconds_bucket{database="good.db", operation="append", le="0.1"}', values: 0+995x20}
      - {series: 'savepoint_operation_duration_seconds_bucket{database="good.db", operation="append", le="0.25"}', values: 0+1000x20}
      - {series: 'savepoint_operation_duration_seconds_bucket{database="good.db", operation="append", le="+Inf"}', values: 0+1000x20}
      - {series: 'savepoint_operation_duration_seconds_bucket{database="good.db", operation="load", le="0.1"}', values: 0x20}
      - {series: 'savepoint_operation_duration_seconds_bucket{database="good.db", operation="load", le="0.25"}', values: 0+1000x20}
      - {series: 'savepoint_operation_duration_seconds_bucket{database="good.db", operation="load", le="+Inf"}', values: 0+1000x20}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="SavepointWritesSlow", alertstate="firing", database="bad.db", severity="warning"}', value: 1}
    alert_rule_test: # the text of one alert, with its value and its label
      - alertname: SavepointWritesSlow
        eval_time: 15m
        exp_alerts:
          - exp_labels: {database: bad.db, severity: warning}
            exp_annotations:
              summary: One in a hundred writes to bad.db takes 175ms or longer
              description: Players notice this delay. If commits are slow too, the cause is the disk or another program that uses it. If they are not, look for slow Update callbacks and for many writes to one machine.

  - name: 6 % of the snapshots fail, and 4 %; other operations fail in both
    interval: 1m
    input_series:
      - {series: 'savepoint_failed_operations_total{database="bad.db", operation="snapshot"}', values: 0+6x60}
      - {series: 'savepoint_snapshots_total{database="bad.db"}', values: 0+94x60}
      - {series: 'savepoint_failed_operations_total{database="good.db", operation="snapshot"}', values: 0+4x60}
      - {series: 'savepoint_failed_operations_total{database="good.db", operation="load"}', values: 0+100x60}
      - {series: 'savepoint_snapshots_total{database="good.db"}', values: 0+96x60}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1h
        exp_samples:
          - {labels: 'ALERTS{alertname="SavepointSnapshotsFail", alertstate="firing", database="bad.db", severity="warning"}', value: 1}

  - name: 2 % of the rebuilds and recoveries fail, and 0.9 %; half of them in calls of Recover
    interval: 1m
    input_series:
      - {series: 'savepoint_failed_operations_total{database="bad.db", operation="recover"}', values: 0+10x60}
      - {series: 'savepoint_lost_machines_total{database="bad.db"}', values: 0+10x60}
      - {series: 'savepoint_rebuild_duration_seconds_count{database="bad.db"}', values: 0+900x60}
      - {series: 'savepoint_recoveries_total{database="bad.db"}', values: 0+80x60}
      - {series: 'savepoint_failed_operations_total{database="good.db", operation="recover"}', values: 0+5x60}
      - {series: 'savepoint_lost_machines_total{database="good.db"}', values: 0+4x60}
      - {series: 'savepoint_rebuild_duration_seconds_count{database="good.db"}', values: 0+791x60}
      - {series: 'savepoint_recoveries_total{database="good.db"}', values: 0+200x60}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1h
        exp_samples:
          - {labels: 'ALERTS{alertname="SavepointRecoveriesFail", alertstate="firing", database="bad.db", severity="warning"}', value: 1}

  - name: a machine is in quarantine
    interval: 1m
    input_series:
      - {series: 'savepoint_quarantined_machines{database="bad.db"}', values: 1}
      - {series: 'savepoint_quarantined_machines{database="good.db"}', values: 0}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 0m
        exp_samples:
          - {labels: 'ALERTS{alertname="SavepointQuarantine", alertstate="firing", database="bad.db", severity="warning"}', value: 1}

  - name: a replay differs
    interval: 1m
    input_series:
      - {series: 'savepoint_diverged_machines_total{database="bad.db"}', values: 2}
      - {series: 'savepoint_diverged_machines_total{database="good.db"}', values: 0}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 0m
        exp_samples:
          - {labels: 'ALERTS{alertname="SavepointDivergence", alertstate="firing", database="bad.db", severity="warning"}', value: 1}

  - name: 79 % of the uses find the machine in memory, and 81 %; none of the few uses of a quiet database
    interval: 1m
    input_series:
      - {series: 'savepoint_cache_uses_total{database="bad.db", found="state"}', values: 0+69x60}
      - {series: 'savepoint_cache_uses_total{database="bad.db", found="encoded"}', values: 0+10x60}
      - {series: 'savepoint_cache_uses_total{database="bad.db", found="nothing"}', values: 0+21x60}
      - {series: 'savepoint_cache_uses_total{database="good.db", found="state"}', values: 0+71x60}
      - {series: 'savepoint_cache_uses_total{database="good.db", found="encoded"}', values: 0+10x60}
      - {series: 'savepoint_cache_uses_total{database="good.db", found="nothing"}', values: 0+19x60}
      - {series: 'savepoint_cache_uses_total{database="quiet.db", found="state"}', values: 0x60}
      - {series: 'savepoint_cache_uses_total{database="quiet.db", found="nothing"}', values: 0+5x60}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1h
        exp_samples:
          - {labels: 'ALERTS{alertname="SavepointCacheTooSmall", alertstate="firing", database="bad.db", severity="warning"}', value: 1}

  - name: SavepointTimersRejected
    interval: 1m
    input_series:
      - {series: 'savepoint_timers_stuck_machines{database="bad.db", kind="cards"}', values: 0 1}
      - {series: 'savepoint_timers_stuck_machines{database="good.db", kind="cards"}', values: 0 0}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1m
        exp_samples:
          - {labels: 'ALERTS{alertname="SavepointTimersRejected", alertstate="firing", database="bad.db", kind="cards", severity="warning"}', value: 1}

  - name: SavepointTimersOverdue
    interval: 1m
    input_series:
      - {series: 'savepoint_timers_overdue_seconds{database="bad.db", kind="cards"}', values: 61x10}
      - {series: 'savepoint_timers_overdue_seconds{database="good.db", kind="cards"}', values: 60x10}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="SavepointTimersOverdue", alertstate="firing", database="bad.db", kind="cards", severity="warning"}', value: 1}

  - name: SavepointTimersNotRunning
    interval: 1m
    input_series:
      - {series: 'savepoint_timers_running{database="bad.db", kind="cards"}', values: 0x20}
      - {series: 'savepoint_timers_running{database="good.db", kind="cards"}', values: 1x20}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="SavepointTimersNotRunning", alertstate="firing", database="bad.db", kind="cards", severity="warning"}', value: 1}

  - name: SavepointProjectionStopped
    interval: 1m
    input_series:
      - {series: 'savepoint_projection_stopped{database="bad.db", reader="prizes"}', values: 0 1}
      - {series: 'savepoint_projection_stopped{database="good.db", reader="prizes"}', values: 0 0}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1m
        exp_samples:
          - {labels: 'ALERTS{alertname="SavepointProjectionStopped", alertstate="firing", database="bad.db", reader="prizes", severity="warning"}', value: 1}

  - name: SavepointProjectionLagging
    interval: 1m
    input_series:
      - {series: 'savepoint_projection_lag_seconds{database="bad.db", reader="prizes"}', values: 61x10}
      - {series: 'savepoint_projection_lag_seconds{database="good.db", reader="prizes"}', values: 60x10}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="SavepointProjectionLagging", alertstate="firing", database="bad.db", reader="prizes", severity="warning"}', value: 1}

  - name: SavepointProjectionIncomplete
    interval: 1m
    input_series:
      - {series: 'savepoint_projection_losses_total{database="bad.db", reader="prizes"}', values: 0 1}
      - {series: 'savepoint_projection_losses_total{database="good.db", reader="prizes"}', values: 3 3}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1m
        exp_samples:
          - {labels: 'ALERTS{alertname="SavepointProjectionIncomplete", alertstate="firing", database="bad.db", reader="prizes", severity="warning"}', value: 1}

  - name: SavepointBackupOfOtherDatabase
    interval: 1m
    input_series:
      - {series: 'savepoint_continuous_backup_conflict{database="bad.db", with="database"}', values: 0 1}
      - {series: 'savepoint_continuous_backup_conflict{database="good.db", with="database"}', values: 0 0}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1m
        exp_samples:
          - {labels: 'ALERTS{alertname="SavepointBackupOfOtherDatabase", alertstate="firing", database="bad.db", with="database", severity="critical"}', value: 1}

  - name: SavepointBackupLeaseLost
    interval: 1m
    input_series:
      - {series: 'savepoint_continuous_backup_lease{database="bad.db", state="lost"}', values: 0 1}
      - {series: 'savepoint_continuous_backup_lease{database="good.db", state="lost"}', values: 0 0}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1m
        exp_samples:
          - {labels: 'ALERTS{alertname="SavepointBackupLeaseLost", alertstate="firing", database="bad.db", state="lost", severity="critical"}', value: 1}

  - name: SavepointBackupLeaseUncertain
    interval: 1m
    input_series:
      - {series: 'savepoint_continuous_backup_lease{database="bad.db", state="uncertain"}', values: 1x5}
      - {series: 'savepoint_continuous_backup_lease{database="good.db", state="uncertain"}', values: 1 1 0 1 1}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="SavepointBackupLeaseUncertain", alertstate="firing", database="bad.db", state="uncertain", severity="warning"}', value: 1}

  - name: SavepointBackupHasTwoServers
    interval: 1m
    input_series:
      - {series: 'savepoint_continuous_backup_conflict{database="bad.db", with="server"}', values: 0 1}
      - {series: 'savepoint_continuous_backup_conflict{database="good.db", with="server"}', values: 0 0}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1m
        exp_samples:
          - {labels: 'ALERTS{alertname="SavepointBackupHasTwoServers", alertstate="firing", database="bad.db", with="server", severity="warning"}', value: 1}

  - name: SavepointBackupBehind
    interval: 1m
    input_series:
      - {series: 'savepoint_continuous_backup_behind_seconds{database="bad.db"}', values: 61x5}
      - {series: 'savepoint_continuous_backup_behind_seconds{database="good.db"}', values: 60x5}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="SavepointBackupBehind", alertstate="firing", database="bad.db", severity="warning"}', value: 1}

  - name: SavepointBackupIncomplete
    interval: 1m
    input_series:
      - {series: 'savepoint_continuous_backup_incomplete{database="bad.db"}', values: 1x20}
      - {series: 'savepoint_continuous_backup_incomplete{database="good.db"}', values: 1x10 0x10}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 14m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="SavepointBackupIncomplete", alertstate="firing", database="bad.db", severity="warning"}', value: 1}
