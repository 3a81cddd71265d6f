# Alerts for swarms of skep daemon. Prometheus loads this file with rule_files.
#
# Each swarm needs a scrape job of its own. Only the leader exports the state of services and nodes,
# and the rules drop the label instance: so an alert goes on when another manager becomes the leader.
groups:
  - name: skep services
    rules:
      - alert: SkepServiceDown
        expr: |
          max by (job, service) (swarm_service_tasks_desired) > 0
          unless on (job, service) max by (job, service) (swarm_service_tasks{state="running"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Service {{ $labels.service }} has no running task"
          description: "{{ $value }} tasks should run, and none does."
          runbook: >-
            Run "docker service ps --no-trunc {{ $labels.service }}" on a manager: the column ERROR says why the
            tasks do not run. If this began with a deploy or an update, "skep doctor" names the way back.

      # During an update some tasks are always missing. SkepUpdateSlow and SkepUpdatePaused watch those.
      - alert: SkepServiceBelowDesired
        expr: |
          max by (job, service) (swarm_service_tasks_desired)
          - on (job, service) max by (job, service) (swarm_service_tasks{state="running"})
          > 0
          unless on (job, service) max by (job, service) (swarm_service_update_state{state=~"updating|rollback_started"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Service {{ $labels.service }} lacks {{ $value }} tasks"
          description: "Fewer tasks run than the service should have."
          runbook: >-
            Run "docker service ps --no-trunc {{ $labels.service }}" on a manager and read the column ERROR. If no
            node is suitable, add nodes, or change the constraints or reservations of the service.

      # The label state is that of the volume in "skep volume ls".
      - alert: SkepReplicaWaitsForVolume
        expr: max by (job, service, volume, node, state) (swarm_volume_waiting_tasks) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            Service {{ $labels.service }} waits for the volume {{ $labels.volume }}{{ with $labels.node }} on {{ . }}{{ end }}
          description: "A replica does not run, because it would start without its data."
          runbook: >-
            "docker service ps --no-trunc {{ $labels.service }}" on a manager says why, and lists the ways out
            that would work now, the least lossy first. So does "skep doctor" for data that is lost.

      - alert: SkepStandbyIsStale
        expr: max by (job, volume) (swarm_volume_standby_stale) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The standby of volume {{ $labels.volume }} is stale or missing"
          description: "The loss of its disk would lose more data than the label skep.standby allows."
          runbook: '"skep volume ls" on a manager says why.'

      - alert: SkepStackWouldStayDown
        expr: max by (job, stack, service, node) (swarm_forecast_stays_down{failover="auto"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.stack }}{{ $labels.service }} would stay down without {{ $labels.node }}"
          description: "It asks for an automatic failover, and would not come back by itself."
          runbook: '"skep doctor" says why.'

      - alert: SkepBackupIsOld
        expr: time() - max by (job) (skep_last_backup_timestamp_seconds) > 7 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The last backup of the swarm {{ $labels.job }} is over 7 days old"
          description: "The loss of all managers would lose the services, secrets and users that are newer."
          runbook: 'Run "skep snapshot create". Without snapshots, see "journalctl -u skep-backup" on the managers.'

      # Failures count for ten minutes. After a quarter of an hour, new ones must have followed.
      - alert: SkepTasksKeepFailing
        expr: max by (job, service, reason) (swarm_service_tasks_by_reason{state="failed"}) > 2
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Tasks of service {{ $labels.service }} keep failing ({{ $labels.reason }})"
          description: "{{ $value }} tasks have failed in the last ten minutes, or were given up."
          runbook: >-
            Read the output of the tasks with "docker service logs {{ $labels.service }}", and their errors with
            "docker service ps --no-trunc {{ $labels.service }}". The documentation of skep explains the reason
            "{{ $labels.reason }}".

      - alert: SkepUpdatePaused
        expr: max by (job, service, state) (swarm_service_update_state{state=~"paused|rollback_paused"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The update of service {{ $labels.service }} is paused"
          description: "New tasks have failed. Some tasks still run the old version."
          runbook: >-
            Run "docker service ps --no-trunc {{ $labels.service }}" to see why they failed. Then correct the service
            and deploy it again, or go back as "skep doctor" says.

      - alert: SkepUpdateRolledBack
        expr: |
          time() - max by (job, service) (swarm_service_update_state_timestamp_seconds) < 3600
          and on (job, service) swarm_service_update_state{state="rollback_completed"}
        labels: {severity: info}
        annotations:
          summary: "Service {{ $labels.service }} was rolled back"
          description: "It runs the version before its last update again. This alert ends after an hour."
          runbook: >-
            If you did not ask for this, the new version has failed: "docker service ps --no-trunc
            {{ $labels.service }}" shows its errors. Correct it before the next update.

      - alert: SkepUpdateSlow
        expr: |
          time() - max by (job, service) (swarm_service_update_state_timestamp_seconds) > 3600
          and on (job, service) swarm_service_update_state{state=~"updating|rollback_started"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The update of service {{ $labels.service }} has taken {{ $value | humanizeDuration }}"
          description: "Some tasks still run the old version."
          runbook: >-
            Run "docker service ps {{ $labels.service }}". If new tasks wait or fail, correct the service. If
            the update only takes its time, raise --update-parallelism or lower --update-delay.

  - name: skep nodes
    rules:
      - alert: SkepDiskNearlyFull
        expr: max by (job, node_id, hostname) (swarm_manager_node_disk_nearly_full) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The engine's disk on {{ $labels.hostname }} is nearly full"
          description: "When it is full, images cannot be pulled, and tasks cannot write."
          runbook: >-
            Start skep daemon there with "--image-gc-threshold 80%", which removes old images of services. If it has
            that flag, "journalctl -u skep-daemon" says why images are kept, and "docker system df" what else uses
            the disk.

      - alert: SkepNodeDown
        expr: max by (job, node_id, hostname) (swarm_manager_node_state{state="down", availability!="drain"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.hostname }} is down"
          description: >-
            The managers do not hear from it. Its tasks are started on other nodes, except those of global services,
            and replicas that wait for a volume on it.
          runbook: >-
            Check that the machine runs and reaches the managers on port 2377, and read "journalctl -u skep-daemon"
            there. If it does not come back, "skep doctor" on a manager lists the ways out for its data, and the
            commands that remove the node.

      - alert: SkepQuorumAtRisk
        expr: |
          min by (job) (swarm_manager_spare_members) < 1
          and on (job) sum by (job) (max by (job, state) (swarm_manager_members)) > 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The swarm {{ $labels.job }} cannot lose another manager"
          description: "If one more manager fails, there is no leader: services go on, but nothing can be changed or repaired."
          runbook: >-
            Run "docker node ls" and bring back the managers that are unreachable. If one is lost for good, run
            "docker node demote" and "docker node rm" for it, and promote another node. A swarm needs three
            managers to survive the loss of one.

      # Locked managers export no swarm_ metrics, and those that are gone export nothing. So any sign of a swarm counts.
      - alert: SkepNoLeader
        expr: |
          count by (job) (
            swarm_manager_leader
            or skep_node_state{state!="inactive"}
            or (up == 0 and on (job, instance) last_over_time(swarm_manager_leader[1d]))
          )
          unless on (job) swarm_manager_leader == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The swarm {{ $labels.job }} has no leader"
          description: "Running services go on, but failed tasks are not replaced, and nothing can be changed."
          runbook: >-
            More than half of the managers must run and reach each other on port 2377: start or unlock the others. If
            they are lost for good, run "docker swarm init --force-new-cluster" on one manager that is left.

      - alert: SkepManagerLocked
        expr: skep_node_state{state="locked"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The manager {{ $labels.instance }} is locked"
          description: "It has restarted, and takes no part in the swarm until it gets the unlock key."
          runbook: >-
            Run "docker swarm unlock" on that machine.

      - alert: SkepPathDown
        expr: skep_path_up == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Packets from {{ $labels.instance }} do not reach {{ $labels.peer }} on {{ $labels.port }}"
          description: "All are lost, or a tenth or more, or the large ones."
          runbook: >-
            Run "skep doctor" on a manager. Check that skep runs on {{ $labels.peer }}, and that firewalls allow
            {{ $labels.port }} in both directions.

      - alert: SkepNodeHasFindings
        expr: skep_findings > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "skep on {{ $labels.instance }} reports a problem ({{ $labels.check }})"
          description: "It has lasted for five minutes."
          runbook: >-
            Run "skep doctor" on that machine: it shows the cause and a remedy.

      - alert: SkepDaemonDown
        expr: up == 0 and on (job, instance) last_over_time(swarm_node_manager[1d])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "skep on {{ $labels.instance }} does not answer Prometheus"
          description: "Its containers may still run. This alert ends after a day."
          runbook: >-
            Run "systemctl status skep-daemon" on the machine, and start it if it does not run.

      # Certificates are renewed when 20 to 50 percent of their time are left.
      - alert: SkepCertificateExpires
        expr: |
          (swarm_node_certificate_not_after_timestamp_seconds - time())
          / (swarm_node_certificate_not_after_timestamp_seconds - swarm_node_certificate_not_before_timestamp_seconds)
          < 0.15
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The swarm certificate of {{ $labels.instance }} was not renewed"
          description: "{{ $value | humanizePercentage }} of its time are left. Then the node leaves the swarm's control."
          runbook: >-
            Read "journalctl -u skep-daemon" on that machine: it says why the renewal fails. The node must reach a
            manager on port 2377, and the clocks of both must be right.

  # The rules above know some faults sooner. This one has all, and waits longer than a reboot takes.
  - name: skep faults
    rules:
      - alert: SkepFault
        expr: count by (job, check, node, peer, subject) (skep_fault_start_timestamp_seconds)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "skep doctor finds a fault ({{ $labels.check }}): {{ $labels.node }} {{ $labels.subject }}"
          description: "It has lasted for a quarter of an hour."
          runbook: 'Run "skep doctor" on a manager: it shows the cause and a remedy.'
