# Three worker nodes that share the spare node n4. Preview the effect of this file with:
# clusterctl apply -f cluster.yaml --dry-run
cluster:
  name: prod
  reserve: { host_failures: 1, power_loss: true }
  admission: enforce
  on_quorum_loss: auto
  on_daemon_death: auto
  drain_on_shutdown: true
  overcommit: { memory: 1.0, vcpus: 4.0, degraded_memory: 1.0 }
  limits: { parallel_starts_per_node: 16, parallel_migrations_per_node: 2 }
  migration: { transport: tls, bandwidth: 800, auto_converge: true } # bandwidth in MiB/s
  balance: { mode: manual, stabilization_window: 10m } # auto: migrate VMs automatically
  storage_heartbeats: { san-a: /dev/disk/by-id/scsi-36001405abcdef-part9 } # 1 MiB, initially zeros
  conditions:                       # the response to partial failures of a node
    guest_network: evacuate
    sensor: avoid
  fencing:
    min_healthy: 50%
    startup_wait: 3m
    after_fence: power_on
    confirm_power_off: true
    watchdog: { lease: 20s }        # unused with on_quorum_loss: freeze
    allow_unsafe_watchdog: false
  timers:
    hello_timeout: 1s
    ack_timeout: 2s
    start_timeout: 60s
    destroy_timeout: 15s
    restart_backoff: 1s
    restart_backoff_max: 5m
    failed_retry: 10m
    fence_retries: 2
    fence_backoff: 5s
    fence_backoff_max: 60s
    post_fence_delay: 10s
    rejoin_timeout: 10m
    fence_monitor_interval: 1h
    start_after_timeout: 5m
    preempt_timeout: 10s
    unhealthy_timeout: 10s
    io_error_timeout: 30s
    qemu_hang_timeout: 60s

fence_devices:
  bmc-n1:
    agent: fence_ipmilan
    options: { ip: 192.0.2.11, username: admin, lanplus: 1 }
    secrets: { password: /etc/clusterd/secrets/bmc }
    timeout: 20s
  bmc-n2:
    agent: fence_ipmilan
    options: { ip: 192.0.2.12, username: admin, lanplus: 1 }
    secrets: { password: /etc/clusterd/secrets/bmc }
    timeout: 20s
  bmc-n3:
    agent: fence_ipmilan
    options: { ip: 192.0.2.13, username: admin, lanplus: 1 }
    secrets: { password: /etc/clusterd/secrets/bmc }
    timeout: 20s
  bmc-n4:
    agent: fence_ipmilan
    options: { ip: 192.0.2.14, username: admin, lanplus: 1 }
    secrets: { password: /etc/clusterd/secrets/bmc }
    timeout: 20s
  pdu-n1-a: # n1 has two power supplies on one switched PDU; each outlet is a device
    agent: fence_apc
    options: { ip: 192.0.2.20, username: admin, plug: 1 }
    secrets: { password: /etc/clusterd/secrets/pdu }
    retries: 4 # the PDU accepts one login at a time
    parallel_calls: 1
    survives_host: true
  pdu-n1-b:
    agent: fence_apc
    options: { ip: 192.0.2.20, username: admin, plug: 2 }
    secrets: { password: /etc/clusterd/secrets/pdu }
    retries: 4

nodes:
  n1:
    provides: [san-a, vlan-12]
    labels: { rack: r1 }
    host_reserved: { memory: 2GiB, vcpus: 1 }
    capacity: { memory: 64GiB, vcpus: 32 }
    fencing: [[bmc-n1], [pdu-n1-a, pdu-n1-b]] # levels in order; all devices of a level must report "off"
  n2:
    provides: [san-a, vlan-12]
    labels: { rack: r2 }
    host_reserved: { memory: 2GiB, vcpus: 1 }
    capacity: { memory: 64GiB, vcpus: 32 }
    fencing: [[bmc-n2]]
  n3:
    provides: [san-a, vlan-12]
    labels: { rack: r3 }
    host_reserved: { memory: 2GiB, vcpus: 1 }
    capacity: { memory: 64GiB, vcpus: 32 }
    fencing: [[bmc-n3]]
  n4:
    role: backup # a spare node; unrelated to backups of data
    provides: [san-a, vlan-12]
    labels: { rack: r4 }
    host_reserved: { memory: 2GiB, vcpus: 1 }
    capacity: { memory: 128GiB, vcpus: 32 }
    fencing: [[bmc-n4]]
    exclusive: false # true: accept only VMs that list this node in placement.allow
    address: 192.0.2.101 # for migrations to this node; the default is the node name

storage:
  shared: { directory: /srv/vms } # the same shared directory on every node
  san:
    luns: { db1: /dev/san-a/db1 } # existing block devices
    heartbeat: /dev/san-a/heartbeat # another one, which begins with 1 MiB of zeros

