# Prometheus alerting rules for eraft. docs/operate/monitoring.md has the lines for prometheus.yml.
# The annotation `runbook` of each alert is the path of the page that says what to do.
#
# Several clusters can be watched, in one job or in several with any names: eraft_build_info tells to
# which cluster a node belongs. If the targets have a label `cluster` already, Prometheus calls that
# of the nodes `exported_cluster`.
groups:
  - name: eraft
    rules:
      - alert: EraftNodeDown
        # Targets that were nodes in the last day, and targets of the job eraft that never came up.
        expr: up == 0 and on (job, instance) (up{job=~".*eraft.*"} or last_over_time(eraft_build_info[1d]))
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: The other nodes serve as long as they have a majority of each group. Start the node again, or replace it.
          runbook: docs/runbooks/node-down.md

      - alert: EraftClusterDown
        # With all nodes down, no node reports that groups have no leader.
        expr: |
          max by (cluster, exported_cluster) (
            up * on (job, instance) group_right ()
              max by (job, instance, cluster, exported_cluster) (last_over_time(eraft_build_info[1d]))
          ) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "no node of cluster {{ $labels.cluster }} answers"
          description: Either nothing is served, or Prometheus does not reach the nodes. Start them again, and look at the network.
          runbook: docs/runbooks/no-leader.md

      - alert: EraftGroupWithoutLeader
        expr: |
          max by (cluster, exported_cluster, group) (
            eraft_group_leads * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info
          ) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: |-
            {{ if eq $labels.group "0" -}}
            the metaserver of cluster {{ $labels.cluster }} has no leader: groups, nodes and users cannot be changed
            {{- else -}}
            group {{ $labels.group }} of cluster {{ $labels.cluster }} has no leader and serves nothing
            {{- end }}
          description: A majority of its replicas has to run and to reach each other. See `eraft status`.
          runbook: docs/runbooks/no-leader.md

      - alert: EraftNodeAiling
        expr: eraft_ailments > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot do all of its work"
          description: "`curl http://{{ $labels.instance }}/health` says what is wrong: a quarantined replica, a stalled store, a full disk, or one that does not answer."
          runbook: docs/runbooks/node-ailing.md

      - alert: EraftInternalErrors
        expr: increase(eraft_internal_errors_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "commands on {{ $labels.instance }} have met a bug of eraft"
          description: The log of the node has the traceback, under `internal error`.
          runbook: docs/runbooks/internal-errors.md

      - alert: EraftScriptStopped
        expr: |
          max by (cluster, exported_cluster, db, key, reason) (
            eraft_script_stops * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info
          )
        labels: {severity: critical}
        annotations:
          summary: 'scripts on key "{{ $labels.key }}" in db{{ $labels.db }} of cluster {{ $labels.cluster }} keep failing'
          description: "They have no effect, so delayed jobs may never start: {{ $labels.reason }}."
          runbook: docs/runbooks/script-stopped.md

      - alert: EraftPushesRefused
        expr: |
          sum by (cluster, exported_cluster, role) (
            increase(eraft_writes_refused_total[5m])
            * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info
          ) > 0
        labels: {severity: critical}
        annotations:
          summary: |-
            {{ if eq $labels.role "worker" -}}
            cluster {{ $labels.cluster }} refuses the writes of workers, and jobs may be lost
            {{- else -}}
            cluster {{ $labels.cluster }} refuses new jobs or other writes
            {{- end }}
          description: Its disks are nearly full. Add workers or room.
          runbook: docs/runbooks/disk-short.md

      # Every node exports all queues, so these alerts outlast the death of a node.
      - alert: EraftQueueStuck
        expr: |
          max by (cluster, exported_cluster, db, queue, library) (
            (
              eraft_queue_unattended_seconds > 300 and eraft_queue_max_age_seconds
              unless eraft_queue_named{library=~"unknown|stream|huey"} == 0
            ) * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info
          )
        labels: {severity: critical}
        annotations:
          summary: 'queue "{{ $labels.queue }}" in db{{ $labels.db }} of cluster {{ $labels.cluster }} has had no worker for {{ $value | humanizeDuration }}'
          description: Jobs wait, and none leaves. Start its workers, or find out why they take no jobs.
          runbook: docs/runbooks/queue-stuck.md

      - alert: EraftQueueStuck
        # With these libraries, a worker that is busy with a long job gives no sign of life.
        expr: |
          max by (cluster, exported_cluster, db, queue, library) (
            (
              eraft_queue_unattended_seconds > 300 and eraft_queue_max_age_seconds
              and eraft_queue_named{library=~"unknown|stream|huey"} == 0
            ) * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info
          )
        labels: {severity: warning}
        annotations:
          summary: 'no job has left queue "{{ $labels.queue }}" in db{{ $labels.db }} of cluster {{ $labels.cluster }} for {{ $value | humanizeDuration }}'
          description: Its workers have ended, or are busy with long jobs.
          runbook: docs/runbooks/queue-stuck.md

      - alert: EraftJobsAbandoned
        expr: |
          max by (cluster, exported_cluster, db, queue, library) (
            (
              eraft_queue_abandoned_seconds > 300 and eraft_queue_max_age_seconds
              unless eraft_queue_named{library="stream"} == 0
            ) * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info
          )
        labels: {severity: critical}
        annotations:
          summary: 'dead workers have held jobs of queue "{{ $labels.queue }}" in db{{ $labels.db }} of cluster {{ $labels.cluster }} for {{ $value | humanizeDuration }}'
          description: Only a live worker recovers them. Start the queue's workers.
          runbook: docs/runbooks/queue-stuck.md

      - alert: EraftJobsAbandoned
        # A consumer that is busy with a long job looks like a dead one.
        expr: |
          max by (cluster, exported_cluster, db, queue, library) (
            (
              eraft_queue_abandoned_seconds > 300 and eraft_queue_max_age_seconds
              and eraft_queue_named{library="stream"} == 0
            ) * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info
          )
        labels: {severity: warning}
        annotations:
          summary: 'consumers have held overdue entries of queue "{{ $labels.queue }}" in db{{ $labels.db }} of cluster {{ $labels.cluster }} for {{ $value | humanizeDuration }}'
          description: They have ended, or are busy with long jobs. XAUTOCLAIM takes their entries over.
          runbook: docs/runbooks/queue-stuck.md

      - alert: EraftJobOld
        expr: |
          max by (cluster, exported_cluster, db, queue, library) (
            (eraft_queue_oldest_seconds > eraft_queue_max_age_seconds and eraft_queue_paused == 0 and eraft_queue_named == 1)
            * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info
          )
        labels: {severity: critical}
        annotations:
          summary: 'the oldest job of queue "{{ $labels.queue }}" in db{{ $labels.db }} of cluster {{ $labels.cluster }} has waited for {{ $value | humanizeDuration }}'
          description: Its workers are too few, or have ended. `eraft queues watch` sets another limit.
          runbook: docs/runbooks/job-old.md

      - alert: EraftJobOld
        expr: |
          max by (cluster, exported_cluster, db, queue, library) (
            (eraft_queue_oldest_seconds > eraft_queue_max_age_seconds and eraft_queue_paused == 0 and eraft_queue_named == 0)
            * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info
          )
        labels: {severity: warning}
        annotations:
          summary: 'the oldest job of queue "{{ $labels.queue }}" in db{{ $labels.db }} of cluster {{ $labels.cluster }} has waited for {{ $value | humanizeDuration }}'
          description: Its workers are too few, or have ended. `eraft queues watch` sets another limit.
          runbook: docs/runbooks/job-old.md

      - alert: EraftJobsFail
        # At least 10 failures in 10 minutes, and over a tenth of the jobs that were taken.
        expr: |
          max by (cluster, exported_cluster, db, queue, library) (
            (
              sum_over_time(eraft_queue_per_minute{flow="failed"}[10m:1m]) >= 10
              > ignoring (flow) sum_over_time(eraft_queue_per_minute{flow="out"}[10m:1m]) / 10
            ) * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info
          )
        labels: {severity: warning}
        annotations:
          summary: 'jobs of queue "{{ $labels.queue }}" in db{{ $labels.db }} of cluster {{ $labels.cluster }} fail: {{ $value | printf "%.0f" }} in 10 minutes'
          description: "`eraft queues show QUEUE --state failed` lists them."
          runbook: docs/runbooks/jobs-fail.md

      - alert: EraftJobsDead
        # A move or an election can interrupt the series for a few seconds.
        expr: |
          max by (cluster, exported_cluster, db, queue, library, reason) (
            max_over_time(eraft_dead_jobs[1m])
            * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info
          )
        labels: {severity: warning}
        annotations:
          summary: |-
            {{ if $labels.queue -}}
            queue "{{ $labels.queue }}" in db{{ $labels.db }} of cluster {{ $labels.cluster }} has dead jobs: {{ $value }}
            {{- else -}}
            queues of cluster {{ $labels.cluster }} have dead jobs: {{ $value }}
            {{- end }}
          description: "They were set aside, and run only after `eraft queues requeue`: {{ $labels.reason }}."
          runbook: docs/runbooks/jobs-dead.md

      - alert: EraftQueuesOmitted
        expr: |
          max by (cluster, exported_cluster) (
            eraft_queues_omitted * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info
          ) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "cluster {{ $labels.cluster }} has more queues with jobs than it can watch"
          description: The others have no metrics until they are in trouble, which is then noticed later. Name those that matter with `eraft queues watch`, and shorten keys of over 256 bytes.
          runbook: docs/runbooks/job-old.md

      - alert: EraftUnnamedQueueStuck
        # The user of Prometheus may not read the key, or more queues are stuck than have metrics.
        expr: |
          sum by (cluster, exported_cluster, db) (
            (eraft_queues_stuck > on (job, instance, db) (
              count by (job, instance, db) (eraft_queue_stuck_seconds > 0) or on (job, instance, db) 0 * eraft_queues_stuck
            )) * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info
          )
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "queues in db{{ $labels.db }} of cluster {{ $labels.cluster }} have no worker"
          description: "`eraft status` names them. Start their workers, or find out why they take no jobs."
          runbook: docs/runbooks/queue-stuck.md

      - alert: EraftJobsReturned
        expr: increase(eraft_returned_elements_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "jobs on {{ $labels.instance }} went back to their queues"
          description: They were popped for workers whose connection or node ended, and are not lost. A worker may get one of them twice. Look for workers or nodes that crash.
          runbook: docs/runbooks/jobs-returned.md

      - alert: EraftDiskShort
        expr: eraft_disk_refused_rank > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the disk of {{ $labels.instance }} has no room for new jobs"
          description: Pops and deletions go on. Add workers or room.
          runbook: docs/runbooks/disk-short.md

      - alert: EraftDiskFillsUp
        # A node that has just started, or is of an earlier release, has no estimate of its own.
        expr: 0 < eraft_disk_full_seconds < 4 * 3600 or predict_linear(eraft_disk_free_bytes[1h], 4 * 3600) < 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "the disk of {{ $labels.instance }} is full in less than 4 hours"
          description: Its groups then refuse new jobs. Add workers or room, or move data to other nodes. `eraft status` names the largest database. Give it a size in database-sizes, with a policy that evicts if it is a cache.
          runbook: docs/runbooks/disk-short.md

      - alert: EraftQuotaFillsUp
        expr: |
          max by (cluster, exported_cluster, db) (
            max_over_time(eraft_database_used_bytes{policy="noeviction"}[1m])
            / last_over_time(eraft_database_limit_bytes[1m])
            * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info
          ) >= 0.8
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "db{{ $labels.db }} of cluster {{ $labels.cluster }} uses {{ $value | humanizePercentage }} of its quota"
          description: At its quota it refuses new jobs. Add workers, delete keys, or raise database-sizes.
          runbook: docs/runbooks/database-full.md

      - alert: EraftQuotaReached
        # The gauge stays for a minute, so no scrape misses a short refusal.
        expr: |
          max by (cluster, exported_cluster, db) (
            max_over_time(eraft_database_refusing{policy="noeviction"}[5m])
            * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info
          ) > 0
        labels: {severity: critical}
        annotations:
          summary: "db{{ $labels.db }} of cluster {{ $labels.cluster }} refuses new jobs"
          description: It has reached its quota. Add workers, delete keys, or raise database-sizes.
          runbook: docs/runbooks/database-full.md

      - alert: EraftQuotaStopsWorkers
        expr: |
          max by (cluster, exported_cluster, db) (
            max_over_time(eraft_database_refusing_workers{policy="noeviction"}[5m])
            * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info
          ) > 0
        labels: {severity: critical}
        annotations:
          summary: "db{{ $labels.db }} of cluster {{ $labels.cluster }} refuses the writes of workers, and jobs may be lost"
          description: The reserve above its quota is used up. Raise database-sizes now.
          runbook: docs/runbooks/database-full.md

      - alert: EraftCacheRefusesWrites
        expr: |
          max by (cluster, exported_cluster, db, policy) (
            max_over_time(eraft_database_refusing{policy!="noeviction"}[5m])
            * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info
          ) > 0
        labels: {severity: warning}
        annotations:
          summary: "the cache db{{ $labels.db }} of cluster {{ $labels.cluster }} refuses writes"
          description: It has nothing left to evict, its evictions lag behind, or the disks are short.
          runbook: docs/runbooks/database-full.md

      - alert: EraftQueueInCache
        # A database in cache-databases spares its queues. A busy queue can look unused in one scrape.
        expr: |
          max by (cluster, exported_cluster, db) (
            (max_over_time(eraft_cache_has_queue[5m])
              and on (job, instance, db) last_over_time(eraft_database_limit_bytes{policy=~"allkeys|volatile"}[1m]))
            * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info
          ) > 0
        labels: {severity: critical}
        annotations:
          summary: "the cache db{{ $labels.db }} of cluster {{ $labels.cluster }} has a job queue"
          description: Its policy can evict jobs. Give the queue a database of its own.
          runbook: docs/runbooks/queue-in-cache.md

      - alert: EraftDiskSlow
        expr: histogram_quantile(0.99, rate(eraft_log_sync_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "one of 100 writes to the log of {{ $labels.instance }} takes longer than 0.1 s"
          description: Every write of clients waits for the disks of a majority. A node transfers its leaderships if the disks of the others are much faster.
          runbook: docs/runbooks/disk-slow.md

      - alert: EraftNodeBusy
        expr: rate(eraft_busy_seconds_total[5m]) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its core"
          description: A group is as fast as the core of its leader. With more load, clients are slowed down.
          runbook: docs/runbooks/node-busy.md

      - alert: EraftClockOff
        expr: abs(eraft_clock_offset_seconds) > 5
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the clock of a group on {{ $labels.instance }} is off by {{ $value | humanizeDuration }}"
          description: Keys with an absolute expiry time expire too early or too late.
          runbook: docs/runbooks/clock-off.md

      - alert: EraftBackupOld
        # For daily backups. A cluster that has never had one is left alone.
        expr: |
          0 < max by (cluster, exported_cluster) (
            eraft_last_backup_seconds * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info
          ) < time() - 26 * 3600
        labels: {severity: warning}
        annotations:
          summary: "the last backup of cluster {{ $labels.cluster }} is of {{ $value | humanizeTimestamp }}"
          description: "`journalctl -u eraft-backup` says why, on the machine that makes them."
          runbook: docs/runbooks/backup-old.md

      - alert: EraftArchiveBehind
        # A cluster that has no archiver is left alone.
        expr: |
          0 < max by (cluster, exported_cluster) (
            eraft_archived_seconds * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info
          ) < time() - 90
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the archive of cluster {{ $labels.cluster }} ends at {{ $value | humanizeTimestamp }}"
          description: Later writes cannot be restored. The archiver is down, or cannot reach a group or its store.
          runbook: docs/runbooks/archive-behind.md

      - alert: EraftArchiveGap
        expr: |
          0 < max by (cluster, exported_cluster) (
            eraft_archive_gap_seconds * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info
          ) > time() - 3600
        labels: {severity: warning}
        annotations:
          summary: "the archive of cluster {{ $labels.cluster }} has a gap before {{ $value | humanizeTimestamp }}"
          description: No moment in the gap can be restored.
          runbook: docs/runbooks/archive-behind.md

      - alert: EraftArchiverOutdated
        expr: |
          max by (cluster, exported_cluster) (
            eraft_archiver_outdated * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info
          ) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the archiver of cluster {{ $labels.cluster }} is older than the cluster"
          description: It may miss changes of users, functions and settings. Restart it with the new eraft.
          runbook: docs/runbooks/archive-behind.md

      - alert: EraftRestoreUnfinished
        expr: |
          sum by (cluster, exported_cluster) (
            eraft_databases_restoring * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info
          ) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "a database of cluster {{ $labels.cluster }} refuses its clients for a restore"
          description: If `eraft backup restore` has ended, run it again.
          runbook: docs/runbooks/undo.md

      - alert: EraftLeadersChange
        # More than two for each replica. An upgrade, which restarts all nodes, has about one. Nodes that
        # have just crashed count too.
        expr: |
          sum by (cluster, exported_cluster) (
            (increase(eraft_events_total{event="elections_won"}[10m])
              - on (job, instance) 2 * max_over_time(eraft_replicas[10m]))
            * on (job, instance) group_left (cluster, exported_cluster)
              max by (job, instance, cluster, exported_cluster) (max_over_time(eraft_build_info[10m]))
          ) > 0
        labels: {severity: warning}
        annotations:
          summary: "leaders of cluster {{ $labels.cluster }} change again and again"
          description: Writes fail or wait during an election. Look for slow disks, a slow network, and nodes without processor time.
          runbook: docs/runbooks/leaders-change.md

      - alert: EraftReplicaBehind
        expr: |
          max by (cluster, exported_cluster, group) (
            eraft_group_commit_index * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info
          ) - on (cluster, exported_cluster, group) group_right ()
            eraft_group_applied_index * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info
          > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is far behind in group {{ $labels.group }}"
          description: While it is, the group has one replica less to rely on.
          runbook: docs/runbooks/replica-behind.md

      - alert: EraftNodesDisconnected
        expr: eraft_peers_connected < eraft_peers
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no connection to some of the other nodes"
          description: They are down, or the network between the peer ports is.
          runbook: docs/runbooks/broken-link.md

      - alert: EraftCertificateExpires
        # The second part is for nodes of releases that do not tell when a renewal is due.
        expr: |
          eraft_certificate_renewal_due_seconds < time()
          or (
            0 < eraft_certificate_expires_seconds < time() + 14 * 86400
            unless on (job, instance) eraft_certificate_renewal_due_seconds
          )
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.setting \"the certificate\" }} of {{ $labels.instance }} expires soon"
          description: After that, other nodes or clients refuse it. `eraft status` says which one it is. `eraft certs` renews a machine's, and your company's issuer renews client_tls_cert. If that has been done, the log of the node says what is wrong with them.
          runbook: docs/runbooks/certificates.md

      - alert: EraftAuthorityExpires
        expr: |
          min by (cluster, exported_cluster) (
            (
              eraft_authority_expires_seconds
              unless eraft_authority_expires_seconds - eraft_authority_lifetime_seconds / 4 > time()
            ) * on (job, instance) group_left (cluster, exported_cluster) eraft_build_info > 0
          ) < time() + 90 * 86400
        labels: {severity: warning}
        annotations:
          summary: "the authority of cluster {{ $labels.cluster }} expires on {{ $value | humanizeTimestamp }}"
          description: After that, nobody can connect with TLS any longer. `eraft certs --renew-authority` makes a new one while the cluster serves.
          runbook: docs/runbooks/certificates.md

      - alert: EraftClientsRefused
        expr: increase(eraft_events_total{event="connections_refused"}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has refused connections of clients"
          description: They are more than the setting `connections` allows, or than the process may have open files.
          runbook: docs/runbooks/clients-refused.md
