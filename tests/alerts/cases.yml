# Test cases for the alerts in etc/prometheus/clusterd.rules.yml. tests/alerts/check.py runs them.
#
# `baseline` is a healthy cluster of two nodes, in which no alert may fire. In each case, `when`
# overrides series of the baseline so that the alert fires, and `not` is a similar situation in
# which it must not fire. null removes a series.
# Samples are 30 s apart, in promtool's notation: "1x99" stays 1, "0+1x99" counts up, and "1 stale"
# disappears.
baseline:
  'up{job="clusterd",instance="n1"}': 1
  'up{job="clusterd",instance="n2"}': 1
  'clusterd_quorate{instance="n1"}': 1
  'clusterd_quorate{instance="n2"}': 1
  'clusterd_synced{instance="n1"}': 1
  'clusterd_synced{instance="n2"}': 1
  'clusterd_ring_delivers{instance="n1"}': 1
  'clusterd_armed{instance="n1"}': 1
  'clusterd_armed{instance="n2"}': 1
  'clusterd_build_info{instance="n1",version="0.1.0"}': 1
  'clusterd_build_info{instance="n2",version="0.1.0"}': 1
  'clusterd_reserve_required_failures{instance="n1"}': 1
  'clusterd_reserve_tolerated_failures{instance="n1"}': 1
  'clusterd_reserve_domain_tolerated{instance="n1",label="rack",value="a"}': 1
  'clusterd_reserve_limit{instance="n1",limit="quorum",cause="too_few_votes"}': 1
  'clusterd_failovers_in_progress{instance="n1"}': 0
  'clusterd_node_state{instance="n1",node="n1",state="online"}': 1
  'clusterd_node_state{instance="n1",node="n2",state="online"}': 1
  'clusterd_node_state{instance="n1",node="n2",state="lost"}': 0
  'clusterd_node_state{instance="n1",node="n2",state="dead"}': 0
  'clusterd_node_state{instance="n1",node="n2",state="fenced_but_alive"}': 0
  'clusterd_node_state{instance="n1",node="n2",state="daemon_down"}': 0
  'clusterd_node_quarantined{instance="n1",node="n2"}': 0
  'clusterd_node_fenceable{instance="n1",node="n2"}': 1
  'clusterd_fence_device_up{instance="n1",node="n2",device="bmc-n2"}': 1
  'clusterd_fence_device_unreachable_nodes{instance="n1",node="n2",device="bmc-n2"}': 0
  'clusterd_corosync_link_connected{instance="n1",node="n2",link="0"}': 1
  'clusterd_storage_usable{instance="n1",node="n2",storage="san-a"}': 1
  'clusterd_storage_heartbeat_duration_seconds_sum{instance="n1",storage="san-a"}': "0+0.1x99"
  'clusterd_storage_heartbeat_duration_seconds_count{instance="n1",storage="san-a"}': "0+30x99"
  'clusterd_unprotected_vms{instance="n1",reason="no_fencing"}': 0
  'clusterd_unprotected_vms{instance="n1",reason="undeclared"}': 0
  'clusterd_vm_state{instance="n1",vm="web1",state="running"}': 1
  'clusterd_vm_health{instance="n1",vm="web1",health="healthy"}': 1
  'clusterd_vm_restarts_total{instance="n1",vm="web1",cause="restart_in_place"}': 1
  'clusterd_backup_state{instance="n1",kind="backup",vm="web1",repository="vault",state="ok"}': 1
  'clusterd_rto_seconds{instance="n1",vm="web1"}': 60
  'clusterd_rto_predicted_seconds{instance="n1",vm="web1"}': 9
  'clusterd_queue_length{instance="n1",queue="stuck_libvirt_calls"}': 0
  'clusterd_store_sync_duration_seconds_sum{instance="n1"}': 0+0.01x2000
  'clusterd_store_sync_duration_seconds_count{instance="n1"}': 0+5x2000

