# When each alert of etc/prometheus/clusterd.rules.yml fires; tests/alerts/check.py plays them.
#
# `calm` is a cluster of two nodes in which nothing is wrong: no alert may fire in it for hours. A
# case changes what `when` names (a value, or null for a series that is not there), and its alert
# fires then; `not` is the same with something that must not fire it.
# Steps are 30 s. Values are promtool's: "1x99" stays 1, "0+1x99" counts up, "1 stale" goes away.
calm:
  'up{job="clusterd",instance="n1"}': 1
  'up{job="clusterd",instance="n2"}': 1
  'clusterd_quorate{instance="n1"}': 1
  'clusterd_quorate{instance="n2"}': 1
  'clusterd_synced{instance="n1"}': 1
  'clusterd_synced{instance="n2"}': 1
  'clusterd_armed{instance="n1"}': 1
  'clusterd_armed{instance="n2"}': 1
  'clusterd_build_info{instance="n1",version="0.1.0"}': 1
  'clusterd_build_info{instance="n2",version="0.1.0"}': 1
  'clusterd_reserve_required_failures{instance="n1"}': 1
  'clusterd_reserve_tolerated_failures{instance="n1"}': 1
  'clusterd_reserve_limit{instance="n1",limit="quorum",cause="too_few_votes"}': 1
  'clusterd_failovers_under_way{instance="n1"}': 0
  'clusterd_node_state{instance="n1",node="n1",state="online"}': 1
  'clusterd_node_state{instance="n1",node="n2",state="online"}': 1
  'clusterd_node_state{instance="n1",node="n2",state="lost"}': 0
  'clusterd_node_state{instance="n1",node="n2",state="dead"}': 0
  'clusterd_node_state{instance="n1",node="n2",state="condemned"}': 0
  'clusterd_node_state{instance="n1",node="n2",state="unmanaged"}': 0
  'clusterd_node_quarantined{instance="n1",node="n2"}': 0
  'clusterd_node_fenceable{instance="n1",node="n2"}': 1
  'clusterd_fence_device_working{instance="n1",node="n2",device="bmc-n2"}': 1
  'clusterd_fence_device_unreached_nodes{instance="n1",node="n2",device="bmc-n2"}': 0
  'clusterd_corosync_link_connected{instance="n1",node="n2",link="0"}': 1
  'clusterd_storage_usable{instance="n1",node="n2",storage="san-a"}': 1
  'clusterd_storage_heartbeat_duration_seconds_sum{instance="n1",storage="san-a"}': "0+0.1x99"
  'clusterd_storage_heartbeat_duration_seconds_count{instance="n1",storage="san-a"}': "0+30x99"
  'clusterd_unprotected_vms{instance="n1",reason="no_fencing"}': 0
  'clusterd_unprotected_vms{instance="n1",reason="undeclared"}': 0
  'clusterd_vm_state{instance="n1",vm="web1",state="running"}': 1
  'clusterd_vm_health{instance="n1",vm="web1",health="healthy"}': 1
  'clusterd_vm_restarts_total{instance="n1",vm="web1",cause="restart_in_place"}': 1
  'clusterd_rto_seconds{instance="n1",vm="web1"}': 60
  'clusterd_rto_predicted_seconds{instance="n1",vm="web1"}': 9
  'clusterd_queue_length{instance="n1",queue="stuck_libvirt_calls"}': 0
  'clusterd_store_sync_duration_seconds_sum{instance="n1"}': 0+0.01x2000
  'clusterd_store_sync_duration_seconds_count{instance="n1"}': 0+5x2000

