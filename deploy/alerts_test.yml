# promtool test rules alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: a healthy cluster
    interval: 15s
    input_series:
      - {series: 'eraft_build_info{job="eraft", instance="a", cluster="shop:1"}', values: 1x80}
      - {series: 'eraft_build_info{job="eraft", instance="b", cluster="shop:1"}', values: 1x80}
      - {series: 'up{job="eraft", instance="a"}', values: 1x80}
      - {series: 'eraft_ailments{job="eraft", instance="a"}', values: 0x80}
      - {series: 'eraft_group_leads{job="eraft", group="1", instance="a"}', values: 1 0x79}
      - {series: 'eraft_group_leads{job="eraft", group="1", instance="b"}', values: 0 1x79}
      - {series: 'eraft_group_commit_index{job="eraft", group="1", instance="a"}', values: 0+1000x80}
      - {series: 'eraft_group_applied_index{job="eraft", group="1", instance="a"}', values: 0+1000x80}
      - {series: 'eraft_group_applied_index{job="eraft", group="1", instance="b"}', values: 0+999x80}
      - {series: 'eraft_disk_free_bytes{job="eraft", instance="a"}', values: 100000000000-1000000x80}
      - {series: 'eraft_log_sync_seconds_bucket{job="eraft", instance="a", le="0.001"}', values: 0+990x80}
      - {series: 'eraft_log_sync_seconds_bucket{job="eraft", instance="a", le="+Inf"}', values: 0+1000x80}
      - {series: 'eraft_events_total{job="eraft", event="elections_won", instance="a"}', values: 0+0.5x80}  # an upgrade
      - {series: 'eraft_replicas{job="eraft", instance="a"}', values: 20x80}
      - {series: 'eraft_events_total{job="eraft", event="connections_refused", instance="a"}', values: 0x80}
      - {series: 'eraft_internal_errors_total{job="eraft", instance="a"}', values: 3x80}
      - {series: 'eraft_disk_refused_rank{job="eraft", instance="a"}', values: 0x80}
      - {series: 'eraft_disk_full_seconds{job="eraft", instance="a"}', values: 90000x80}
      - {series: 'eraft_queues_stuck{job="eraft", instance="a", db="0"}', values: 0x40 1x8 0x32}
      - {series: 'eraft_queue_stuck_seconds{job="eraft", instance="a", db="0", queue="q"}', values: 0x40 30+15x8 0x32}
      - {series: 'eraft_returned_elements_total{job="eraft", instance="a"}', values: 2x80}
      - {series: 'eraft_peers{job="eraft", instance="a"}', values: 2x80}
      - {series: 'eraft_certificate_expires_seconds{job="eraft", instance="a"}', values: 2000000x80}
      - {series: 'eraft_certificate_expires_seconds{job="eraft", instance="b"}', values: 0x80}
      - {series: 'eraft_authority_expires_seconds{job="eraft", instance="a"}', values: 9000000x80}
      - {series: 'eraft_authority_expires_seconds{job="eraft", instance="b"}', values: 0x80}
      - {series: 'eraft_peers_connected{job="eraft", instance="a"}', values: 2x80}
      - {series: 'eraft_busy_seconds_total{job="eraft", instance="a"}', values: 0+11x80}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 20m, exp_samples: []}

  - name: everything is wrong
    interval: 15s
    input_series:
      - {series: 'eraft_build_info{job="eraft", instance="a", cluster="shop:1"}', values: 1x80}
      - {series: 'eraft_build_info{job="eraft", instance="b", cluster="shop:1"}', values: 1x80}
      - {series: 'up{job="eraft", instance="a"}', values: 1x80}
      - {series: 'up{job="eraft", instance="b"}', values: 0x80}
      - {series: 'eraft_ailments{job="eraft", instance="a"}', values: 1x80}
      - {series: 'eraft_group_leads{job="eraft", group="1", instance="a"}', values: 0x80}
      - {series: 'eraft_group_leads{job="eraft", group="1", instance="b"}', values: 0x80}
      - {series: 'eraft_group_commit_index{job="eraft", group="1", instance="a"}', values: 0+1000x80}
      - {series: 'eraft_group_applied_index{job="eraft", group="1", instance="a"}', values: 0+10x80}
      - {series: 'eraft_disk_free_bytes{job="eraft", instance="a"}', values: 10000000000-100000000x80}
      - {series: 'eraft_log_sync_seconds_bucket{job="eraft", instance="a", le="0.1"}', values: 0+980x80}
      - {series: 'eraft_log_sync_seconds_bucket{job="eraft", instance="a", le="0.25"}', values: 0+1000x80}
      - {series: 'eraft_log_sync_seconds_bucket{job="eraft", instance="a", le="+Inf"}', values: 0+1000x80}
      - {series: 'eraft_events_total{job="eraft", event="elections_won", instance="a"}', values: 0+1x80}
      - {series: 'eraft_replicas{job="eraft", instance="a"}', values: 2x80}
      - {series: 'eraft_events_total{job="eraft", event="connections_refused", instance="a"}', values: 0+1x80}
      - {series: 'eraft_internal_errors_total{job="eraft", instance="a"}', values: 0x40 1x40}
      - {series: 'eraft_disk_refused_rank{job="eraft", instance="a"}', values: 2x80}
      - {series: 'eraft_queues_stuck{job="eraft", instance="a", db="0"}', values: 1x80}
      - {series: 'eraft_script_stops{job="eraft", instance="a", db="0", key="k", reason="r"}', values: 3x80}
      - {series: 'eraft_script_stops{job="eraft", instance="b", db="0", key="k", reason="r"}', values: 3x80}
      - {series: 'eraft_queues_omitted{job="eraft", instance="a"}', values: 1x80}
      - {series: 'eraft_returned_elements_total{job="eraft", instance="a"}', values: 0x40 1x40}
      - {series: 'eraft_peers{job="eraft", instance="a"}', values: 2x80}
      - {series: 'eraft_certificate_expires_seconds{job="eraft", instance="a"}', values: 1000000x80}
      - {series: 'eraft_authority_expires_seconds{job="eraft", instance="a"}', values: 7000000x80}
      - {series: 'eraft_peers_connected{job="eraft", instance="a"}', values: 1x80}
      - {series: 'eraft_busy_seconds_total{job="eraft", instance="a"}', values: 0+13x80}
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="EraftNodeDown"}', value: 1}
          - {labels: '{alertname="EraftGroupWithoutLeader"}', value: 1}
          - {labels: '{alertname="EraftNodeAiling"}', value: 1}
          - {labels: '{alertname="EraftInternalErrors"}', value: 1}
          - {labels: '{alertname="EraftUnnamedQueueStuck"}', value: 1}
          - {labels: '{alertname="EraftScriptStopped"}', value: 1}
          - {labels: '{alertname="EraftQueuesOmitted"}', value: 1}
          - {labels: '{alertname="EraftJobsReturned"}', value: 1}
          - {labels: '{alertname="EraftDiskShort"}', value: 1}
          - {labels: '{alertname="EraftDiskFillsUp"}', value: 1}
          - {labels: '{alertname="EraftDiskSlow"}', value: 1}
          - {labels: '{alertname="EraftNodeBusy"}', value: 1}
          - {labels: '{alertname="EraftLeadersChange"}', value: 1}
          - {labels: '{alertname="EraftReplicaBehind"}', value: 1}
          - {labels: '{alertname="EraftNodesDisconnected"}', value: 1}
          - {labels: '{alertname="EraftCertificateExpires"}', value: 1}
          - {labels: '{alertname="EraftAuthorityExpires"}', value: 1}
          - {labels: '{alertname="EraftClientsRefused"}', value: 1}

  - name: certificates are judged by their lifetimes
    interval: 15s
    input_series:
      # On a, only the machine's certificate is due. Everything on b is fresh, and short-lived.
      - {series: 'eraft_certificate_expires_seconds{job="eraft", instance="a"}', values: 500000x80}
      - {series: 'eraft_certificate_renewal_due_seconds{job="eraft", instance="a", setting="client_tls_cert"}', values: 370000x80}
      - {series: 'eraft_certificate_renewal_due_seconds{job="eraft", instance="a", setting="tls_cert"}', values: 600x80}
      - {series: 'eraft_certificate_expires_seconds{job="eraft", instance="b"}', values: 500000x80}
      - {series: 'eraft_certificate_renewal_due_seconds{job="eraft", instance="b", setting="tls_cert"}', values: 370000x80}
      - {series: 'eraft_build_info{job="eraft", instance="a", cluster="old"}', values: 1x80}
      - {series: 'eraft_authority_expires_seconds{job="eraft", instance="a"}', values: 5000000x80}
      - {series: 'eraft_authority_lifetime_seconds{job="eraft", instance="a"}', values: 300000000x80}
      - {series: 'eraft_build_info{job="eraft", instance="b", cluster="fresh"}', values: 1x80}
      - {series: 'eraft_authority_expires_seconds{job="eraft", instance="b"}', values: 5000000x80}
      - {series: 'eraft_authority_lifetime_seconds{job="eraft", instance="b"}', values: 5000000x80}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="EraftCertificateExpires"}', eval_time: 5m, exp_samples: []}
      - expr: count by (instance, setting, cluster) (ALERTS{alertname=~"Eraft(Certificate|Authority)Expires"})
        eval_time: 20m
        exp_samples:
          - {labels: '{instance="a", setting="tls_cert"}', value: 1}
          - {labels: '{cluster="old"}', value: 1}

  - name: a stuck queue while a node dies, and a disk that fills by its own estimate
    interval: 15s
    input_series:
      - {series: 'eraft_build_info{job="eraft", instance="a", cluster="shop:1"}', values: 1x72 stale}
      - {series: 'eraft_build_info{job="eraft", instance="b", cluster="shop:1"}', values: 1x80}
      - {series: 'eraft_queues_stuck{job="eraft", instance="b", db="2"}', values: 1x80}
      - {series: 'eraft_queue_stuck_seconds{job="eraft", instance="b", db="2", queue="mail"}', values: 60+15x80}
      - {series: 'eraft_disk_full_seconds{job="eraft", instance="b"}', values: 7200-15x80}
      - {series: 'eraft_queue_unattended_seconds{job="eraft", instance="a", db="2", queue="mail", library="celery"}', values: 0+15x72 stale}
      - {series: 'eraft_queue_max_age_seconds{job="eraft", instance="a", db="2", queue="mail", library="celery"}', values: 600x72 stale}
      - {series: 'eraft_queue_unattended_seconds{job="eraft", instance="b", db="2", queue="mail", library="celery"}', values: 0+15x80}
      - {series: 'eraft_queue_oldest_seconds{job="eraft", instance="b", db="2", queue="mail", library="celery"}', values: 0+15x80}
      - {series: 'eraft_queue_max_age_seconds{job="eraft", instance="b", db="2", queue="mail", library="celery"}', values: 600x80}
      - {series: 'eraft_queue_paused{job="eraft", instance="b", db="2", queue="mail", library="celery"}', values: 0x80}
      - {series: 'eraft_queue_named{job="eraft", instance="b", db="2", queue="mail", library="celery"}', values: 0x80}
      - {series: 'eraft_queue_unattended_seconds{job="eraft", instance="b", db="2", queue="own", library="unknown"}', values: 0+15x80}
      - {series: 'eraft_queue_max_age_seconds{job="eraft", instance="b", db="2", queue="own", library="unknown"}', values: 3600x80}
      - {series: 'eraft_queue_named{job="eraft", instance="b", db="2", queue="own", library="unknown"}', values: 0x80}
      - {series: 'eraft_queue_unattended_seconds{job="eraft", instance="b", db="2", queue="named", library="unknown"}', values: 0+15x80}
      - {series: 'eraft_queue_oldest_seconds{job="eraft", instance="b", db="2", queue="named", library="unknown"}', values: 0+15x80}
      - {series: 'eraft_queue_max_age_seconds{job="eraft", instance="b", db="2", queue="named", library="unknown"}', values: 60x80}
      - {series: 'eraft_queue_paused{job="eraft", instance="b", db="2", queue="named", library="unknown"}', values: 0x80}
      - {series: 'eraft_queue_named{job="eraft", instance="b", db="2", queue="named", library="unknown"}', values: 1x80}
      - {series: 'eraft_queue_unattended_seconds{job="eraft", instance="b", db="2", queue="off", library="rq"}', values: 0+15x80}
      - {series: 'eraft_queue_oldest_seconds{job="eraft", instance="b", db="2", queue="off", library="rq"}', values: 0+15x80}
      - {series: 'eraft_queue_paused{job="eraft", instance="b", db="2", queue="off", library="rq"}', values: 0x80}
      - {series: 'eraft_queue_named{job="eraft", instance="b", db="2", queue="off", library="rq"}', values: 1x80}
      - {series: 'eraft_queue_oldest_seconds{job="eraft", instance="b", db="2", queue="paused", library="bullmq"}', values: 0+15x80}
      - {series: 'eraft_queue_max_age_seconds{job="eraft", instance="b", db="2", queue="paused", library="bullmq"}', values: 600x80}
      - {series: 'eraft_queue_paused{job="eraft", instance="b", db="2", queue="paused", library="bullmq"}', values: 1x80}
      - {series: 'eraft_queue_named{job="eraft", instance="b", db="2", queue="paused", library="bullmq"}', values: 0x80}
    promql_expr_test:
      - expr: 'count by (alertname, queue, severity) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="EraftQueueStuck", queue="mail", severity="critical"}', value: 1}
          - {labels: '{alertname="EraftQueueStuck", queue="named", severity="critical"}', value: 1}
          - {labels: '{alertname="EraftQueueStuck", queue="own", severity="warning"}', value: 1}
          - {labels: '{alertname="EraftJobOld", queue="mail", severity="warning"}', value: 1}
          - {labels: '{alertname="EraftJobOld", queue="named", severity="critical"}', value: 1}
          - {labels: '{alertname="EraftDiskFillsUp", severity="warning"}', value: 1}
      - {expr: 'ALERTS{alertname="EraftQueueStuck"}', eval_time: 5m, exp_samples: []}

  - name: jobs that dead workers hold
    interval: 15s
    input_series:
      - {series: 'eraft_build_info{job="eraft", instance="a", cluster="shop:1"}', values: 1x80}
      - {series: 'eraft_queue_abandoned_seconds{job="eraft", instance="a", db="0", queue="video", library="bullmq"}', values: 0+15x80}
      - {series: 'eraft_queue_named{job="eraft", instance="a", db="0", queue="video", library="bullmq"}', values: 0x80}
      - {series: 'eraft_queue_max_age_seconds{job="eraft", instance="a", db="0", queue="video", library="bullmq"}', values: 600x80}
      - {series: 'eraft_queue_abandoned_seconds{job="eraft", instance="a", db="0", queue="recovered", library="rq"}', values: 0+15x18 0x62}
      - {series: 'eraft_queue_named{job="eraft", instance="a", db="0", queue="recovered", library="rq"}', values: 0x80}
      - {series: 'eraft_queue_max_age_seconds{job="eraft", instance="a", db="0", queue="recovered", library="rq"}', values: 600x80}
      - {series: 'eraft_queue_abandoned_seconds{job="eraft", instance="a", db="0", queue="off", library="rq"}', values: 0+15x80}
      - {series: 'eraft_queue_named{job="eraft", instance="a", db="0", queue="off", library="rq"}', values: 1x80}
      - {series: 'eraft_queue_abandoned_seconds{job="eraft", instance="a", db="0", queue="s/g", library="stream"}', values: 0+15x80}
      - {series: 'eraft_queue_named{job="eraft", instance="a", db="0", queue="s/g", library="stream"}', values: 0x80}
      - {series: 'eraft_queue_max_age_seconds{job="eraft", instance="a", db="0", queue="s/g", library="stream"}', values: 600x80}
      - {series: 'eraft_queue_abandoned_seconds{job="eraft", instance="a", db="0", queue="s/named", library="stream"}', values: 0+15x80}
      - {series: 'eraft_queue_named{job="eraft", instance="a", db="0", queue="s/named", library="stream"}', values: 1x80}
      - {series: 'eraft_queue_max_age_seconds{job="eraft", instance="a", db="0", queue="s/named", library="stream"}', values: 600x80}
    promql_expr_test:
      - expr: 'count by (alertname, queue, severity) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="EraftJobsAbandoned", queue="video", severity="critical"}', value: 1}
          - {labels: '{alertname="EraftJobsAbandoned", queue="s/g", severity="warning"}', value: 1}
          - {labels: '{alertname="EraftJobsAbandoned", queue="s/named", severity="critical"}', value: 1}
      - {expr: ALERTS, eval_time: 4m, exp_samples: []}

  - name: failures that are many, or few, or a small share; and refused pushes
    interval: 15s
    input_series:
      - {series: 'eraft_build_info{job="eraft", instance="a", cluster="shop:1"}', values: 1x80}
      - {series: 'eraft_writes_refused_total{job="eraft", instance="a", role="producer"}', values: 0x75 1+9x4}
      - {series: 'eraft_writes_refused_total{job="eraft", instance="a", role="worker"}', values: 3x80}
      - {series: 'eraft_queue_per_minute{job="eraft", instance="a", db="0", queue="many", library="rq", flow="failed"}', values: 3x80}
      - {series: 'eraft_queue_per_minute{job="eraft", instance="a", db="0", queue="many", library="rq", flow="out"}', values: 20x80}
      - {series: 'eraft_queue_per_minute{job="eraft", instance="a", db="0", queue="few", library="rq", flow="failed"}', values: 0x76 5x3}
      - {series: 'eraft_queue_per_minute{job="eraft", instance="a", db="0", queue="few", library="rq", flow="out"}', values: 1x80}
      - {series: 'eraft_queue_per_minute{job="eraft", instance="a", db="0", queue="share", library="rq", flow="failed"}', values: 3x80}
      - {series: 'eraft_queue_per_minute{job="eraft", instance="a", db="0", queue="share", library="rq", flow="out"}', values: 40x80}
      - {series: 'eraft_queue_per_minute{job="eraft", instance="a", db="0", queue="new", library="rq", flow="failed"}', values: _x78 5x1}
      - {series: 'eraft_queue_per_minute{job="eraft", instance="a", db="0", queue="new", library="rq", flow="out"}', values: _x78 5x1}
      - {series: 'eraft_queue_per_minute{job="eraft", instance="a", db="0", queue="young", library="rq", flow="failed"}', values: _x70 0x6 4x3}
      - {series: 'eraft_queue_per_minute{job="eraft", instance="a", db="0", queue="young", library="rq", flow="out"}', values: _x70 4x10}
    promql_expr_test:
      - expr: 'count by (alertname, queue, role) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="EraftJobsFail", queue="many"}', value: 1}
          - {labels: '{alertname="EraftPushesRefused", role="producer"}', value: 1}

  # One cluster is healthy, the other is not. Neither job nor instance names the cluster.
  - name: two clusters in one job
    interval: 15s
    input_series:
      - {series: 'eraft_build_info{job="dbs", instance="a", cluster="shop:1"}', values: 1x80}
      - {series: 'eraft_build_info{job="dbs", instance="b", cluster="blog:1"}', values: 1x80}
      - {series: 'eraft_build_info{job="dbs", instance="c", cluster="blog:1"}', values: 1x40 stale}
      - {series: 'up{job="dbs", instance="a"}', values: 1x80}
      - {series: 'up{job="dbs", instance="b"}', values: 1x80}
      - {series: 'up{job="dbs", instance="c"}', values: 1x40 0x40}
      - {series: 'up{job="others", instance="d"}', values: 0x80}
      - {series: 'eraft_group_leads{job="dbs", group="1", instance="a"}', values: 1x80}
      - {series: 'eraft_group_leads{job="dbs", group="1", instance="b"}', values: 0x80}
      - {series: 'eraft_group_commit_index{job="dbs", group="1", instance="a"}', values: 1000000x80}
      - {series: 'eraft_group_applied_index{job="dbs", group="1", instance="a"}', values: 1000000x80}
      - {series: 'eraft_group_commit_index{job="dbs", group="1", instance="b"}', values: 5x80}
      - {series: 'eraft_group_applied_index{job="dbs", group="1", instance="b"}', values: 5x80}
      - {series: 'eraft_events_total{job="dbs", event="elections_won", instance="a"}', values: 0+0.2x80}
      - {series: 'eraft_events_total{job="dbs", event="elections_won", instance="b"}', values: 0+0.2x80}
    promql_expr_test:
      - expr: 'count by (alertname, cluster, instance) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="EraftNodeDown", instance="c"}', value: 1}
          - {labels: '{alertname="EraftGroupWithoutLeader", cluster="blog:1"}', value: 1}

  # As in Kubernetes, where `cluster` often is another one: that of the machines.
  - name: two clusters whose targets have a label of that name
    interval: 15s
    input_series:
      - {series: 'eraft_build_info{job="dbs", instance="a", cluster="k", exported_cluster="shop:1"}', values: 1x80}
      - {series: 'eraft_build_info{job="dbs", instance="b", cluster="k", exported_cluster="blog:1"}', values: 1x80}
      - {series: 'eraft_group_leads{job="dbs", group="1", instance="a", cluster="k"}', values: 1x80}
      - {series: 'eraft_group_leads{job="dbs", group="1", instance="b", cluster="k"}', values: 0x80}
    promql_expr_test:
      - expr: 'count by (alertname, exported_cluster) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="EraftGroupWithoutLeader", exported_cluster="blog:1"}', value: 1}

  - name: a metaserver without a leader
    interval: 15s
    input_series:
      - {series: 'eraft_build_info{job="eraft", instance="a", cluster="shop:1"}', values: 1x80}
      - {series: 'eraft_group_leads{job="eraft", group="0", instance="a"}', values: 0x80}
    alert_rule_test:
      - alertname: EraftGroupWithoutLeader
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: "shop:1", group: "0"}
            exp_annotations:
              summary: "the metaserver of cluster shop:1 has no leader: groups, nodes and users cannot be changed"
              description: A majority of its replicas has to run and to reach each other. See `eraft status`.
              runbook: docs/runbooks/no-leader.md

  - name: of two clusters, all nodes of one are down
    interval: 15s
    input_series:
      - {series: 'eraft_build_info{job="eraft", instance="a", cluster="shop:1"}', values: 1x40 stale}
      - {series: 'eraft_build_info{job="eraft", instance="b", cluster="shop:1"}', values: 1x40 stale}
      - {series: 'eraft_build_info{job="eraft", instance="c", cluster="blog:1"}', values: 1x80}
      - {series: 'eraft_build_info{job="eraft", instance="d", cluster="blog:1"}', values: 1x40 stale}
      - {series: 'up{job="eraft", instance="a"}', values: 1x40 0x40}
      - {series: 'up{job="eraft", instance="b"}', values: 1x40 0x40}
      - {series: 'up{job="eraft", instance="c"}', values: 1x80}
      - {series: 'up{job="eraft", instance="d"}', values: 1x40 0x40}
    promql_expr_test:
      - expr: 'count by (alertname, cluster) (ALERTS{alertstate="firing", severity="critical"})'
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="EraftClusterDown", cluster="shop:1"}', value: 1}

  - name: archives that are current, behind, with a gap or absent, and a restore that has ended midway
    interval: 1m
    input_series:
      - {series: 'eraft_build_info{job="eraft", instance="a", cluster="dead"}', values: 1x90}
      - {series: 'eraft_build_info{job="eraft", instance="b", cluster="gap"}', values: 1x90}
      - {series: 'eraft_build_info{job="eraft", instance="c", cluster="gap"}', values: 1x90}
      - {series: 'eraft_build_info{job="eraft", instance="d", cluster="none"}', values: 1x90}
      - {series: 'eraft_archived_seconds{job="eraft", instance="a"}', values: 60x90}
      - {series: 'eraft_archived_seconds{job="eraft", instance="b"}', values: 60x90}
      - {series: 'eraft_archived_seconds{job="eraft", instance="c"}', values: 0+60x90}
      - {series: 'eraft_archived_seconds{job="eraft", instance="d"}', values: 0x90}
      - {series: 'eraft_archive_gap_seconds{job="eraft", instance="c"}', values: 0x9 600x80}
      - {series: 'eraft_archive_gap_seconds{job="eraft", instance="d"}', values: 0x90}
      - {series: 'eraft_archiver_outdated{job="eraft", instance="b"}', values: 0x90}
      - {series: 'eraft_archiver_outdated{job="eraft", instance="c"}', values: 1x30 0x59}
      - {series: 'eraft_databases_restoring{job="eraft", instance="a"}', values: 0x14 1x9 0x66}
      - {series: 'eraft_databases_restoring{job="eraft", instance="d"}', values: 1x30 0x59}
    promql_expr_test:
      - expr: 'count by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="EraftArchiveBehind", cluster="dead"}', value: 1}
          - {labels: '{alertname="EraftArchiveGap", cluster="gap"}', value: 1}
          - {labels: '{alertname="EraftArchiverOutdated", cluster="gap"}', value: 1}
          - {labels: '{alertname="EraftRestoreUnfinished", cluster="none"}', value: 1}
      - expr: 'count by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 80m
        exp_samples:
          - {labels: '{alertname="EraftArchiveBehind", cluster="dead"}', value: 1}

  - name: a wrong clock, and backups that have ceased in one of three clusters
    interval: 1m
    input_series:
      - {series: 'eraft_build_info{job="eraft", instance="a", cluster="old"}', values: 1x1700}
      - {series: 'eraft_build_info{job="eraft", instance="b", cluster="new"}', values: 1x1700}
      - {series: 'eraft_build_info{job="eraft", instance="c", cluster="new"}', values: 1x1700}
      - {series: 'eraft_build_info{job="eraft", instance="d", cluster="none"}', values: 1x1700}
      - {series: 'eraft_last_backup_seconds{job="eraft", instance="a"}', values: 1x1700}
      - {series: 'eraft_last_backup_seconds{job="eraft", instance="b"}', values: 1x1700}
      - {series: 'eraft_last_backup_seconds{job="eraft", instance="c"}', values: 0+60x1700}
      - {series: 'eraft_last_backup_seconds{job="eraft", instance="d"}', values: 0x1700}
      - {series: 'eraft_clock_offset_seconds{job="eraft", instance="a"}', values: -7200x1700}
      - {series: 'eraft_clock_offset_seconds{job="eraft", instance="b"}', values: 2x1700}
    promql_expr_test:
      - expr: 'count by (alertname, cluster, instance) (ALERTS{alertstate="firing"})'
        eval_time: 27h
        exp_samples:
          - {labels: '{alertname="EraftClockOff", instance="a"}', value: 1}
          - {labels: '{alertname="EraftBackupOld", cluster="old"}', value: 1}

  - name: dead jobs of a named and of a hidden queue, which two nodes report with a short gap
    interval: 15s
    input_series:
      - {series: 'eraft_build_info{job="eraft", instance="a", cluster="shop:1"}', values: 1x80}
      - {series: 'eraft_build_info{job="eraft", instance="b", cluster="shop:1"}', values: 1x80}
      - {series: 'eraft_dead_jobs{job="eraft", instance="a", db="2", queue="mail", library="celery", reason="it is large"}', values: 3x19 stale 3x19 stale}
      - {series: 'eraft_dead_jobs{job="eraft", instance="b", db="2", queue="mail", library="celery", reason="it is large"}', values: 3x19 stale 3x19 stale}
      - {series: 'eraft_dead_jobs{job="eraft", instance="a", db="0", library="rq", reason="it is large"}', values: 1x40 stale}
    alert_rule_test:
      - eval_time: 5m
        alertname: EraftJobsDead
        exp_alerts:
          - exp_labels: {severity: warning, cluster: "shop:1", db: "2", queue: mail, library: celery, reason: it is large}
            exp_annotations:
              summary: 'queue "mail" in db2 of cluster shop:1 has dead jobs: 3'
              description: "They were set aside, and run only after `eraft queues requeue`: it is large."
              runbook: docs/runbooks/jobs-dead.md
          - exp_labels: {severity: warning, cluster: "shop:1", db: "0", library: rq, reason: it is large}
            exp_annotations:
              summary: "queues of cluster shop:1 have dead jobs: 1"
              description: "They were set aside, and run only after `eraft queues requeue`: it is large."
              runbook: docs/runbooks/jobs-dead.md
      - eval_time: 12m
        alertname: EraftJobsDead
        exp_alerts: []

  - name: sized databases, of which db0 changes its leader and db1 refuses writes for one minute
    interval: 15s
    input_series:
      - {series: 'eraft_build_info{job="eraft", instance="a", cluster="shop:1"}', values: 1x80}
      - {series: 'eraft_build_info{job="eraft", instance="b", cluster="shop:1"}', values: 1x80}
      - {series: 'eraft_database_limit_bytes{job="eraft", instance="a", db="0", policy="noeviction"}', values: 100x14 stale}
      - {series: 'eraft_database_used_bytes{job="eraft", instance="a", db="0", policy="noeviction"}', values: 85x14 stale}
      - {series: 'eraft_database_limit_bytes{job="eraft", instance="b", db="0", policy="noeviction"}', values: _x17 100x63}
      - {series: 'eraft_database_used_bytes{job="eraft", instance="b", db="0", policy="noeviction"}', values: _x17 85x22 10x40}
      - {series: 'eraft_database_refusing{job="eraft", instance="b", db="0", policy="noeviction"}', values: _x17 0x63}
      - {series: 'eraft_database_limit_bytes{job="eraft", instance="a", db="1", policy="noeviction"}', values: 100x80}
      - {series: 'eraft_database_used_bytes{job="eraft", instance="a", db="1", policy="noeviction"}', values: 79x80}
      - {series: 'eraft_database_refusing{job="eraft", instance="a", db="1", policy="noeviction"}', values: 0x4 1x3 0x71}
      - {series: 'eraft_database_refusing_workers{job="eraft", instance="a", db="1", policy="noeviction"}', values: 0x4 1x3 0x71}
      - {series: 'eraft_database_limit_bytes{job="eraft", instance="a", db="2", policy="volatile"}', values: 100x80}
      - {series: 'eraft_database_used_bytes{job="eraft", instance="a", db="2", policy="volatile"}', values: 100x80}
      - {series: 'eraft_database_refusing{job="eraft", instance="a", db="2", policy="volatile"}', values: 0x4 1x3 0x71}
      - {series: 'eraft_cache_has_queue{job="eraft", instance="a", db="2"}', values: 0x80}
      - {series: 'eraft_database_limit_bytes{job="eraft", instance="a", db="3", policy="allkeys"}', values: 100x80}
      - {series: 'eraft_cache_has_queue{job="eraft", instance="a", db="3"}', values: 1 0 0 1 0 0 1 0x73}
      - {series: 'eraft_database_limit_bytes{job="eraft", instance="a", db="4", policy="cache-databases"}', values: 100x80}
      - {series: 'eraft_cache_has_queue{job="eraft", instance="a", db="4"}', values: 1x80}
    alert_rule_test:
      - eval_time: 5m
        alertname: EraftQuotaFillsUp
        exp_alerts:
          - exp_labels: {severity: warning, cluster: "shop:1", db: "0"}
            exp_annotations:
              summary: db0 of cluster shop:1 uses 85% of its quota
              description: At its quota it refuses new jobs. Add workers, delete keys, or raise database-sizes.
              runbook: docs/runbooks/database-full.md
      - eval_time: 5m
        alertname: EraftQuotaReached
        exp_alerts:
          - exp_labels: {severity: critical, cluster: "shop:1", db: "1"}
            exp_annotations:
              summary: db1 of cluster shop:1 refuses new jobs
              description: It has reached its quota. Add workers, delete keys, or raise database-sizes.
              runbook: docs/runbooks/database-full.md
      - eval_time: 5m
        alertname: EraftQuotaStopsWorkers
        exp_alerts:
          - exp_labels: {severity: critical, cluster: "shop:1", db: "1"}
            exp_annotations:
              summary: db1 of cluster shop:1 refuses the writes of workers, and jobs may be lost
              description: The reserve above its quota is used up. Raise database-sizes now.
              runbook: docs/runbooks/database-full.md
      - eval_time: 5m
        alertname: EraftCacheRefusesWrites
        exp_alerts:
          - exp_labels: {severity: warning, cluster: "shop:1", db: "2", policy: volatile}
            exp_annotations:
              summary: the cache db2 of cluster shop:1 refuses writes
              description: It has nothing left to evict, its evictions lag behind, or the disks are short.
              runbook: docs/runbooks/database-full.md
      - eval_time: 5m
        alertname: EraftQueueInCache
        exp_alerts:
          - exp_labels: {severity: critical, cluster: "shop:1", db: "3"}
            exp_annotations:
              summary: the cache db3 of cluster shop:1 has a job queue
              description: Its policy can evict jobs. Give the queue a database of its own.
              runbook: docs/runbooks/queue-in-cache.md
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 15m, exp_samples: []}