repositories: # create each one once, with `clusterctl backup init NAME`
  vault:
    location: /mnt/backup/vault # the same shared directory on every node
    secrets: { password: /etc/clusterd/secrets/vault }
    parallel_jobs: 2
    bandwidth: 200 # MiB/s
  offsite:
    location: sftp:backup@192.0.2.50:/srv/vms
    secrets: { password: /etc/clusterd/secrets/offsite }

sites: # other clusters; pair each one with `clusterctl site pair NAME --output FILE`
  south:
    addresses: [203.0.113.31, "203.0.113.32:7443"]
    bandwidth: 50 # MiB/s towards that site
    journal_dir: /srv/shared/journal # for the deltas that it sends before a failback

recovery_plans: # only at the home site; recovery-site.yaml has the other side
  shop:
    site: south
    vms: [db1, web1]
    rpo: 15s
    history: 10m # how far back a failover can go
    disks: { /srv/vms/: /srv/replicas/, /dev/san-a/: /srv/replicas/ }
    bridges: { vlan12: br-south }
    placement: { rules: relax } # south has one host; `nodes` and `labels` would map the rules
    after_start: { web1: [/usr/local/sbin/readdress] } # in the guest, with the site's name appended
    test_every: 168h

profiles:
  web:
    memory: 4GiB
    vcpus: 2
    priority: 600
    requires: [san-a, vlan-12]
    health: { guest_agent: {} }
    backup: { repository: vault, every: 24h, window: "22:00-06:00 UTC", keep: { daily: 14 } }

vms:
  db1:
    memory: 16GiB
    vcpus: 2
    disks: { vda: { storage: san, volume: db1 } } # used in place
    networks: { eth0: { bridge: vlan12, mac: "52:54:00:12:00:01" } }
    description: The database of the shop
    labels: { env: prod } # for clusterctl --selector
    state: running
    priority: 900
    requires: [san-a]
    placement: { prefer: [n1], allow: [n1, n2, n4] }
    restart: { attempts: 3, window: 1h, relocations: 1 }
    shutdown_timeout: 60s
    migration: live # on a drain: live, restart (on another node) or never
    failback: never
    rto: 60s
    health:
      boot_grace: 2m
      guest_agent: { interval: 10s, timeout: 5s, failure_threshold: 3, required: true }
      probes:
        - { name: db, exec: { command: [/usr/bin/pg_isready] }, interval: 15s, failure_threshold: 2 }
        - { name: port, tcp: { port: 5432 }, timeout: 2s, required: true }
        - { name: ticks, heartbeat: { port: 5433 } }
        - { name: backup, script: { command: [/usr/local/lib/checks/backup-age] }, interval: 10m }
      preset: normal
      address: 10.0.12.21
      repair: { command: [/usr/bin/systemctl, restart, postgresql], timeout: 30s }
      on_unhealthy: restart
      memory_dump: 1m # time limit of a dump for crash(8); needs a larger diagnostics_size in clusterd.yaml
    on_io_error: relocate # wait: resume in place when the disk is back; alert: only report
    on_guest_shutdown: restart # stay_off: raise an alarm and wait for `clusterctl vm start`
    backup:
      repository: vault
      every: 4h
      keep: { last: 6, daily: 14, weekly: 8 }
      quiesce: require # try: accept a crash-consistent point; never: do not freeze the guest
      copy_to: offsite
      test_every: 168h # boot the newest point in isolation, and run the health checks
  web1:
    profile: web
    disks:
      vda: { storage: shared, image: /srv/images/debian-13-genericcloud-amd64.qcow2, size: 20GiB }
      vdb: { storage: shared, size: 100GiB } # created empty
    networks:
      eth0: { bridge: vlan12, address: 10.0.12.31/24, gateway: 10.0.12.1, dns: 10.0.12.1 }
    cloud_init:
      ssh_keys: ["ssh-ed25519 AAAA... admin@example.com"]
      user_data: |
        #cloud-config
        packages: [qemu-guest-agent, nginx]
    start_after: [db1]
    placement: { prefer: { nodes: [n2], anti_affinity: [db1] }, anti_affinity: [web2], avoid: [n3] }
  web2:
    profile: web
    max_memory: 32GiB # the limit for growth without a restart
    firmware: uefi
    tpm: true
    disks: { vda: { storage: shared, size: 40GiB } }
    isos: [/srv/vms/installer.iso] # boots while the disk is empty
    networks: { eth0: { bridge: vlan12 } }
    preemptible: true
    health:
      networks: [10.0.12.0/24] # an address that the guest agent reports is probed only in these
      probes:
        - { name: http, http: { port: 80, path: /healthz, expect: 200 }, timeout: 2s }
        - { name: ssh, tcp: { port: 22 } }
