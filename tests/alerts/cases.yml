# Test cases for the alerts in etc/prometheus/clusterd.rules.yml. tests/alerts/check.py runs them,
# and derives the cases for the rules of alarms from the table of alarms.
#
# `baseline` is a healthy cluster of two nodes, in which no alert may fire. In each case, `when`
# overrides series of the baseline so that the alert fires, and `not` is a similar situation in
# which it must not fire. Nor may it fire if `unless` is added to `when`. null removes a series.
# Samples are 30 s apart, in promtool's notation: "1x99" stays 1, "0+1x99" counts up, and "1 stale"
# disappears.
baseline:
  'up{job="clusterd",instance="n1"}': 1
  'up{job="clusterd",instance="n2"}': 1
  'clusterd_quorate{instance="n1"}': 1
  'clusterd_quorate{instance="n2"}': 1
  'clusterd_synced{instance="n1"}': 1
  'clusterd_synced{instance="n2"}': 1
  'clusterd_build_info{instance="n1",version="0.1.0"}': 1
  'clusterd_build_info{instance="n2",version="0.1.0"}': 1
  'clusterd_failovers_in_progress{instance="n1"}': 0
  'clusterd_fence_device_up{instance="n1",node="n2",device="bmc-n2"}': 1
  'clusterd_storage_heartbeat_duration_seconds_sum{instance="n1",storage="san-a"}': "0+0.1x99"
  'clusterd_storage_heartbeat_duration_seconds_count{instance="n1",storage="san-a"}': "0+30x99"
  'clusterd_vm_restarts_total{instance="n1",vm="web1",cause="restart_in_place"}': 1
  'clusterd_backup_state{instance="n1",kind="backup",vm="web1",repository="vault",state="ok"}': 1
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
  ClusterdStorageSlow:
    when: { 'clusterd_storage_heartbeat_duration_seconds_sum{instance="n1",storage="san-a"}': "0+30x99" }
    # 0.1 s per heartbeat is acceptable.
    not: { 'clusterd_storage_heartbeat_duration_seconds_sum{instance="n1",storage="san-a"}': "0+3x99" }
    labels: { instance: n1, storage: san-a }
    summary: "Storage heartbeats of n1 on san-a take 1s"
  ClusterdDiskSlow:
    when: { 'clusterd_store_sync_duration_seconds_sum{instance="n1"}': 0+5x2000 }
    not: { 'clusterd_store_sync_duration_seconds_sum{instance="n1"}': 0+0.2x2000 }
    labels: { instance: n1 }
    summary: "Writes to the state directory on n1 take 1 s"
  ClusterdVmFlapping:
    when: { 'clusterd_vm_restarts_total{instance="n1",vm="web1",cause="restart_in_place"}': 0+1x2000 }
    not: { 'clusterd_vm_restarts_total{instance="n1",vm="web1",cause="node_lost"}': 0+1x2000 }
    labels: { vm: web1 }
    summary: "VM web1 was restarted more than twice within an hour"
  ClusterdBackupFullReads:
    when:
      'clusterd_backup_full_reads_total{instance="n1",vm="web1"}': 0+1x2000
      'clusterd_backup_full_read{instance="n1",vm="web1",reason="bitmap_lost"}': 1
    not:
      'clusterd_backup_full_reads_total{instance="n1",vm="web1"}': 0 1x2000
      'clusterd_backup_full_read{instance="n1",vm="web1",reason="bitmap_lost"}': 1
    labels: { vm: web1 }
    summary: "The backups of VM web1 keep reading its disks in full"
  ClusterdVmRuleViolated:
    unless: { 'clusterd_alarm{scope="acknowledged",runbook="VmRuleViolated",vm="web1"}': 1 }
    when: { 'clusterd_vm_rule_violated{instance="n1",vm="web1",node="n1",rule="avoid",repair="impossible"}': 1 }
    not: { 'clusterd_vm_rule_violated{instance="n1",vm="web1",node="n1",rule="avoid",repair="migrating"}': "1x4 stale" }
    labels: { vm: web1, rule: avoid }
    summary: "VM web1 violates its placement rule avoid"
  ClusterdFirmwareStateNotReplicated:
    when: { 'clusterd_vm_firmware_state{instance="n1",vm="web1",state="pending"}': 1 }
    not: { 'clusterd_vm_firmware_state{instance="n1",vm="web1",state="replicated"}': 1 }
    labels: { vm: web1 }
    summary: "The UEFI variables or TPM state of VM web1 are not fully replicated"
  ClusterdReplicaLate:
    unless: { 'clusterd_alarm{scope="acknowledged",runbook="ReplicaLate",plan="shop"}': 1 }
    when: { 'clusterd_replica_state{instance="n1",plan="shop",vm="web1",state="late"}': 1 }
    not: { 'clusterd_replica_state{instance="n1",plan="shop",vm="web1",state="late"}': 1x6 stale }
    labels: { plan: shop, vm: web1 }
    summary: "The replica of VM web1 misses the RPO of plan shop"
  ClusterdPlanUnprotected:
    when: { 'clusterd_replica_state{instance="n1",plan="shop",vm="web1",state="unknown"}': 1 }
    not: { 'clusterd_replica_state{instance="n1",plan="shop",vm="web1",state="copying"}': 1 }
    labels: { plan: shop }
    summary: "Plan shop has a VM without a known recovery point"
  ClusterdFailover:
    when: { 'clusterd_failovers_in_progress{instance="n1"}': 1 }
    not: { 'clusterd_last_failover_timestamp_seconds{instance="n1"}': -100 }  # long ago
    summary: "Cluster prod is recovering the VMs of a failed node"
  ClusterdRestoreTestIncomplete:
    when:
      'clusterd_backup_state{instance="n1",kind="test",vm="web1",repository="vault",state="incomplete"}': 1
    not:
      'clusterd_backup_state{instance="n1",kind="test",vm="web1",repository="vault",state="ok"}': 1
    labels: { vm: web1 }
    summary: "The restore test of VM web1 did not run all checks"
