# Alerts on clusterd clusters. prometheus.yml beside this file shows how it is used.
#
# Every daemon tells about the whole cluster; only those count that are quorate and follow it
# (clusterd:follows). Several clusters in one Prometheus are kept apart by a target label `cluster`;
# the scrape job of all of them is called clusterd.
# The runbooks are sections of docs/operations.md; the installation puts it where the URLs point to:
#   sed -i 's|file:///usr/share/doc/clusterd|https://wiki.example.com/clusterd|' clusterd.rules.yml
#
# severity: critical wakes somebody; warning is for the next working day; info is for dashboards.
groups:
  - name: clusterd
    rules:
      - record: clusterd:follows
        expr: clusterd_synced == 1 and clusterd_quorate == 1

      # --- the cluster ------------------------------------------------------------------------

      - alert: ClusterdQuorumLost
        expr: max by (cluster) (clusterd_quorate) == 0
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "No node of cluster {{ $labels.cluster }} is quorate: nothing is recovered"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#no-quorum

      - alert: ClusterdNotFollowing
        expr: clusterd_synced == 0 or clusterd_quorate == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The daemon at {{ $labels.instance }} does not follow the cluster"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#a-daemon-does-not-follow

      - alert: ClusterdMetricsAbsent
        expr: >
          (absent(clusterd_quorate) unless on () up{job="clusterd"})
          or max by (cluster) (up{job="clusterd"}) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "No clusterd{{ with $labels.cluster }} of cluster {{ . }}{{ end }} is scraped: nobody would tell if anything were wrong"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#no-metrics

      - alert: ClusterdDisarmed
        expr: max by (cluster) (clusterd_armed and on (instance) clusterd:follows) == 0
        for: 2h
        labels: { severity: warning }
        annotations:
          summary: "Cluster {{ $labels.cluster }} has been disarmed for two hours: nothing is recovered"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#work-on-the-network-or-on-storage

      # A disarmed cluster has its own alert, which allows two hours for planned work.
      - alert: ClusterdReserveLost
        expr: >
          max by (cluster, limit) (
          (clusterd_reserve_tolerated_failures < clusterd_reserve_required_failures)
          * on (cluster, instance) group_left (limit) clusterd_reserve_limit
          and on (instance) clusterd:follows unless on (instance) clusterd_armed == 0)
        for: 5s
        labels: { severity: warning }
        annotations:
          summary: "Cluster {{ $labels.cluster }} would recover only {{ $value }} more node failures, limited by {{ $labels.limit }}"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#the-reserve-is-lost

      - alert: ClusterdVersionSkew
        expr: count by (cluster) (count by (cluster, version) (clusterd_build_info)) > 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Cluster {{ $labels.cluster }} runs {{ $value }} versions of clusterd"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#several-versions

      - alert: ClusterdMessagesRefused
        expr: >
          sum by (cluster, source)
          (increase(clusterd_rejected_messages_total{source!~"local_client|web|metrics"}[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Daemons refuse what {{ $labels.source }} sends"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#messages-are-refused

      # --- failovers --------------------------------------------------------------------------

      # The second half, so that nobody misses one that was over between two scrapes.
      - alert: ClusterdFailover
        expr: >
          max by (cluster) (clusterd_failovers_under_way and on (instance) clusterd:follows) > 0
          or time() - max by (cluster)
          (clusterd_last_failover_timestamp_seconds and on (instance) clusterd:follows) < 60
        labels: { severity: info }
        annotations:
          summary: "Cluster {{ $labels.cluster }} recovers VMs of a lost host"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#a-node-is-lost

      - alert: ClusterdFailoverSlow
        expr: >
          max by (cluster, vm) (clusterd_rto_measured_seconds and on (instance) clusterd:follows)
          > max by (cluster, vm) (clusterd_rto_seconds)
        labels: { severity: warning }
        annotations:
          summary: "VM {{ $labels.vm }} was down for {{ $value }} s, longer than its rto"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#a-failover-takes-too-long

      - alert: ClusterdFailoverWouldBeSlow
        expr: >
          max by (cluster, vm) (clusterd_rto_predicted_seconds and on (instance) clusterd:follows)
          > max by (cluster, vm) (clusterd_rto_seconds)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "VM {{ $labels.vm }} would be down for {{ $value }} s, longer than its rto"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#a-failover-takes-too-long

      # --- nodes ------------------------------------------------------------------------------

      - alert: ClusterdNodeLost
        expr: >
          max by (cluster, node) (clusterd_node_state{state=~"lost|fencing|dead"} == 1
          and on (instance) clusterd:follows)
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.node }} is down"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#a-node-is-lost

      - alert: ClusterdNodeNotProvenDead
        expr: >
          max by (cluster, node) (clusterd_node_state{state=~"lost|fencing"} == 1
          and on (instance) clusterd:follows)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.node }} is lost and not proven dead: VMs that it had may still run there, and start nowhere else"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#the-fence-device-does-not-answer

      - alert: ClusterdNodeCondemned
        expr: >
          max by (cluster, node) (clusterd_node_state{state="condemned"} == 1
          and on (instance) clusterd:follows)
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.node }} was proven dead and is alive, or is another machine now"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#a-host-is-condemned

      - alert: ClusterdDaemonDown
        expr: >
          max by (cluster, node) (clusterd_node_state{state="unmanaged"} == 1
          and on (instance) clusterd:follows)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The daemon of {{ $labels.node }} is down: its VMs run on unwatched"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#a-daemon-is-down

      - alert: ClusterdNodeFlaps
        expr: >
          max by (cluster, node) (clusterd_node_quarantined and on (instance) clusterd:follows) == 1
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.node }} went without a goodbye three times within an hour"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#quarantine

      - alert: ClusterdLinkDown
        expr: >
          max by (cluster, instance, node, link) (clusterd_corosync_link_connected) == 0
          and on (instance, node) clusterd_node_state{state="online"} == 1
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "Link {{ $labels.link }} from {{ $labels.instance }} to {{ $labels.node }} is down"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#a-link-is-down

      # --- fencing ----------------------------------------------------------------------------

      - alert: ClusterdFenceDeviceBroken
        expr: >
          max by (cluster, node, device) (clusterd_fence_device_working
          and on (instance) clusterd:follows) == 0
        for: 5s
        labels: { severity: critical }
        annotations:
          summary: "Fence device {{ $labels.device }} of {{ $labels.node }} does not work"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#a-fence-device-is-broken

      - alert: ClusterdFenceDeviceUnreached
        expr: >
          max by (cluster, node, device) (clusterd_fence_device_unreached_nodes
          and on (instance) clusterd:follows) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} node(s) cannot reach fence device {{ $labels.device }} of {{ $labels.node }}"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#a-fence-device-is-not-reached-by-all

      - alert: ClusterdNodeUnfenceable
        expr: >
          max by (cluster, node) (clusterd_node_fenceable and on (instance) clusterd:follows) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Nobody could fence {{ $labels.node }}: if it died its VMs would wait for a person"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#a-node-cannot-be-fenced

      - alert: ClusterdWatchdogNotArmed
        expr: >
          max by (cluster, node) (clusterd_watchdog_armed and on (instance) clusterd:follows) == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The watchdog of {{ $labels.node }} is not armed"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#a-watchdog-is-not-armed

      - alert: ClusterdStorageLost
        expr: >
          max by (cluster, node, storage) (clusterd_storage_usable and on (instance)
          clusterd:follows) == 0
        for: 5s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.node }} has lost {{ $labels.storage }}"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#shared-storage-is-lost

      - alert: ClusterdStorageSlow
        expr: >
          rate(clusterd_storage_heartbeat_duration_seconds_sum[5m])
          / rate(clusterd_storage_heartbeat_duration_seconds_count[5m]) > 0.5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A heartbeat of {{ $labels.instance }} on {{ $labels.storage }} takes {{ $value | humanizeDuration }}"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#a-heartbeat-is-slow

      - alert: ClusterdVmsUnprotected
        expr: >
          max by (cluster, reason) (clusterd_unprotected_vms{reason!="undeclared"}
          and on (instance) clusterd:follows unless on (instance) clusterd_armed == 0) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} VMs would not be recovered: {{ $labels.reason }}"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#vms-without-protection

      - alert: ClusterdVmUndeclared
        expr: >
          max by (cluster, node, vm) (clusterd_undeclared_vm and on (instance) clusterd:follows)
        for: 10s
        labels: { severity: warning }
        annotations:
          summary: "VM {{ $labels.vm }} runs on {{ $labels.node }} and nobody has declared it"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#vms-that-nobody-declared

      # --- VMs --------------------------------------------------------------------------------

      - alert: ClusterdVmDuplicate
        expr: >
          max by (cluster, vm) (clusterd_vm_state{state="duplicate"}
          and on (instance) clusterd:follows)
        labels: { severity: critical }
        annotations:
          summary: "VM {{ $labels.vm }} runs on two hosts and destroys its data"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#a-vm-runs-twice

      - alert: ClusterdVmHeld
        expr: >
          max by (cluster, vm, cause) (clusterd_vm_held and on (instance) clusterd:follows)
        labels: { severity: critical }
        annotations:
          summary: "VM {{ $labels.vm }} may run outside the cluster and is held: {{ $labels.cause }}"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#a-vm-is-held

      - alert: ClusterdVmDown
        expr: >
          max by (cluster, vm, state) (clusterd_vm_state{state=~"waiting|unknown|failed|paused"}
          and on (instance) clusterd:follows)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "VM {{ $labels.vm }} should run and does not: {{ $labels.state }}"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#a-vm-is-down

      - alert: ClusterdVmStuck
        expr: >
          max by (cluster, vm, state) (clusterd_vm_state{state="stuck"}
          and on (instance) clusterd:follows)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "VM {{ $labels.vm }} is {{ $labels.state }}"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#a-vm-is-down

      - alert: ClusterdVmUnhealthy
        expr: >
          max by (cluster, vm) (clusterd_vm_health{health="unhealthy"}
          and on (instance) clusterd:follows)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The guest of VM {{ $labels.vm }} fails its checks"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#a-guest-is-unhealthy

      - alert: ClusterdVmHealthUnknown
        expr: >
          max by (cluster, vm) (clusterd_vm_health{health="unknown"}
          and on (instance, vm) clusterd_vm_state{state="running"}
          and on (instance) clusterd:follows)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A health check of VM {{ $labels.vm }} cannot run"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#a-health-check-cannot-run

      - alert: ClusterdVmFlaps
        expr: >
          max by (cluster, vm) (sum by (cluster, instance, vm)
          (increase(clusterd_vm_restarts_total{cause=~"restart_in_place|relocation|unhealthy"}[1h])))
          > 2
        labels: { severity: warning }
        annotations:
          summary: "VM {{ $labels.vm }} is restarted again and again"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#a-vm-is-restarted-again-and-again

      # --- hosts ------------------------------------------------------------------------------

      - alert: ClusterdLibvirtHangs
        expr: clusterd_queue_length{queue="stuck_libvirt_calls"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "libvirt does not answer at {{ $labels.instance }}"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#libvirt-does-not-answer

      - alert: ClusterdDiskSlow
        expr: >
          rate(clusterd_store_sync_duration_seconds_sum[5m])
          / rate(clusterd_store_sync_duration_seconds_count[5m]) > 0.5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The state's disk at {{ $labels.instance }} takes {{ $value }} s for a write"
          runbook_url: file:///usr/share/doc/clusterd/operations.html#the-states-disk-is-slow