cases:
  ClusterdQuorumLost:
    when: { 'clusterd_quorate{instance="n1"}': 0, 'clusterd_quorate{instance="n2"}': 0 }
    not: { 'clusterd_quorate{instance="n2"}': 0 }  # one that is alone; the others go on
    summary: "No node of cluster prod is quorate: nothing is recovered"
  ClusterdNotFollowing:
    when: { 'clusterd_synced{instance="n2"}': 0 }
    not: { 'clusterd_synced{instance="n2"}': 0x4 1x2000 }  # it joined within two minutes
    labels: { instance: n2 }
    summary: "The daemon at n2 does not follow the cluster"
  ClusterdMetricsAbsent:
    # Another cluster that answers hides nothing.
    when: { 'up{job="clusterd",instance="n1"}': 0, 'up{job="clusterd",instance="n2"}': 0 }
    not: { 'up{job="clusterd",instance="n1"}': 0 }
    summary: "No clusterd of cluster prod is scraped: nobody would tell if anything were wrong"
  ClusterdDisarmed:
    when: { 'clusterd_armed{instance="n1"}': 0, 'clusterd_armed{instance="n2"}': 0 }
    not: { 'clusterd_armed{instance="n1"}': 0x120 1x2000,
           'clusterd_armed{instance="n2"}': 0x120 1x2000 }  # for an hour
    summary: "Cluster prod has been disarmed for two hours: nothing is recovered"
  ClusterdReserveLost:
    when: { 'clusterd_reserve_tolerated_failures{instance="n1"}': 0 }
    # What a daemon says that does not follow is old.
    not: { 'clusterd_reserve_tolerated_failures{instance="n1"}': 0,
           'clusterd_synced{instance="n1"}': 0 }
    labels: { limit: quorum }
    summary: "Cluster prod would recover only 0 more node failures, limited by quorum"
  ClusterdVersionSkew:
    when: { 'clusterd_build_info{instance="n2",version="0.1.0"}': null,
            'clusterd_build_info{instance="n2",version="0.2.0"}': 1 }
    not: { 'clusterd_build_info{instance="n2",version="0.1.0"}': null }
    summary: "Cluster prod runs 2 versions of clusterd"
  ClusterdMessagesRefused:
    when: { 'clusterd_rejected_messages_total{instance="n1",source="n2",reason="version"}': 0+1x2000 }
    not: { 'clusterd_rejected_messages_total{instance="n1",source="local_client",reason="malformed"}': 0+1x2000,
           'clusterd_rejected_messages_total{instance="n1",source="web",reason="foreign_host"}': 0+1x2000,
           # A scraper with a wrong password.
           'clusterd_rejected_messages_total{instance="n1",source="metrics",reason="wrong_password"}': 0+1x2000 }
    labels: { source: n2 }
    summary: "Daemons refuse what n2 sends"
  ClusterdFailover:
    when: { 'clusterd_failovers_under_way{instance="n1"}': 1 }
    not: { 'clusterd_last_failover_timestamp_seconds{instance="n1"}': -100 }  # long ago
    summary: "Cluster prod recovers VMs of a lost host"
  ClusterdFailoverSlow:
    when: { 'clusterd_rto_measured_seconds{instance="n1",vm="web1"}': 75 }
    not: { 'clusterd_rto_measured_seconds{instance="n1",vm="web1"}': 50 }
    labels: { vm: web1 }
    summary: "VM web1 was down for 75 s, longer than its rto"
  ClusterdFailoverWouldBeSlow:
    when: { 'clusterd_rto_predicted_seconds{instance="n1",vm="web1"}': 75 }
    not: { 'clusterd_rto_predicted_seconds{instance="n1",vm="db1"}': 75 }  # says no rto
    labels: { vm: web1 }
    summary: "VM web1 would be down for 75 s, longer than its rto"
  ClusterdNodeLost:
    when: { 'clusterd_node_state{instance="n1",node="n2",state="dead"}': 1 }
    # n1 is cut off and believes the others lost: it is the one that is.
    not: { 'clusterd_node_state{instance="n1",node="n2",state="lost"}': 1,
           'clusterd_quorate{instance="n1"}': 0 }
    labels: { node: n2 }
    summary: "Node n2 is down"
  ClusterdNodeNotProvenDead:
    when: { 'clusterd_node_state{instance="n1",node="n2",state="lost"}': 1 }
    not: { 'clusterd_node_state{instance="n1",node="n2",state="dead"}': 1 }
    labels: { node: n2 }
    summary: "Node n2 is lost and not proven dead: VMs that it had may still run there, and start nowhere else"
  ClusterdNodeCondemned:
    when: { 'clusterd_node_state{instance="n1",node="n2",state="condemned"}': 1 }
    not: { 'clusterd_node_state{instance="n1",node="n2",state="condemned"}': 1x0 0x2000 }
    labels: { node: n2 }
    summary: "Node n2 was proven dead and is alive, or is another machine now"
  ClusterdDaemonDown:
    when: { 'clusterd_node_state{instance="n1",node="n2",state="unmanaged"}': 1 }
    not: { 'clusterd_node_state{instance="n1",node="n2",state="unmanaged"}': 1x1 0x2000 }  # an update
    labels: { node: n2 }
    summary: "The daemon of n2 is down: its VMs run on unwatched"
  ClusterdNodeFlaps:
    when: { 'clusterd_node_quarantined{instance="n1",node="n2"}': 1 }
    not: { 'clusterd_node_state{instance="n1",node="n2",state="dead"}': 1 }
    labels: { node: n2 }
    summary: "Node n2 went without a goodbye three times within an hour"
  ClusterdLinkDown:
    when: { 'clusterd_corosync_link_connected{instance="n1",node="n2",link="0"}': 0 }
    # All links of a host that is off are down: another alert tells that.
    not: { 'clusterd_corosync_link_connected{instance="n1",node="n2",link="0"}': 0,
           'clusterd_node_state{instance="n1",node="n2",state="online"}': 0 }
    labels: { instance: n1, node: n2, link: "0" }
    summary: "Link 0 from n1 to n2 is down"
  ClusterdFenceDeviceBroken:
    when: { 'clusterd_fence_device_working{instance="n1",node="n2",device="bmc-n2"}': 0 }
    not: { 'clusterd_fence_device_working{instance="n1",node="n2",device="bmc-n2"}': null }
    labels: { node: n2, device: bmc-n2 }
    summary: "Fence device bmc-n2 of n2 does not work"
  ClusterdFenceDeviceUnreached:
    when: { 'clusterd_fence_device_unreached_nodes{instance="n1",node="n2",device="bmc-n2"}': 2 }
    # The device answered the next one, and then the first one, too.
    not: { 'clusterd_fence_device_unreached_nodes{instance="n1",node="n2",device="bmc-n2"}': 1 0x2000 }
    labels: { node: n2, device: bmc-n2 }
    summary: "2 node(s) cannot reach fence device bmc-n2 of n2"
  ClusterdNodeUnfenceable:
    when: { 'clusterd_node_fenceable{instance="n1",node="n2"}': 0 }
    # It has just joined: its devices are being asked.
    not: { 'clusterd_node_fenceable{instance="n1",node="n2"}': 0x4 1x2000 }
    labels: { node: n2 }
    summary: "Nobody could fence n2: if it died its VMs would wait for a person"
  ClusterdWatchdogNotArmed:
    when: { 'clusterd_watchdog_armed{instance="n1",node="n2"}': 0 }
    not: { 'clusterd_watchdog_armed{instance="n1",node="n2"}': 1 }
    labels: { node: n2 }
    summary: "The watchdog of n2 is not armed"
  ClusterdStorageLost:
    when: { 'clusterd_storage_usable{instance="n1",node="n2",storage="san-a"}': 0 }
    # A daemon that follows nobody remembers what was.
    not: { 'clusterd_storage_usable{instance="n1",node="n2",storage="san-a"}': 0,
           'clusterd_synced{instance="n1"}': 0 }
    labels: { node: n2, storage: san-a }
    summary: "n2 has lost san-a"
  ClusterdStorageSlow:
    when: { 'clusterd_storage_heartbeat_duration_seconds_sum{instance="n1",storage="san-a"}': "0+30x99" }
    # A tenth of a second is nothing to wake anybody for.
    not: { 'clusterd_storage_heartbeat_duration_seconds_sum{instance="n1",storage="san-a"}': "0+3x99" }
    labels: { instance: n1, storage: san-a }
    summary: "A heartbeat of n1 on san-a takes 1s"
  ClusterdVmsUnprotected:
    when: { 'clusterd_unprotected_vms{instance="n1",reason="no_fencing"}': 3 }
    # While it is disarmed, none is recovered: ClusterdDisarmed tells of that.
    not: { 'clusterd_unprotected_vms{instance="n2",reason="undeclared"}': 3,
           'clusterd_unprotected_vms{instance="n1",reason="braked"}': 3,
           'clusterd_armed{instance="n1"}': 0 }
    labels: { reason: no_fencing }
    summary: "3 VMs would not be recovered: no_fencing"
  ClusterdVmUndeclared:
    when: { 'clusterd_undeclared_vm{instance="n1",node="n2",vm="test7"}': 1 }
    not: { 'clusterd_undeclared_vm{instance="n1",node="n2",vm="test7"}': 1 stale }
    labels: { node: n2, vm: test7 }
    summary: "VM test7 runs on n2 and nobody has declared it"
  ClusterdVmDuplicate:
    when: { 'clusterd_vm_state{instance="n1",vm="web1",state="duplicate"}': 1 }
    not: { 'clusterd_vm_state{instance="n1",vm="web1",state="migrating"}': 1 }
    labels: { vm: web1 }
    summary: "VM web1 runs on two hosts and destroys its data"
  ClusterdVmHeld:
    when: { 'clusterd_vm_held{instance="n1",vm="web1",cause="migrated"}': 1 }
    not: { 'clusterd_vm_state{instance="n1",vm="web1",state="held"}': 1 }
    labels: { vm: web1, cause: migrated }
    summary: "VM web1 may run outside the cluster and is held: migrated"
  ClusterdVmDown:
    when: { 'clusterd_vm_state{instance="n1",vm="web1",state="paused"}': 1 }
    not: { 'clusterd_vm_state{instance="n1",vm="web1",state="stopped"}': 1 }
    labels: { vm: web1, state: paused }
    summary: "VM web1 should run and does not: paused"
  ClusterdVmStuck:
    when: { 'clusterd_vm_state{instance="n1",vm="web1",state="stuck"}': 1 }
    not: { 'clusterd_vm_state{instance="n1",vm="web1",state="stopping"}': 1 }
    labels: { vm: web1, state: stuck }
    summary: "VM web1 is stuck"
  ClusterdVmUnhealthy:
    when: { 'clusterd_vm_health{instance="n1",vm="web1",health="unhealthy"}': 1 }
    not: { 'clusterd_vm_health{instance="n1",vm="web1",health="suspect"}': 1 }
    labels: { vm: web1 }
    summary: "The guest of VM web1 fails its checks"
  ClusterdVmHealthUnknown:
    when:
      'clusterd_vm_health{instance="n1",vm="web1",health="unknown"}': 1
      'clusterd_vm_state{instance="n1",vm="web1",state="running"}': 1
    not:
      'clusterd_vm_health{instance="n1",vm="web2",health="unknown"}': 1
      'clusterd_vm_state{instance="n1",vm="web2",state="unknown"}': 1
    labels: { vm: web1 }
    summary: "A health check of VM web1 cannot run"
  ClusterdVmFlaps:
    when: { 'clusterd_vm_restarts_total{instance="n1",vm="web1",cause="restart_in_place"}': 0+1x2000 }
    not: { 'clusterd_vm_restarts_total{instance="n1",vm="web1",cause="host_lost"}': 0+1x2000 }
    labels: { vm: web1 }
    summary: "VM web1 is restarted again and again"
  ClusterdLibvirtHangs:
    when: { 'clusterd_queue_length{instance="n1",queue="stuck_libvirt_calls"}': 2 }
    not: { 'clusterd_queue_length{instance="n1",queue="libvirt_calls"}': 9 }
    labels: { instance: n1, queue: stuck_libvirt_calls }
    summary: "libvirt does not answer at n1"
  ClusterdDiskSlow:
    when: { 'clusterd_store_sync_duration_seconds_sum{instance="n1"}': 0+5x2000 }
    not: { 'clusterd_store_sync_duration_seconds_sum{instance="n1"}': 0+0.2x2000 }
    labels: { instance: n1 }
    summary: "The state's disk at n1 takes 1 s for a write"
