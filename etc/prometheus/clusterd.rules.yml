# Prometheus alerting rules for clusterd. prometheus.yml in this directory shows how to load them.
#
# Every daemon reports on the whole cluster. The rules use only daemons that are synced and quorate
# (clusterd:authoritative). The scrape job must be named clusterd, and the target label `cluster`
# distinguishes several clusters.
#
# The URLs point to the installed runbooks (docs/runbooks). To use a copy on a web server:
#   sed -i 's|file:///usr/share/doc/clusterd|https://wiki.example.com/clusterd|' clusterd.rules.yml
#
# Severities: critical pages the on-call operator, warning can wait for the next working day, and
# info is for dashboards.
groups:
  - name: clusterd
    rules:
      - record: clusterd:authoritative
        expr: clusterd_synced == 1 and clusterd_quorate == 1

      # --- the cluster ------------------------------------------------------------------------

      - alert: ClusterdQuorumLost
        expr: max by (cluster) (clusterd_quorate) == 0
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "Cluster {{ $labels.cluster }} has no quorum and cannot recover VMs"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdQuorumLost.html

      - alert: ClusterdNotSynced
        expr: clusterd_synced == 0 or clusterd_quorate == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "clusterd on {{ $labels.instance }} is not synced or has no quorum"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdNotSynced.html

      - alert: ClusterdRingStalled
        expr: max by (cluster, instance) (clusterd_ring_delivers) == 0
        labels: { severity: critical }
        annotations:
          summary: "clusterd on {{ $labels.instance }} has no proof that Corosync delivers messages"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdRingStalled.html

      - alert: ClusterdMetricsAbsent
        expr: >
          (absent(clusterd_quorate) unless on () up{job="clusterd"})
          or max by (cluster) (up{job="clusterd"}) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus cannot scrape any clusterd daemon{{ with $labels.cluster }} of cluster {{ . }}{{ end }}, so no other alert can fire"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdMetricsAbsent.html

      - alert: ClusterdDisarmed
        expr: max by (cluster) (clusterd_armed and on (instance) clusterd:authoritative) == 0
        for: 2h
        labels: { severity: warning }
        annotations:
          summary: "Cluster {{ $labels.cluster }} has been disarmed for two hours and does not recover VMs"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdDisarmed.html

      # A disarmed cluster has its own alert, which allows two hours for planned work.
      - alert: ClusterdReserveLost
        expr: >
          max by (cluster, limit) (
          (clusterd_reserve_tolerated_failures < clusterd_reserve_required_failures)
          * on (cluster, instance) group_left (limit) clusterd_reserve_limit
          and on (instance) clusterd:authoritative unless on (instance) clusterd_armed == 0)
        for: 5s
        labels: { severity: warning }
        annotations:
          summary: "Cluster {{ $labels.cluster }} tolerates only {{ $value }} node failures (limited by {{ $labels.limit }})"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdReserveLost.html

      - alert: ClusterdFailureDomainAtRisk
        expr: >
          max by (cluster, label, value) (clusterd_reserve_domain_tolerated == 0
          and on (instance) clusterd:authoritative unless on (instance) clusterd_armed == 0)
        for: 5s
        labels: { severity: warning }
        annotations:
          summary: "Cluster {{ $labels.cluster }} would not recover from the loss of {{ $labels.label }}={{ $labels.value }}"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdFailureDomainAtRisk.html

      - alert: ClusterdTaskOverdue
        expr: >
          max by (cluster) (clusterd_alarm{runbook="TaskOverdue"} and on (instance) clusterd:authoritative) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A task has missed its deadline and cannot be ended"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdTaskOverdue.html

      - alert: ClusterdVersionSkew
        expr: count by (cluster) (count by (cluster, version) (clusterd_build_info)) > 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Cluster {{ $labels.cluster }} runs {{ $value }} different versions of clusterd"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdVersionSkew.html

      - alert: ClusterdMessagesRejected
        expr: >
          sum by (cluster, source)
          (increase(clusterd_rejected_messages_total{source!~"local_client|web|metrics"}[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Cluster messages from {{ $labels.source }} are being rejected"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdMessagesRejected.html

      # --- failovers --------------------------------------------------------------------------

      # The second condition catches a failover that began and ended between two scrapes.
      - alert: ClusterdFailover
        expr: >
          max by (cluster) (clusterd_failovers_in_progress
          and on (instance) clusterd:authoritative) > 0
          or time() - max by (cluster)
          (clusterd_last_failover_timestamp_seconds and on (instance) clusterd:authoritative) < 60
        labels: { severity: info }
        annotations:
          summary: "Cluster {{ $labels.cluster }} is recovering the VMs of a failed node"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdFailover.html

      - alert: ClusterdFailoverSlow
        expr: >
          max by (cluster, vm) (clusterd_rto_measured_seconds
          and on (instance) clusterd:authoritative)
          > max by (cluster, vm) (clusterd_rto_seconds)
        labels: { severity: warning }
        annotations:
          summary: "VM {{ $labels.vm }} was down for {{ $value }} s, which exceeds its RTO"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdFailoverSlow.html

      - alert: ClusterdRtoAtRisk
        expr: >
          max by (cluster, vm) (clusterd_rto_predicted_seconds
          and on (instance) clusterd:authoritative)
          > max by (cluster, vm) (clusterd_rto_seconds)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The predicted failover time of VM {{ $labels.vm }} is {{ $value }} s, which exceeds its RTO"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdRtoAtRisk.html

      # --- nodes ------------------------------------------------------------------------------

      - alert: ClusterdNodeLost
        expr: >
          max by (cluster, node) (clusterd_node_state{state=~"lost|fencing|dead"} == 1
          and on (instance) clusterd:authoritative)
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.node }} is down"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdNodeLost.html

      - alert: ClusterdFencingStalled
        expr: >
          max by (cluster, node) (clusterd_node_state{state=~"lost|fencing"} == 1
          and on (instance) clusterd:authoritative)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.node }} is lost but not confirmed dead, so its VMs cannot be restarted elsewhere"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdFencingStalled.html

      - alert: ClusterdFencedNodeAlive
        expr: >
          max by (cluster, node) (clusterd_node_state{state=~"fenced_but_alive|replaced"} == 1
          and on (instance) clusterd:authoritative)
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.node }} is alive although it was confirmed dead, or another machine uses its name"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdFencedNodeAlive.html

      - alert: ClusterdDaemonDown
        expr: >
          max by (cluster, node) (clusterd_node_state{state="daemon_down"} == 1
          and on (instance) clusterd:authoritative)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "clusterd is down on {{ $labels.node }}, so the VMs on that node are not monitored"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdDaemonDown.html

      - alert: ClusterdNodeFlapping
        expr: >
          max by (cluster, node) (clusterd_node_quarantined
          and on (instance) clusterd:authoritative) == 1
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.node }} failed three times within an hour and is quarantined"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdNodeFlapping.html

      - alert: ClusterdNodeRenamed
        expr: >
          max by (cluster) (clusterd_alarm{runbook="NodeRenamed"} and on (instance) clusterd:authoritative) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "corosync.conf and the cluster configuration have different names for a node"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdNodeRenamed.html

      - alert: ClusterdClocksDiffer
        expr: max by (cluster) (clusterd_alarm{runbook="ClocksDiffer"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The clocks of the nodes or sites differ"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdClocksDiffer.html

      - alert: ClusterdCertificateExpiring
        expr: max by (cluster) (clusterd_alarm{runbook="CertificateExpiring"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A certificate expires soon, has expired or cannot be read"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdCertificateExpiring.html

      - alert: ClusterdPacemakerRunning
        expr: max by (cluster, instance) (clusterd_alarm{runbook="PacemakerRunning"}) == 1
        labels: { severity: critical }
        annotations:
          summary: "Pacemaker runs beside clusterd on {{ $labels.instance }}"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdPacemakerRunning.html

      - alert: ClusterdLinkDown
        expr: >
          max by (cluster, instance, node, link) (clusterd_corosync_link_connected) == 0
          and on (instance, node) clusterd_node_state{state="online"} == 1
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "Corosync link {{ $labels.link }} from {{ $labels.instance }} to {{ $labels.node }} is down"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdLinkDown.html

      # --- fencing ----------------------------------------------------------------------------

      - alert: ClusterdFenceDeviceBroken
        expr: >
          max by (cluster, node, device) (clusterd_fence_device_up
          and on (instance) clusterd:authoritative) == 0
        for: 5s
        labels: { severity: critical }
        annotations:
          summary: "Fence device {{ $labels.device }} of {{ $labels.node }} fails its status check"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdFenceDeviceBroken.html

      - alert: ClusterdFenceDeviceUnreachable
        expr: >
          max by (cluster, node, device) (clusterd_fence_device_unreachable_nodes
          and on (instance) clusterd:authoritative) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} node(s) cannot reach fence device {{ $labels.device }} of {{ $labels.node }}"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdFenceDeviceUnreachable.html

      - alert: ClusterdNodeUnfenceable
        expr: >
          max by (cluster, node) (clusterd_node_fenceable
          and on (instance) clusterd:authoritative) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.node }} cannot be fenced, so a failover of its VMs would need an operator"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdNodeUnfenceable.html

      - alert: ClusterdWatchdogNotArmed
        expr: >
          max by (cluster, node) (clusterd_watchdog_armed
          and on (instance) clusterd:authoritative) == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The watchdog of {{ $labels.node }} is not armed"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdWatchdogNotArmed.html

      - alert: ClusterdNodeOverloaded
        expr: >
          max by (cluster, node) (clusterd_node_overloaded and on (instance)
          clusterd:authoritative) == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.node }} is overloaded"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdNodeOverloaded.html

      - alert: ClusterdStorageLost
        expr: >
          max by (cluster, node, storage) (clusterd_storage_usable and on (instance)
          clusterd:authoritative) == 0
        for: 5s
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.node }} cannot access shared storage {{ $labels.storage }}"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdStorageLost.html

      - alert: ClusterdResourceFailed
        expr: >
          max by (cluster, node, resource) (clusterd_resource_healthy and on (instance)
          clusterd:authoritative) == 0
        for: 5s
        labels: { severity: critical }
        annotations:
          summary: "Resource {{ $labels.resource }} has failed on {{ $labels.node }}"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdResourceFailed.html

      - alert: ClusterdStorageSlow
        expr: >
          rate(clusterd_storage_heartbeat_duration_seconds_sum[5m])
          / rate(clusterd_storage_heartbeat_duration_seconds_count[5m]) > 0.5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Storage heartbeats of {{ $labels.instance }} on {{ $labels.storage }} take {{ $value | humanizeDuration }}"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdStorageSlow.html

      - alert: ClusterdVmsUnprotected
        expr: >
          max by (cluster, reason) (clusterd_unprotected_vms{reason!~"undeclared|unverified"}
          and on (instance) clusterd:authoritative unless on (instance) clusterd_armed == 0) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} VMs would not be recovered after a node failure ({{ $labels.reason }})"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdVmsUnprotected.html

      - alert: ClusterdVmNodeNotReady
        expr: >
          max by (cluster, vm, node, kind, resource, cause)
          (clusterd_vm_node_not_ready{readiness!="unknown"} and on (instance) clusterd:authoritative)
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.node }} cannot start VM {{ $labels.vm }}: {{ $labels.kind }} {{ $labels.resource }} ({{ $labels.cause }})"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdVmNodeNotReady.html

      - alert: ClusterdVmReadinessUnknown
        expr: >
          max by (cluster, vm, node, kind, resource, cause)
          (clusterd_vm_node_not_ready{readiness="unknown"} and on (instance) clusterd:authoritative)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.node }} cannot verify {{ $labels.kind }} {{ $labels.resource }} of VM {{ $labels.vm }} ({{ $labels.cause }})"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdVmReadinessUnknown.html

      - alert: ClusterdVmUndeclared
        expr: >
          max by (cluster, node, vm) (clusterd_undeclared_vm
          and on (instance) clusterd:authoritative)
        for: 10s
        labels: { severity: warning }
        annotations:
          summary: "VM {{ $labels.vm }} is running on {{ $labels.node }} but is not in the configuration"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdVmUndeclared.html

      # --- VMs --------------------------------------------------------------------------------

      - alert: ClusterdVmDuplicate
        expr: >
          max by (cluster, vm) (clusterd_vm_state{state="duplicate"}
          and on (instance) clusterd:authoritative)
        labels: { severity: critical }
        annotations:
          summary: "VM {{ $labels.vm }} may be running on two nodes, which corrupts its disks"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdVmDuplicate.html

      - alert: ClusterdVmDrift
        expr: >
          max by (cluster, vm) (clusterd_vm_drifted_devices > 0
          and on (instance) clusterd:authoritative)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "VM {{ $labels.vm }} was changed while it ran, and differs from its declaration"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdVmDrift.html

      - alert: ClusterdVmDisksUnsafe
        expr: >
          max by (cluster, vm) (clusterd_vm_disks_unsafe and on (instance) clusterd:authoritative)
        labels: { severity: critical }
        annotations:
          summary: "VM {{ $labels.vm }} will not be recovered, because a start would endanger its data"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdVmDisksUnsafe.html

      - alert: ClusterdVmHeld
        expr: >
          max by (cluster, vm, cause) (clusterd_vm_held and on (instance) clusterd:authoritative)
        labels: { severity: critical }
        annotations:
          summary: "VM {{ $labels.vm }} is held because it may be running outside the cluster ({{ $labels.cause }})"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdVmHeld.html

      # A migration that fails is retried, so the label `repair` must not restart the delay.
      - alert: ClusterdVmRuleViolated
        expr: >
          max by (cluster, vm, rule) (clusterd_vm_rule_violated and on (instance) clusterd:authoritative)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "VM {{ $labels.vm }} violates its placement rule {{ $labels.rule }}"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdVmRuleViolated.html

      - alert: ClusterdVmShutDown
        expr: >
          max by (cluster, vm) (clusterd_vm_shut_down_by_guest and on (instance) clusterd:authoritative)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "VM {{ $labels.vm }} was shut down from inside the guest and stays off"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdVmShutDown.html

      - alert: ClusterdFirmwareStateNotReplicated
        expr: >
          max by (cluster, vm) (clusterd_vm_firmware_state{state!="replicated"}
          and on (instance) clusterd:authoritative)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The UEFI variables or TPM state of VM {{ $labels.vm }} are not fully replicated"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdFirmwareStateNotReplicated.html

      - alert: ClusterdStrayDefinition
        expr: >
          max by (cluster, vm, node) (clusterd_vm_stray_definition and on (instance) clusterd:authoritative)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "VM {{ $labels.vm }} cannot start on {{ $labels.node }}, which has a persistent definition of it"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdStrayDefinition.html

      - alert: ClusterdVmDown
        expr: >
          max by (cluster, vm, state) (clusterd_vm_state{state=~"pending|unknown|failed|paused"}
          and on (instance) clusterd:authoritative)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "VM {{ $labels.vm }} should be running, but its state is {{ $labels.state }}"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdVmDown.html

      - alert: ClusterdVmStuck
        expr: >
          max by (cluster, vm, state) (clusterd_vm_state{state="stuck"}
          and on (instance) clusterd:authoritative)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "An operation on VM {{ $labels.vm }} is stuck"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdVmStuck.html

      - alert: ClusterdVmUnhealthy
        expr: >
          max by (cluster, vm) (clusterd_vm_health{health="unhealthy"}
          and on (instance) clusterd:authoritative)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "VM {{ $labels.vm }} is failing its health checks"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdVmUnhealthy.html

      - alert: ClusterdVmDiskIo
        expr: >
          max by (cluster, vm, code) (clusterd_vm_disk_io_problem
          and on (instance) clusterd:authoritative)
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "A disk of VM {{ $labels.vm }} does not work ({{ $labels.code }})"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdVmDiskIo.html

      - alert: ClusterdDiskLockProblem
        expr: >
          max by (cluster, vm, code) (clusterd_vm_disk_lock_problem
          and on (instance) clusterd:authoritative)
        for: 15s
        labels: { severity: warning }
        annotations:
          summary: "A disk lock delays the recovery of VM {{ $labels.vm }} ({{ $labels.code }})"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdDiskLockProblem.html

      - alert: ClusterdVmHealthUnknown
        expr: >
          max by (cluster, vm) (clusterd_vm_health{health="unknown"}
          and on (instance, vm) clusterd_vm_state{state="running"}
          and on (instance) clusterd:authoritative)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A health check of VM {{ $labels.vm }} cannot run"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdVmHealthUnknown.html

      - alert: ClusterdVmFlapping
        expr: >
          max by (cluster, vm) (sum by (cluster, instance, vm)
          (increase(clusterd_vm_restarts_total{cause=~"restart_in_place|relocation|unhealthy"}[1h])))
          > 2
        labels: { severity: warning }
        annotations:
          summary: "VM {{ $labels.vm }} was restarted more than twice within an hour"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdVmFlapping.html

      # --- backups ----------------------------------------------------------------------------

      - alert: ClusterdBackupOverdue
        expr: >
          max by (cluster, vm)
          (clusterd_backup_state{kind="backup",state="overdue"}
          and on (instance) clusterd:authoritative)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "VM {{ $labels.vm }} has no recent backup"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdBackupOverdue.html

      - alert: ClusterdBackupFailing
        expr: >
          max by (cluster, kind, vm, repository, error)
          ((clusterd_backup_consecutive_failures{kind=~"backup|copy|prune|check",error!="interrupted"}
          or clusterd_backup_consecutive_failures{kind=~"backup|copy|prune|check"} > 1)
          and on (instance) clusterd:authoritative)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.kind }} of {{ or $labels.vm $labels.repository }} fails ({{ $labels.error }})"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdBackupFailing.html

      - alert: ClusterdBackupRepositoryDamaged
        expr: >
          max by (cluster, repository)
          (clusterd_backup_consecutive_failures{error="repository_damaged"}
          and on (instance) clusterd:authoritative)
        labels: { severity: critical }
        annotations:
          summary: "The backup repository {{ $labels.repository }} is damaged"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdBackupRepositoryDamaged.html

      - alert: ClusterdBackupJobOverdue
        expr: >
          max by (cluster, kind, vm, repository)
          (clusterd_backup_state{kind!="backup",state="overdue"}
          and on (instance) clusterd:authoritative)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.kind }} of {{ or $labels.vm $labels.repository }} is overdue"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdBackupJobOverdue.html

      - alert: ClusterdBackupGuestFrozen
        expr: >
          max by (cluster, vm)
          (clusterd_backup_guest_frozen
          and on (instance) clusterd:authoritative)
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "A backup may have left VM {{ $labels.vm }} frozen"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdBackupGuestFrozen.html

      - alert: ClusterdBackupNotQuiesced
        expr: >
          max by (cluster, vm)
          (clusterd_backup_quiesce_failed == 1
          and on (instance) clusterd:authoritative)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "VM {{ $labels.vm }} could not be frozen for its newest backup"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdBackupNotQuiesced.html

      - alert: ClusterdBackupFullReads
        expr: >
          max by (cluster, vm) (increase(clusterd_backup_full_reads_total[3d]) > 2.5
          and on (instance, vm) clusterd_backup_full_read{reason="bitmap_lost"}
          and on (instance) clusterd:authoritative)
        labels: { severity: warning }
        annotations:
          summary: "The backups of VM {{ $labels.vm }} keep reading its disks in full"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdBackupFullReads.html

      - alert: ClusterdRestoreTestFailed
        expr: >
          max by (cluster, vm)
          (clusterd_backup_consecutive_failures{kind="test"}
          and on (instance) clusterd:authoritative)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The restore test of VM {{ $labels.vm }} has failed"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdRestoreTestFailed.html

      - alert: ClusterdRestoreTestIncomplete
        expr: >
          max by (cluster, vm)
          (clusterd_backup_state{kind="test",state="incomplete"}
          and on (instance) clusterd:authoritative)
        for: 1m
        labels: { severity: info }
        annotations:
          summary: "The restore test of VM {{ $labels.vm }} did not run all checks"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdRestoreTestIncomplete.html

      - alert: ClusterdVmWithoutBackup
        expr: >
          max by (cluster, vm)
          (clusterd_backup_state{state="no_policy"}
          and on (instance) clusterd:authoritative)
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "VM {{ $labels.vm }} has no backup policy"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdVmWithoutBackup.html

      # --- disaster recovery ------------------------------------------------------------------

      - alert: ClusterdPlanBlocked
        expr: >
          max by (cluster, plan, site)
          (clusterd_plan_blocked == 1
          and on (instance) clusterd:authoritative)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: >-
            The VMs of plan {{ $labels.plan }} wait for site {{ $labels.site }}.
            If all its hosts are off, run:
            clusterctl site resume {{ $labels.plan }} --confirm-down {{ $labels.site }}
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdPlanBlocked.html

      - alert: ClusterdSiteUnreachable
        expr: >
          max by (cluster, site)
          (clusterd_site_reachable == 0
          and on (instance) clusterd:authoritative)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Site {{ $labels.site }} is unreachable"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdSiteUnreachable.html

      - alert: ClusterdSiteCertificateExpiring
        expr: >
          max by (cluster, site)
          (clusterd_site_certificate_expiry_timestamp_seconds - time() < 30 * 86400
          and on (instance) clusterd:authoritative)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The certificates for site {{ $labels.site }} must be renewed"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdSiteCertificateExpiring.html

      - alert: ClusterdReplicaLate
        expr: >
          max by (cluster, plan, vm)
          (max_over_time(clusterd_replica_state{state="late"}[1m])
          and on (instance) clusterd:authoritative)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The replica of VM {{ $labels.vm }} misses the RPO of plan {{ $labels.plan }}"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdReplicaLate.html

      - alert: ClusterdPlanUnprotected
        expr: >
          max by (cluster, plan)
          (clusterd_replica_state{state=~"diverged|missing|unknown|copying"}
          and on (instance) clusterd:authoritative)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Plan {{ $labels.plan }} has a VM without a known recovery point"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdPlanUnprotected.html

      - alert: ClusterdPlanNotReady
        expr: >
          max by (cluster, plan)
          (clusterd_plan_problems > 0
          and on (instance) clusterd:authoritative)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A failover of plan {{ $labels.plan }} would not work as declared"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdPlanNotReady.html

      - alert: ClusterdPlanTestFailed
        expr: >
          max by (cluster, plan)
          (clusterd_plan_test_state{state=~"failing|overdue"}
          and on (instance) clusterd:authoritative)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The test of plan {{ $labels.plan }} has failed or is overdue"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdPlanTestFailed.html

      - alert: ClusterdPlanOperationStuck
        expr: >
          max by (cluster, plan, kind)
          (clusterd_plan_operation{phase!="resyncing"}
          and on (instance) clusterd:authoritative)
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: "The {{ $labels.kind }} of plan {{ $labels.plan }} does not complete"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdPlanOperationStuck.html

      - alert: ClusterdAfterStartFailing
        expr: >
          max by (cluster, plan)
          (clusterd_plan_after_start_errors > 0
          and on (instance) clusterd:authoritative)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "An after_start command of plan {{ $labels.plan }} keeps failing"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdAfterStartFailing.html

      # --- hosts ------------------------------------------------------------------------------

      - alert: ClusterdLibvirtUnresponsive
        expr: clusterd_queue_length{queue="stuck_libvirt_calls"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "libvirt does not respond on {{ $labels.instance }}"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdLibvirtUnresponsive.html

      - alert: ClusterdDiskSlow
        expr: >
          rate(clusterd_store_sync_duration_seconds_sum[5m])
          / rate(clusterd_store_sync_duration_seconds_count[5m]) > 0.5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Writes to the state directory on {{ $labels.instance }} take {{ $value }} s"
          runbook_url: file:///usr/share/doc/clusterd/runbooks/ClusterdDiskSlow.html
