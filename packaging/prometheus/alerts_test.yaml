# promtool test rules packaging/prometheus/alerts_test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: no alerts for a healthy swarm, one of its drained nodes, and a service that is updated
    interval: 1m
    input_series:
      - {series: 'swarm_service_tasks_desired{job="a", instance="m1", service="web"}', values: "3x60"}
      - {series: 'swarm_service_tasks{job="a", instance="m1", service="web", state="running"}', values: "3x60"}
      - {series: 'swarm_service_tasks_desired{job="a", instance="m1", service="updated"}', values: "3x60"}
      - {series: 'swarm_service_tasks{job="a", instance="m1", service="updated", state="running"}', values: "2x60"}
      - {series: 'swarm_service_update_state{job="a", instance="m1", service="updated", state="updating"}', values: "1x60"}
      - {series: 'swarm_service_update_state_timestamp_seconds{job="a", instance="m1", service="updated"}', values: "0x60"}
      - {series: 'swarm_service_tasks_desired{job="a", instance="m1", service="off"}', values: "0x60"}
      - {series: 'swarm_service_tasks{job="a", instance="m1", service="off", state="running"}', values: "0x60"}
      - {series: 'swarm_manager_node_state{job="a", instance="m1", node_id="n1", hostname="one", state="ready", availability="active"}', values: "1x60"}
      - {series: 'swarm_manager_node_state{job="a", instance="m1", node_id="n2", hostname="two", state="down", availability="drain"}', values: "1x60"}
      - {series: 'swarm_manager_members{job="a", instance="m1", state="reachable"}', values: "3x60"}
      - {series: 'swarm_manager_spare_members{job="a", instance="m1"}', values: "1x60"}
      - {series: 'swarm_manager_leader{job="a", instance="m1"}', values: "1x60"}
      - {series: 'swarm_manager_leader{job="a", instance="m2"}', values: "0x60"}
      - {series: 'swarm_manager_members{job="alone", instance="m1", state="reachable"}', values: "1x60"}
      - {series: 'swarm_manager_spare_members{job="alone", instance="m1"}', values: "0x60"}
      - {series: 'swarm_node_certificate_not_before_timestamp_seconds{job="a", instance="m1"}', values: "0x60"}
      - {series: 'swarm_node_certificate_not_after_timestamp_seconds{job="a", instance="m1"}', values: "7200x60"}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 10m, exp_samples: []}
      - {expr: ALERTS, eval_time: 50m, exp_samples: []}

  - name: a service that lacks a task, while another manager becomes the leader
    interval: 1m
    input_series:
      - {series: 'swarm_service_tasks_desired{job="a", instance="m1", service="web"}', values: "3x3 stale"}
      - {series: 'swarm_service_tasks{job="a", instance="m1", service="web", state="running"}', values: "2x3 stale"}
      - {series: 'swarm_service_tasks_desired{job="a", instance="m2", service="web"}', values: "_x3 3x20"}
      - {series: 'swarm_service_tasks{job="a", instance="m2", service="web", state="running"}', values: "_x3 2x5 3x20"}
    alert_rule_test:
      - {eval_time: 4m, alertname: SkepServiceBelowDesired}
      - eval_time: 6m
        alertname: SkepServiceBelowDesired
        exp_alerts:
          - exp_labels: {severity: warning, job: a, service: web}
            exp_annotations:
              summary: Service web lacks 1 tasks
              description: Fewer tasks run than the service should have.
              runbook: Run "docker service ps --no-trunc web" on a manager and read the column ERROR. If no node is suitable, add nodes, or change the constraints or reservations of the service.
      - {eval_time: 12m, alertname: SkepServiceBelowDesired}

  - name: a stale standby, and an old backup
    interval: 1m
    input_series:
      - {series: 'swarm_volume_standby_stale{job="a", instance="m1", volume="data"}', values: "1x7"}
      - {series: 'swarm_volume_standby_stale{job="a", instance="m1", volume="fresh"}', values: "0x7"}
      - {series: 'skep_last_backup_timestamp_seconds{job="a", instance="m1"}', values: "-700000+0x7"}
      - {series: 'skep_last_backup_timestamp_seconds{job="b", instance="m2"}', values: "-90000+0x7"}
    alert_rule_test:
      - eval_time: 6m
        alertname: SkepStandbyIsStale
        exp_alerts:
          - exp_labels: {severity: warning, job: a, volume: data}
            exp_annotations:
              summary: The standby of volume data is stale or missing
              description: The loss of its disk would lose more data than the label skep.standby allows.
              runbook: '"skep volume ls" on a manager says why.'
      - eval_time: 6m
        alertname: SkepBackupIsOld
        exp_alerts:
          - exp_labels: {severity: warning, job: a}
            exp_annotations:
              summary: The last backup of the swarm a is over 7 days old
              description: The loss of all managers would lose the services, secrets and users that are newer.
              runbook: 'Run "skep snapshot create". Without snapshots, see "journalctl -u skep-backup" on the managers.'

  - name: stacks that would stay down
    interval: 1m
    input_series:
      - {series: 'swarm_forecast_stays_down{job="a", stack="shop", node="n2", cause="image", failover="auto"}', values: "1x17"}
      - {series: 'swarm_forecast_stays_down{job="a", stack="blog", node="n2", cause="no-failover", failover="manual"}', values: "1x17"}
    alert_rule_test:
      - eval_time: 16m
        alertname: SkepStackWouldStayDown
        exp_alerts:
          - exp_labels: {severity: warning, job: a, stack: shop, node: n2}
            exp_annotations:
              summary: shop would stay down without n2
              description: It asks for an automatic failover, and would not come back by itself.
              runbook: '"skep doctor" says why.'

  - name: replicas that wait for a node, and for the choice of a copy
    interval: 1m
    input_series:
      - {series: 'swarm_volume_waiting_tasks{job="a", instance="m1", service="db", volume="data", node="n2", state="placed"}', values: "1x5 stale"}
      - {series: 'swarm_volume_waiting_tasks{job="a", instance="m1", service="queue", volume="jobs", state="ambiguous"}', values: "1x5 stale"}
    alert_rule_test:
      - {eval_time: 0m, alertname: SkepReplicaWaitsForVolume}
      - eval_time: 2m
        alertname: SkepReplicaWaitsForVolume
        exp_alerts:
          - exp_labels: {severity: critical, job: a, service: db, volume: data, node: n2, state: placed}
            exp_annotations:
              summary: Service db waits for the volume data on n2
              description: A replica does not run, because it would start without its data.
              runbook: >-
                "docker service ps --no-trunc db" on a manager says why, and lists the ways out
                that would work now, the least lossy first. So does "skep doctor" for data that is lost.
          - exp_labels: {severity: critical, job: a, service: queue, volume: jobs, state: ambiguous}
            exp_annotations:
              summary: Service queue waits for the volume jobs
              description: A replica does not run, because it would start without its data.
              runbook: >-
                "docker service ps --no-trunc queue" on a manager says why, and lists the ways out
                that would work now, the least lossy first. So does "skep doctor" for data that is lost.
      - {eval_time: 8m, alertname: SkepReplicaWaitsForVolume}

  - name: each other alert
    interval: 1m
    input_series:
      - {series: 'swarm_service_tasks_desired{job="a", instance="m1", service="web"}', values: "3x130"}
      - {series: 'swarm_service_tasks{job="a", instance="m1", service="web", state="running"}', values: "0x130"}
      - {series: 'swarm_service_tasks_by_reason{job="a", instance="m1", service="web", state="failed", reason="exit"}', values: "5x130"}
      - {series: 'swarm_service_update_state{job="a", instance="m1", service="web", state="paused"}', values: "1x130"}
      - {series: 'swarm_service_update_state{job="a", instance="m1", service="back", state="rollback_completed"}', values: "1x130"}
      - {series: 'swarm_service_update_state_timestamp_seconds{job="a", instance="m1", service="back"}', values: "0x130"}
      - {series: 'swarm_service_update_state{job="a", instance="m1", service="slow", state="updating"}', values: "1x130"}
      - {series: 'swarm_service_update_state_timestamp_seconds{job="a", instance="m1", service="slow"}', values: "0x130"}
      - {series: 'swarm_manager_node_state{job="a", instance="m1", node_id="n2", hostname="two", state="down", availability="active"}', values: "1x130"}
      - {series: 'swarm_manager_members{job="a", instance="m1", state="reachable"}', values: "2x130"}
      - {series: 'swarm_manager_members{job="a", instance="m1", state="unreachable"}', values: "1x130"}
      - {series: 'swarm_manager_spare_members{job="a", instance="m1"}', values: "0x130"}
      - {series: 'swarm_manager_node_disk_nearly_full{job="a", instance="m1", node_id="n1", hostname="one"}', values: "1x130"}
      - {series: 'swarm_manager_leader{job="b", instance="m1"}', values: "0x130"}
      - {series: 'swarm_node_manager{job="b", instance="m2"}', values: "0 stale"}
      - {series: 'up{job="b", instance="m2"}', values: "1 0x130"}
      - {series: 'up{job="other", instance="x"}', values: "0x130"}
      - {series: 'swarm_node_certificate_not_before_timestamp_seconds{job="a", instance="m1"}', values: "0x130"}
      - {series: 'swarm_node_certificate_not_after_timestamp_seconds{job="a", instance="m1"}', values: "7200x130"}
    promql_expr_test:
      - expr: count by (alertname, job, service, instance) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="SkepServiceDown", job="a", service="web"}', value: 1}
          - {labels: '{alertname="SkepServiceBelowDesired", job="a", service="web"}', value: 1}
          - {labels: '{alertname="SkepTasksKeepFailing", job="a", service="web"}', value: 1}
          - {labels: '{alertname="SkepUpdatePaused", job="a", service="web"}', value: 1}
          - {labels: '{alertname="SkepUpdateRolledBack", job="a", service="back"}', value: 1}
          - {labels: '{alertname="SkepNodeDown", job="a"}', value: 1}
          - {labels: '{alertname="SkepDiskNearlyFull", job="a"}', value: 1}
          - {labels: '{alertname="SkepQuorumAtRisk", job="a"}', value: 1}
          - {labels: '{alertname="SkepNoLeader", job="b"}', value: 1}
          - {labels: '{alertname="SkepDaemonDown", job="b", instance="m2"}', value: 1}
      - expr: count by (alertname, service, instance) (ALERTS{alertstate="firing", alertname=~"SkepUpdate(RolledBack|Slow)|SkepCertificateExpires"})
        eval_time: 115m
        exp_samples:
          - {labels: '{alertname="SkepUpdateSlow", service="slow"}', value: 1}
          - {labels: '{alertname="SkepCertificateExpires", instance="m1"}', value: 1}

  - name: swarms with all managers locked or gone, beside a healthy one and a dissolved one
    interval: 1m
    input_series:
      - {series: 'skep_node_state{job="locked", instance="m1", state="locked"}', values: "1x20"}
      - {series: 'swarm_manager_leader{job="gone", instance="m1"}', values: "1 stale"}
      - {series: 'up{job="gone", instance="m1"}', values: "1 0x20"}
      - {series: 'skep_node_state{job="workers", instance="w1", state="active"}', values: "1x20"}
      - {series: 'swarm_manager_leader{job="dissolved", instance="m1"}', values: "1 stale"}
      - {series: 'skep_node_state{job="dissolved", instance="m1", state="inactive"}', values: "_ 1x20"}
      - {series: 'up{job="dissolved", instance="m1"}', values: "1x20"}
      - {series: 'swarm_manager_leader{job="healthy", instance="m1"}', values: "1x20"}
      - {series: 'swarm_manager_leader{job="healthy", instance="m2"}', values: "0x20"}
      - {series: 'skep_node_state{job="healthy", instance="m2", state="active"}', values: "1x20"}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SkepNoLeader", job="locked"}', value: 1}
          - {labels: '{alertname="SkepManagerLocked", job="locked"}', value: 1}
          - {labels: '{alertname="SkepNoLeader", job="gone"}', value: 1}
          - {labels: '{alertname="SkepNoLeader", job="workers"}', value: 1}

  - name: a dead path beside one that recovers, and a finding
    interval: 1m
    input_series:
      - {series: 'skep_path_up{job="a", instance="w1", peer="dead", port="4799/udp"}', values: "0x20"}
      - {series: 'skep_path_up{job="a", instance="w1", peer="back", port="4799/udp"}', values: "0x3 1x20"}
      - {series: 'skep_findings{job="a", instance="w1", check="identity"}', values: "1x20"}
    promql_expr_test:
      - expr: count by (alertname, peer, check) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SkepPathDown", peer="dead"}', value: 1}
          - {labels: '{alertname="SkepNodeHasFindings", check="identity"}', value: 1}

  - name: a fault that outlasts its leader, and a reboot
    interval: 1m
    input_series:
      - {series: 'skep_fault_start_timestamp_seconds{job="a", instance="m1", check="replicas"}', values: "1x9 stale"}
      - {series: 'skep_fault_start_timestamp_seconds{job="a", instance="m2", check="replicas"}', values: "_x10 1x10"}
      - {series: 'skep_fault_start_timestamp_seconds{job="a", instance="m2", check="node"}', values: "_x12 1x5"}
    promql_expr_test:
      - expr: count by (alertname, check) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - {labels: '{alertname="SkepFault", check="replicas"}', value: 1}