cases:
  ClusterdQuorumLost:
    when: { 'clusterd_quorate{instance="n1"}': 0, 'clusterd_quorate{instance="n2"}': 0 }
    not: { 'clusterd_quorate{instance="n2"}': 0 }  # only one node is isolated
    summary: "Cluster prod has no quorum and cannot recover VMs"
  ClusterdNotSynced:
    when: { 'clusterd_synced{instance="n2"}': 0 }
    not: { 'clusterd_synced{instance="n2"}': 0x4 1x2000 }  # it joined within two minutes
    labels: { instance: n2 }
    summary: "clusterd on n2 is not synced or has no quorum"
  ClusterdMetricsAbsent:
    when: { 'up{job="clusterd",instance="n1"}': 0, 'up{job="clusterd",instance="n2"}': 0 }
    not: { 'up{job="clusterd",instance="n1"}': 0 }
    summary: "Prometheus cannot scrape any clusterd daemon of cluster prod, so no other alert can fire"
  ClusterdDisarmed:
    when: { 'clusterd_armed{instance="n1"}': 0, 'clusterd_armed{instance="n2"}': 0 }
    not: { 'clusterd_armed{instance="n1"}': 0x120 1x2000,
           'clusterd_armed{instance="n2"}': 0x120 1x2000 }  # for an hour
    summary: "Cluster prod has been disarmed for two hours and does not recover VMs"
  ClusterdFailureDomainAtRisk:
    when: { 'clusterd_reserve_domain_tolerated{instance="n1",label="rack",value="a"}': 0 }
    not: { 'clusterd_reserve_domain_tolerated{instance="n1",label="rack",value="a"}': 0,
           'clusterd_synced{instance="n1"}': 0 }
    labels: { label: rack, value: a }
    summary: "Cluster prod would not recover from the loss of rack=a"
  ClusterdReserveLost:
    when: { 'clusterd_reserve_tolerated_failures{instance="n1"}': 0 }
    # The values of a daemon that is not synced are outdated.
    not: { 'clusterd_reserve_tolerated_failures{instance="n1"}': 0,
           'clusterd_synced{instance="n1"}': 0 }
    labels: { limit: quorum }
    summary: "Cluster prod tolerates only 0 node failures (limited by quorum)"
  ClusterdVersionSkew:
    when: { 'clusterd_build_info{instance="n2",version="0.1.0"}': null,
            'clusterd_build_info{instance="n2",version="0.2.0"}': 1 }
    not: { 'clusterd_build_info{instance="n2",version="0.1.0"}': null }
    summary: "Cluster prod runs 2 different versions of clusterd"
  ClusterdMessagesRejected:
    when: { 'clusterd_rejected_messages_total{instance="n1",source="n2",reason="version"}': 0+1x2000 }
    not: { 'clusterd_rejected_messages_total{instance="n1",source="local_client",reason="malformed"}': 0+1x2000,
           'clusterd_rejected_messages_total{instance="n1",source="web",reason="foreign_host"}': 0+1x2000,
           # A scraper with a wrong password.
           'clusterd_rejected_messages_total{instance="n1",source="metrics",reason="wrong_password"}': 0+1x2000 }
    labels: { source: n2 }
    summary: "Cluster messages from n2 are being rejected"
  ClusterdFailover:
    when: { 'clusterd_failovers_in_progress{instance="n1"}': 1 }
    not: { 'clusterd_last_failover_timestamp_seconds{instance="n1"}': -100 }  # long ago
    summary: "Cluster prod is recovering the VMs of a failed node"
  ClusterdFailoverSlow:
    when: { 'clusterd_rto_measured_seconds{instance="n1",vm="web1"}': 75 }
    not: { 'clusterd_rto_measured_seconds{instance="n1",vm="web1"}': 50 }
    labels: { vm: web1 }
    summary: "VM web1 was down for 75 s, which exceeds its RTO"
  ClusterdRtoAtRisk:
    when: { 'clusterd_rto_predicted_seconds{instance="n1",vm="web1"}': 75 }
    not: { 'clusterd_rto_predicted_seconds{instance="n1",vm="db1"}': 75 }  # db1 has no RTO
    labels: { vm: web1 }
    summary: "The predicted failover time of VM web1 is 75 s, which exceeds its RTO"
  ClusterdNodeLost:
    when: { 'clusterd_node_state{instance="n1",node="n2",state="dead"}': 1 }
    # n1 is isolated, so its report that n2 is lost does not count.
    not: { 'clusterd_node_state{instance="n1",node="n2",state="lost"}': 1,
           'clusterd_quorate{instance="n1"}': 0 }
    labels: { node: n2 }
    summary: "Node n2 is down"
  ClusterdFencingStalled:
    when: { 'clusterd_node_state{instance="n1",node="n2",state="lost"}': 1 }
    not: { 'clusterd_node_state{instance="n1",node="n2",state="dead"}': 1 }
    labels: { node: n2 }
    summary: "Node n2 is lost but not confirmed dead, so its VMs cannot be restarted elsewhere"
  ClusterdFencedNodeAlive:
    when: { 'clusterd_node_state{instance="n1",node="n2",state="fenced_but_alive"}': 1 }
    not: { 'clusterd_node_state{instance="n1",node="n2",state="fenced_but_alive"}': 1x0 0x2000 }
    labels: { node: n2 }
    summary: "Node n2 is alive although it was confirmed dead, or another machine uses its name"
  ClusterdDaemonDown:
    when: { 'clusterd_node_state{instance="n1",node="n2",state="daemon_down"}': 1 }
    not: { 'clusterd_node_state{instance="n1",node="n2",state="daemon_down"}': 1x1 0x2000 }  # an upgrade
    labels: { node: n2 }
    summary: "clusterd is down on n2, so the VMs on that node are not monitored"
  ClusterdNodeFlapping:
    when: { 'clusterd_node_quarantined{instance="n1",node="n2"}': 1 }
    not: { 'clusterd_node_state{instance="n1",node="n2",state="dead"}': 1 }
    labels: { node: n2 }
    summary: "Node n2 failed three times within an hour and is quarantined"
  ClusterdTaskOverdue:
    when: { 'clusterd_alarm{runbook="TaskOverdue",instance="n1"}': 1 }
    not: { 'clusterd_alarm{runbook="VmDrift",instance="n1"}': 1 }
    summary: "A task has missed its deadline and cannot be ended"
  ClusterdNodeRenamed:
    when: { 'clusterd_alarm{runbook="NodeRenamed",instance="n1"}': 3 }
    not: { 'clusterd_alarm{runbook="NodeRenamed",instance="n1"}': 3x2 0x2000 }  # a rename that is completed
    summary: "corosync.conf and the cluster configuration have different names for a node"
  ClusterdClocksDiffer:
    when: { 'clusterd_alarm{runbook="ClocksDiffer",instance="n1"}': 1 }
    not: { 'clusterd_alarm{runbook="ClocksDiffer",instance="n1"}': "1 0x99" }
    summary: "The clocks of the nodes or sites differ"
  ClusterdCertificateExpiring:
    when: { 'clusterd_alarm{runbook="CertificateExpiring",instance="n1"}': 1 }
    not: { 'clusterd_alarm{runbook="CertificateExpiring",instance="n1"}': "1 0x99" }
    summary: "A certificate expires soon, has expired or cannot be read"
  ClusterdRingStalled:
    when: { 'clusterd_ring_delivers{instance="n1"}': 0, 'clusterd_synced{instance="n1"}': 0 }
    not: { 'clusterd_synced{instance="n1"}': 0 }
    labels: { instance: n1 }
    summary: "clusterd on n1 has no proof that Corosync delivers messages"
  ClusterdPacemakerRunning:
    when: { 'clusterd_alarm{runbook="PacemakerRunning",instance="n1"}': 1 }
    not: { 'clusterd_alarm{runbook="PacemakerRunning",instance="n2"}': 0 }
    labels: { instance: n1 }
    summary: "Pacemaker runs beside clusterd on n1"
  ClusterdLinkDown:
    when: { 'clusterd_corosync_link_connected{instance="n1",node="n2",link="0"}': 0 }
    # All links of a failed node are down. ClusterdNodeLost covers that.
    not: { 'clusterd_corosync_link_connected{instance="n1",node="n2",link="0"}': 0,
           'clusterd_node_state{instance="n1",node="n2",state="online"}': 0 }
    labels: { instance: n1, node: n2, link: "0" }
    summary: "Corosync link 0 from n1 to n2 is down"
  ClusterdFenceDeviceBroken:
    when: { 'clusterd_fence_device_up{instance="n1",node="n2",device="bmc-n2"}': 0 }
    not: { 'clusterd_fence_device_up{instance="n1",node="n2",device="bmc-n2"}': null }
    labels: { node: n2, device: bmc-n2 }
    summary: "Fence device bmc-n2 of n2 fails its status check"
  ClusterdFenceDeviceUnreachable:
    when: { 'clusterd_fence_device_unreachable_nodes{instance="n1",node="n2",device="bmc-n2"}': 2 }
    # The device was unreachable only briefly.
    not: { 'clusterd_fence_device_unreachable_nodes{instance="n1",node="n2",device="bmc-n2"}': 1 0x2000 }
    labels: { node: n2, device: bmc-n2 }
    summary: "2 node(s) cannot reach fence device bmc-n2 of n2"
  ClusterdNodeUnfenceable:
    when: { 'clusterd_node_fenceable{instance="n1",node="n2"}': 0 }
    # The node has just joined, and its fence devices are still being verified.
    not: { 'clusterd_node_fenceable{instance="n1",node="n2"}': 0x4 1x2000 }
    labels: { node: n2 }
    summary: "Node n2 cannot be fenced, so a failover of its VMs would need an operator"
  ClusterdWatchdogNotArmed:
    when: { 'clusterd_watchdog_armed{instance="n1",node="n2"}': 0 }
    not: { 'clusterd_watchdog_armed{instance="n1",node="n2"}': 1 }
    labels: { node: n2 }
    summary: "The watchdog of n2 is not armed"
  ClusterdVmNodeNotReady:
    when: { 'clusterd_vm_node_not_ready{instance="n1",vm="web1",node="n2",kind="bridge",resource="br0",cause="missing",readiness="failed"}': 1 }
    not: { 'clusterd_vm_node_not_ready{instance="n1",vm="web1",node="n2",kind="bridge",resource="br0",cause="timeout",readiness="unknown"}': 1 }
    labels: { vm: web1, node: n2, kind: bridge, resource: br0, cause: missing }
    summary: "Node n2 cannot start VM web1: bridge br0 (missing)"
  ClusterdVmReadinessUnknown:
    when: { 'clusterd_vm_node_not_ready{instance="n1",vm="web1",node="n2",kind="bridge",resource="br0",cause="timeout",readiness="unknown"}': 1 }
    not: { 'clusterd_vm_node_not_ready{instance="n1",vm="web1",node="n2",kind="bridge",resource="br0",cause="missing",readiness="failed"}': 1 }
    labels: { vm: web1, node: n2, kind: bridge, resource: br0, cause: timeout }
    summary: "Node n2 cannot verify bridge br0 of VM web1 (timeout)"
  ClusterdNodeOverloaded:
    when: { 'clusterd_node_overloaded{instance="n1",node="n2"}': 1 }
    not: { 'clusterd_node_overloaded{instance="n1",node="n2"}': 0 }
    labels: { node: n2 }
    summary: "Node n2 is overloaded"
  ClusterdStorageLost:
    when: { 'clusterd_storage_usable{instance="n1",node="n2",storage="san-a"}': 0 }
    # The values of a daemon that is not synced are outdated.
    not: { 'clusterd_storage_usable{instance="n1",node="n2",storage="san-a"}': 0,
           'clusterd_synced{instance="n1"}': 0 }
    labels: { node: n2, storage: san-a }
    summary: "Node n2 cannot access shared storage san-a"
  ClusterdResourceFailed:
    when: { 'clusterd_resource_healthy{instance="n1",node="n2",resource="fs"}': 0 }
    not: { 'clusterd_resource_healthy{instance="n1",node="n2",resource="fs"}': 1 }
    labels: { node: n2, resource: fs }
    summary: "Resource fs has failed on n2"
  ClusterdStorageSlow:
    when: { 'clusterd_storage_heartbeat_duration_seconds_sum{instance="n1",storage="san-a"}': "0+30x99" }
    # 0.1 s per heartbeat is acceptable.
    not: { 'clusterd_storage_heartbeat_duration_seconds_sum{instance="n1",storage="san-a"}': "0+3x99" }
    labels: { instance: n1, storage: san-a }
    summary: "Storage heartbeats of n1 on san-a take 1s"
  ClusterdVmsUnprotected:
    when: { 'clusterd_unprotected_vms{instance="n1",reason="no_fencing"}': 3 }
    # ClusterdVmUndeclared and ClusterdDisarmed cover these reasons.
    not: { 'clusterd_unprotected_vms{instance="n2",reason="undeclared"}': 3,
           'clusterd_unprotected_vms{instance="n1",reason="blocked"}': 3,
           'clusterd_armed{instance="n1"}': 0 }
    labels: { reason: no_fencing }
    summary: "3 VMs would not be recovered after a node failure (no_fencing)"
  ClusterdVmUndeclared:
    when: { 'clusterd_undeclared_vm{instance="n1",node="n2",vm="test7"}': 1 }
    not: { 'clusterd_undeclared_vm{instance="n1",node="n2",vm="test7"}': 1 stale }
    labels: { node: n2, vm: test7 }
    summary: "VM test7 is running on n2 but is not in the configuration"
  ClusterdVmDuplicate:
    when: { 'clusterd_vm_state{instance="n1",vm="web1",state="duplicate"}': 1 }
    not: { 'clusterd_vm_state{instance="n1",vm="web1",state="migrating"}': 1 }
    labels: { vm: web1 }
    summary: "VM web1 may be running on two nodes, which corrupts its disks"
  ClusterdVmDiskIo:
    when: { 'clusterd_vm_disk_io_problem{instance="n1",vm="web1",code="disk_io_hung"}': 1 }
    not: { 'clusterd_vm_disk_io_problem{instance="n9",vm="web1",code="disk_io_hung"}': 1 }
    labels: { vm: web1, code: disk_io_hung }
    summary: "A disk of VM web1 does not work (disk_io_hung)"
  ClusterdDiskLockProblem:
    when: { 'clusterd_vm_disk_lock_problem{instance="n1",vm="web1",code="rbd_release_failed"}': 1 }
    not: { 'clusterd_vm_disk_lock_problem{instance="n9",vm="web1",code="rbd_release_failed"}': 1 }
    labels: { vm: web1, code: rbd_release_failed }
    summary: "A disk lock delays the recovery of VM web1 (rbd_release_failed)"
  ClusterdVmDrift:
    when: { 'clusterd_vm_drifted_devices{instance="n1",vm="web1"}': 2 }
    not: { 'clusterd_vm_drifted_devices{instance="n1",vm="web1"}': 0 }
    labels: { vm: web1 }
    summary: "VM web1 was changed while it ran, and differs from its declaration"
  ClusterdVmDisksUnsafe:
    when: { 'clusterd_vm_disks_unsafe{instance="n1",vm="web1"}': 1 }
    not: { 'clusterd_vm_disks_unsafe{instance="n9",vm="web1"}': 1 }
    labels: { vm: web1 }
    summary: "VM web1 will not be recovered, because a start would endanger its data"
  ClusterdVmHeld:
    when: { 'clusterd_vm_held{instance="n1",vm="web1",cause="migrated"}': 1 }
    not: { 'clusterd_vm_state{instance="n1",vm="web1",state="held"}': 1 }
    labels: { vm: web1, cause: migrated }
    summary: "VM web1 is held because it may be running outside the cluster (migrated)"
  ClusterdVmRuleViolated:
    when: { 'clusterd_vm_rule_violated{instance="n1",vm="web1",node="n1",rule="avoid",repair="impossible"}': 1 }
    not: { 'clusterd_vm_rule_violated{instance="n1",vm="web1",node="n1",rule="avoid",repair="migrating"}': "1x4 stale" }
    labels: { vm: web1, rule: avoid }
    summary: "VM web1 violates its placement rule avoid"
  ClusterdVmShutDown:
    when: { 'clusterd_vm_shut_down_by_guest{instance="n1",vm="web1"}': 1 }
    not: { 'clusterd_vm_state{instance="n1",vm="web1",state="stopped"}': 1 }
    labels: { vm: web1 }
    summary: "VM web1 was shut down from inside the guest and stays off"
  ClusterdFirmwareStateNotReplicated:
    when: { 'clusterd_vm_firmware_state{instance="n1",vm="web1",state="failed"}': 1 }
    not: { 'clusterd_vm_firmware_state{instance="n1",vm="web1",state="replicated"}': 1 }
    labels: { vm: web1 }
    summary: "The UEFI variables or TPM state of VM web1 are not fully replicated"
  ClusterdStrayDefinition:
    when: { 'clusterd_vm_stray_definition{instance="n1",vm="web1",node="n2"}': 1 }
    not: { 'clusterd_vm_stray_definition{instance="n9",vm="web1",node="n2"}': 1 }
    labels: { vm: web1, node: n2 }
    summary: "VM web1 cannot start on n2, which has a persistent definition of it"
  ClusterdVmDown:
    when: { 'clusterd_vm_state{instance="n1",vm="web1",state="paused"}': 1 }
    not: { 'clusterd_vm_state{instance="n1",vm="web1",state="stopped"}': 1 }
    labels: { vm: web1, state: paused }
    summary: "VM web1 should be running, but its state is paused"
  ClusterdVmStuck:
    when: { 'clusterd_vm_state{instance="n1",vm="web1",state="stuck"}': 1 }
    not: { 'clusterd_vm_state{instance="n1",vm="web1",state="stopping"}': 1 }
    labels: { vm: web1, state: stuck }
    summary: "An operation on VM web1 is stuck"
  ClusterdVmUnhealthy:
    when: { 'clusterd_vm_health{instance="n1",vm="web1",health="unhealthy"}': 1 }
    not: { 'clusterd_vm_health{instance="n1",vm="web1",health="suspect"}': 1 }
    labels: { vm: web1 }
    summary: "VM web1 is failing its health checks"
  ClusterdVmHealthUnknown:
    when:
      'clusterd_vm_health{instance="n1",vm="web1",health="unknown"}': 1
      'clusterd_vm_state{instance="n1",vm="web1",state="running"}': 1
    not:
      'clusterd_vm_health{instance="n1",vm="web2",health="unknown"}': 1
      'clusterd_vm_state{instance="n1",vm="web2",state="unknown"}': 1
    labels: { vm: web1 }
    summary: "A health check of VM web1 cannot run"
  ClusterdVmFlapping:
    when: { 'clusterd_vm_restarts_total{instance="n1",vm="web1",cause="restart_in_place"}': 0+1x2000 }
    not: { 'clusterd_vm_restarts_total{instance="n1",vm="web1",cause="node_lost"}': 0+1x2000 }
    labels: { vm: web1 }
    summary: "VM web1 was restarted more than twice within an hour"
  ClusterdBackupOverdue:
    when:
      'clusterd_backup_state{instance="n1",kind="backup",vm="web1",repository="vault",state="overdue"}': 1
    not:
      'clusterd_backup_state{instance="n1",kind="backup",vm="web1",repository="vault",state="pending"}': 1
      'clusterd_backup_state{instance="n1",kind="test",vm="web1",repository="vault",state="overdue"}': 1
    labels: { vm: web1 }
    summary: "VM web1 has no recent backup"
  ClusterdBackupFailing:
    when:
      'clusterd_backup_consecutive_failures{instance="n1",kind="backup",vm="web1",repository="vault",error="repository_full"}': 1
    not:
      'clusterd_backup_consecutive_failures{instance="n1",kind="backup",vm="web1",repository="vault",error="interrupted"}': 1
    labels: { kind: backup, vm: web1, repository: vault, error: repository_full }
    summary: "The backup of web1 fails (repository_full)"
  ClusterdBackupRepositoryDamaged:
    when:
      'clusterd_backup_consecutive_failures{instance="n1",kind="test",vm="web1",repository="vault",error="repository_damaged"}': 1
    not:
      'clusterd_backup_consecutive_failures{instance="n1",kind="backup",vm="web1",repository="vault",error="repository_full"}': 1
    labels: { repository: vault }
    summary: "The backup repository vault is damaged"
  ClusterdBackupJobOverdue:
    when:
      'clusterd_backup_state{instance="n1",kind="check",repository="vault",state="overdue"}': 1
    not:
      'clusterd_backup_state{instance="n1",kind="backup",vm="web1",repository="vault",state="overdue"}': 1
    labels: { kind: check, repository: vault }
    summary: "The check of vault is overdue"
  ClusterdBackupGuestFrozen:
    when:
      'clusterd_backup_guest_frozen{instance="n1",vm="web1"}': 1
    not:
      'clusterd_backup_guest_frozen{instance="n1",vm="web1"}': 1
      'clusterd_synced{instance="n1"}': 0
    labels: { vm: web1 }
    summary: "A backup may have left VM web1 frozen"
  ClusterdBackupNotQuiesced:
    when:
      'clusterd_backup_quiesce_failed{instance="n1",vm="web1"}': 1
    not:
      'clusterd_backup_quiesce_failed{instance="n1",vm="web1"}': 0
    labels: { vm: web1 }
    summary: "VM web1 could not be frozen for its newest backup"
  ClusterdBackupFullReads:
    when:
      'clusterd_backup_full_reads_total{instance="n1",vm="web1"}': 0+1x2000
      'clusterd_backup_full_read{instance="n1",vm="web1",reason="bitmap_lost"}': 1
    not:
      'clusterd_backup_full_reads_total{instance="n1",vm="web1"}': 0 1x2000
      'clusterd_backup_full_read{instance="n1",vm="web1",reason="bitmap_lost"}': 1
    labels: { vm: web1 }
    summary: "The backups of VM web1 keep reading its disks in full"
  ClusterdRestoreTestFailed:
    when:
      'clusterd_backup_consecutive_failures{instance="n1",kind="test",vm="web1",repository="vault",error="test_failed"}': 1
    not:
      'clusterd_backup_consecutive_failures{instance="n1",kind="backup",vm="web1",repository="vault",error="other"}': 1
    labels: { vm: web1 }
    summary: "The restore test of VM web1 has failed"
  ClusterdRestoreTestIncomplete:
    when:
      'clusterd_backup_state{instance="n1",kind="test",vm="web1",repository="vault",state="incomplete"}': 1
    not:
      'clusterd_backup_state{instance="n1",kind="test",vm="web1",repository="vault",state="ok"}': 1
    labels: { vm: web1 }
    summary: "The restore test of VM web1 did not run all checks"
  ClusterdVmWithoutBackup:
    when:
      'clusterd_backup_state{instance="n1",kind="backup",vm="web1",repository="vault",state="no_policy"}': 1
    not:
      'clusterd_backup_state{instance="n1",kind="backup",vm="web1",repository="vault",state="off"}': 1
    labels: { vm: web1 }
    summary: "VM web1 has no backup policy"
  ClusterdPlanBlocked:
    when: { 'clusterd_plan_blocked{instance="n1",plan="shop",site="south"}': 1 }
    not: { 'clusterd_plan_blocked{instance="n1",plan="shop",site="south"}': 0 }
    labels: { plan: shop, site: south }
    summary: "The VMs of plan shop wait for site south. If all its hosts are off, run: clusterctl site resume shop --confirm-down south"
  ClusterdSiteUnreachable:
    when: { 'clusterd_site_reachable{instance="n1",site="south"}': 0 }
    not: { 'clusterd_site_reachable{instance="n1",site="south"}': 1 }
    labels: { site: south }
    summary: "Site south is unreachable"
  ClusterdSiteCertificateExpiring:
    when: { 'clusterd_site_certificate_expiry_timestamp_seconds{instance="n1",site="south"}': 2500000 }
    not: { 'clusterd_site_certificate_expiry_timestamp_seconds{instance="n1",site="south"}': 2700000 }
    labels: { site: south }
    summary: "The certificates for site south must be renewed"
  ClusterdReplicaLate:
    when: { 'clusterd_replica_state{instance="n1",plan="shop",vm="web1",state="late"}': 1 }
    not: { 'clusterd_replica_state{instance="n1",plan="shop",vm="web1",state="late"}': 1x6 stale }
    labels: { plan: shop, vm: web1 }
    summary: "The replica of VM web1 misses the RPO of plan shop"
  ClusterdPlanUnprotected:
    when: { 'clusterd_replica_state{instance="n1",plan="shop",vm="web1",state="diverged"}': 1 }
    not: { 'clusterd_replica_state{instance="n1",plan="shop",vm="web1",state="ok"}': 1 }
    labels: { plan: shop }
    summary: "Plan shop has a VM without a known recovery point"
  ClusterdPlanNotReady:
    when: { 'clusterd_plan_problems{instance="n1",plan="shop",site="south"}': 2 }
    not: { 'clusterd_plan_problems{instance="n1",plan="shop",site="south"}': 0 }
    labels: { plan: shop }
    summary: "A failover of plan shop would not work as declared"
  ClusterdPlanTestFailed:
    when: { 'clusterd_plan_test_state{instance="n1",plan="shop",state="failing"}': 1 }
    not: { 'clusterd_plan_test_state{instance="n1",plan="shop",state="pending"}': 1 }
    labels: { plan: shop }
    summary: "The test of plan shop has failed or is overdue"
  ClusterdPlanOperationStuck:
    when: { 'clusterd_plan_operation{instance="n1",plan="shop",kind="failback",phase="activating"}': 1 }
    not: { 'clusterd_plan_operation{instance="n1",plan="shop",kind="failback",phase="resyncing"}': 1 }
    labels: { plan: shop, kind: failback }
    summary: "The failback of plan shop does not complete"
  ClusterdAfterStartFailing:
    when: { 'clusterd_plan_after_start_errors{instance="n1",plan="shop",site="south"}': 1 }
    not: { 'clusterd_plan_after_start_errors{instance="n1",plan="shop",site="south"}': 0 }
    labels: { plan: shop }
    summary: "An after_start command of plan shop keeps failing"
  ClusterdLibvirtUnresponsive:
    when: { 'clusterd_queue_length{instance="n1",queue="stuck_libvirt_calls"}': 2 }
    not: { 'clusterd_queue_length{instance="n1",queue="libvirt_calls"}': 9 }
    labels: { instance: n1, queue: stuck_libvirt_calls }
    summary: "libvirt does not respond on n1"
  ClusterdDiskSlow:
    when: { 'clusterd_store_sync_duration_seconds_sum{instance="n1"}': 0+5x2000 }
    not: { 'clusterd_store_sync_duration_seconds_sum{instance="n1"}': 0+0.2x2000 }
    labels: { instance: n1 }
    summary: "Writes to the state directory on n1 take 1 s"
