# Alerts for the metrics of docs/MONITORING.md. The thresholds are the defaults of savepoint's Options.Health.
groups:
  - name: savepoint
    rules:
      - alert: SavepointWritingStopped
        expr: savepoint_writing_stopped > 0
        labels:
          severity: critical
        annotations:
          summary: The database {{ $labels.database }} no longer accepts writes
          description: Every write is rejected. The log and the health handler show the reason. Fix the cause, then restart the server; each game continues at its last acknowledged move.

      - alert: SavepointUnavailable
        expr: savepoint_unavailable_seconds > 30
        labels:
          severity: critical
        annotations:
          summary: The database server of {{ $labels.database }} has not responded for {{ $value | humanizeDuration }}
          description: Games wait for the database server, and resume automatically when it responds. Check the PostgreSQL or etcd server and the network. Restarting the game server does not help.

      - alert: SavepointDiskNearlyFull
        expr: savepoint_disk_free_bytes / savepoint_disk_bytes < 0.05
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: The disk of {{ $labels.database }} has {{ $value | humanizePercentage }} left
          description: Writes are rejected when the disk is full. Delete other files or enlarge the disk now. Options.Retention and Store.Compact free space within the file, and DB.Vacuum shrinks it.

      - alert: SavepointDiskFullWithinADay
        expr: predict_linear(savepoint_disk_free_bytes[6h], 24 * 3600) < 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: The disk of {{ $labels.database }} will be full within a day
          description: This is the trend of the last six hours. Find out what is growing. If it is the database (savepoint_file_bytes), set Options.Retention; otherwise free space on the disk.

      - alert: SavepointQueueNearlyFull
        expr: savepoint_queue_steps > 0.8 * savepoint_queue_limit_steps
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} writes to {{ $labels.database }} are waiting for the disk"
          description: When the queue is full, writes wait for a slot or are rejected with ErrBusy. Compare the commit latency with the number of writes. If commits are slow, check the disk; otherwise something is writing far more than usual.

      - alert: SavepointWritesSlow
        expr: |
          histogram_quantile(0.99, sum without (operation) (rate(savepoint_operation_duration_seconds_bucket{operation=~"append|save|update"}[5m]))) > 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: One in a hundred writes to {{ $labels.database }} takes {{ $value | humanizeDuration }} or longer
          description: Players notice this delay. If commits are slow too, the cause is the disk or another program that uses it. If they are not, look for slow Update callbacks and for many writes to one machine.

      - alert: SavepointSnapshotsFail
        expr: |
          sum without (operation) (increase(savepoint_failed_operations_total{operation="snapshot"}[1h])) / (
            sum without (operation) (increase(savepoint_failed_operations_total{operation="snapshot"}[1h])) + increase(savepoint_snapshots_total[1h])
          ) > 0.05
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the snapshots of {{ $labels.database }} failed in the last hour"
          description: No move is lost, but machines take longer to rebuild. The log shows each error. Check the disk first.

      - alert: SavepointRecoveriesFail
        expr: |
          (sum without (operation) (increase(savepoint_failed_operations_total{operation="recover"}[1h])) + increase(savepoint_lost_machines_total[1h])) / (
            sum without (operation) (increase(savepoint_failed_operations_total{operation="recover"}[1h])) + increase(savepoint_lost_machines_total[1h])
              + increase(savepoint_rebuild_duration_seconds_count[1h]) + increase(savepoint_recoveries_total[1h])
          ) > 0.01
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the rebuilds and recoveries of {{ $labels.database }} failed in the last hour"
          description: The log names the machines and the reasons. After a deploy, the new release may be unable to read the stored data. docs/CHANGING.md explains how to roll back, and docs/DEPLOYING.md how to fix forward.

      - alert: SavepointQuarantine
        expr: savepoint_quarantined_machines > 0
        labels:
          severity: warning
        annotations:
          summary: "Machines of {{ $labels.database }} in quarantine: {{ $value }}"
          description: Their stored data is corrupt, and every call on them returns a QuarantineError; all other machines keep working. DB.Quarantined lists them with the reasons. Check the disk first; then Store.Recover restores a machine and reports what is lost.

      - alert: SavepointDamage
        expr: savepoint_damaged_values > 0
        labels:
          severity: critical
        annotations:
          summary: "Corrupt values in the file of {{ $labels.database }}: {{ $value }}"
          description: The disk has corrupted stored data. Keep the latest backup from before the corruption, because later backups contain it too. DB.Damages lists the machines, and Store.Recover repairs one. docs/OPERATIONS.md explains what to do if the file can no longer be opened.

      - alert: SavepointDivergence
        expr: savepoint_diverged_machines_total > 0
        labels:
          severity: warning
        annotations:
          summary: "Machines of {{ $labels.database }} whose replay differs from what is stored: {{ $value }}"
          description: An Apply method is not deterministic, for example because it depends on the clock or on map order, or it was changed without a migration. The log names the machine and the record; Store.Verify gives details. The alert clears when the application restarts.

      - alert: SavepointCacheTooSmall
        # A rate over fewer than 100 accesses is not meaningful. Remove this alert if Options.Cache.Off is set.
        expr: |
          sum without (found) (increase(savepoint_cache_uses_total{found!="nothing"}[15m])) / sum without (found) (increase(savepoint_cache_uses_total[15m])) < 0.8
            and sum without (found) (increase(savepoint_cache_uses_total[15m])) >= 100
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Only {{ $value | humanizePercentage }} of the accesses to {{ $labels.database }} find the machine in memory
          description: The others read the file, which takes longer. Raise Options.Cache.Bytes. A low hit rate is normal in the first minutes after a start.

      - alert: SavepointTimersRejected
        expr: savepoint_timers_stuck_machines > 0
        labels:
          severity: warning
        annotations:
          summary: "Machines of kind {{ $labels.kind }} in {{ $labels.database }} whose timer is rejected: {{ $value }}"
          description: These games are stalled until a player moves. The log and the health handler name a machine and the error. Fix Kind.Timer, or the Check or Apply of its event.

      - alert: SavepointTimersOverdue
        expr: savepoint_timers_overdue_seconds > 60 unless savepoint_timers_stuck_machines > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Timers of kind {{ $labels.kind }} in {{ $labels.database }} are {{ $value | humanizeDuration }} overdue
          description: Turns do not end on time. Either machines are still catching up after downtime, or the database is full or too slow for their timers.

      - alert: SavepointTimersNotRunning
        expr: max by (job, database, kind) (savepoint_timers_running) == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: No process runs the timers of kind {{ $labels.kind }} in {{ $labels.database }}
          description: Store.RunTimers was never called, or has returned. Run it in a goroutine with a context that lasts as long as the server, and log its error.

      - alert: SavepointProjectionStopped
        expr: savepoint_projection_stopped > 0
        labels:
          severity: warning
        annotations:
          summary: Projection {{ $labels.reader }} of {{ $labels.database }} has stopped
          description: project.Run has returned an error, which the health handler shows. Fix the cause and restart; the projection resumes at its saved position. See docs/PROJECTIONS.md.

      - alert: SavepointProjectionLagging
        expr: savepoint_projection_lag_seconds > 60 unless savepoint_projection_stopped > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Projection {{ $labels.reader }} of {{ $labels.database }} has not caught up for {{ $value | humanizeDuration }}
          description: Its handler is slow, blocked or failing, or it is waiting for a kind to be registered. The log and the health handler show the error. Retention waits for it only up to Options.RetainUnread.

      - alert: SavepointProjectionIncomplete
        expr: increase(savepoint_projection_set_aside_records_total[1h]) > 0 or increase(savepoint_projection_losses_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: Projection {{ $labels.reader }} of {{ $labels.database }} has skipped records in the last hour
          description: They failed repeatedly, could not be decoded, or were removed before it read them, or the database was restored. The log lists them. Correct the results, or rebuild the projection under a new name.

      - alert: SavepointBackupOfOtherDatabase
        expr: savepoint_continuous_backup_conflict{with="database"} > 0
        labels:
          severity: critical
        annotations:
          summary: The backup location of {{ $labels.database }} belongs to another database
          description: The server has probably lost its file and started with a new one, which is not backed up. Stop it, move the new file aside, and restore. The log and the health handler show the command.

      - alert: SavepointBackupLeaseLost
        expr: savepoint_continuous_backup_lease{state="lost"} > 0
        labels:
          severity: critical
        annotations:
          summary: Another server has taken over the backup of {{ $labels.database }}
          description: This server rejects all writes. Stop it, and keep its file, which may contain moves that the backup lacks. See "The lease" in docs/BACKUP.md.

      - alert: SavepointBackupLeaseUncertain
        expr: savepoint_continuous_backup_lease{state="uncertain"} > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: The backup lease of {{ $labels.database }} cannot be confirmed
          description: Nothing is backed up until the object store answers, and the server would not notice being replaced. Check the object store, the network and the credentials. A restart does not help.

      - alert: SavepointBackupHasTwoServers
        expr: savepoint_continuous_backup_conflict{with="server"} > 0
        labels:
          severity: warning
        annotations:
          summary: Two servers write to the backup of {{ $labels.database }}
          description: Their games diverge, and a restore will need -generation. Stop one of them, or give it a different backup location. BACKUP_URL keeps a second server out.

      - alert: SavepointBackupBehind
        expr: savepoint_continuous_backup_behind_seconds > 60
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: The backup of {{ $labels.database }} is {{ $value | humanizeDuration }} behind
          description: Losing the disk now would lose these moves. The log and the health handler show the error. Check the object store and the network.

      - alert: SavepointBackupIncomplete
        expr: savepoint_continuous_backup_incomplete > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The backup of {{ $labels.database }} lacks a full copy
          description: The latest moves cannot be restored until one is stored. The health handler shows the error if it fails. For a large file on a slow connection, raise the duration of this rule.
