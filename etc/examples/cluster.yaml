# Three hosts with three VMs' worth of room each, and n4 as the backup node that they share.
# clusterctl apply -f cluster.yaml --dry-run
cluster:
  name: prod
  reserve: { host_failures: 1 }
  admission: enforce
  on_quorum_loss: freeze
  on_daemon_death: alarm
  overcommit: { memory: 1.0, vcpus: 4.0, degraded_memory: 1.0 }
  limits: { parallel_starts_per_node: 16, parallel_migrations_per_node: 2 }
  migration: { transport: tls, bandwidth: 800, auto_converge: true, timeout: 10m } # MiB/s; tls, ssh, tcp
  balance: { mode: advice, hold: 10m } # auto: running VMs move by themselves when that pays
  storage_heartbeats: { san-a: /dev/disk/by-id/scsi-36001405abcdef-part9 } # a MiB of zeros at first
  fencing:
    min_healthy: 50%
    startup_wait: 3m
    after_fence: power_on
    watchdog: { lease: 20s }        # counts with on_quorum_loss: self_fence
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
    fence_settle: 10s
    leave_grace: 10m
    calibration_interval: 1h
    start_after_timeout: 5m
    preempt_timeout: 10s
    unhealthy_timeout: 10s
    io_error_timeout: 30s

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
  pdu-n1-a: # both power supplies of n1 hang on one switched PDU: a device for each outlet
    agent: fence_apc
    options: { ip: 192.0.2.20, username: admin, plug: 1 }
    secrets: { password: /etc/clusterd/secrets/pdu }
    retries: 4 # it takes one login at a time
    parallel_calls: 1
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
    fencing: [[bmc-n1], [pdu-n1-a, pdu-n1-b]] # levels in order; all devices of one must say off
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
    role: backup
    provides: [san-a, vlan-12]
    labels: { rack: r4 }
    host_reserved: { memory: 2GiB, vcpus: 1 }
    capacity: { memory: 128GiB, vcpus: 32 }
    fencing: [[bmc-n4]]
    exclusive: false # true: takes only VMs whose placement.allow names it
    address: 192.0.2.101 # where other hosts reach its libvirt; default: its name

profiles:
  web: { priority: 600, requires: [san-a, vlan-12], health: { guest_agent: {} } }

vms:
  db1:
    domain: domains/db1.xml
    state: running
    priority: 900
    requires: [san-a]
    placement: { prefer: [n1], allow: [n1, n2, n4] }
    restart: { attempts: 3, window: 1h, relocations: 1 }
    shutdown_timeout: 60s
    migration: live # restart: shut down and started elsewhere; never: it stays on a drained host
    failback: never
    rto: 60s
    health:
      boot_grace: 2m
      guest_agent: { interval: 10s, timeout: 5s, failures: 3, required: true }
      probes:
        - { name: db, exec: { command: [/usr/bin/pg_isready] }, interval: 15s, failures: 2 }
        - { name: port, tcp: { port: 5432 }, timeout: 2s, required: true }
        - { name: ticks, heartbeat: { port: 5433 } }
        - { name: backup, script: { command: [/usr/local/lib/checks/backup-age] }, interval: 10m }
      preset: normal
      address: 10.0.12.21
      repair: { command: [/usr/bin/systemctl, restart, postgresql], timeout: 30s }
      on_unhealthy: restart
      memory_dump: 1m # its memory is kept for crash(8) first; needs a larger evidence_size in clusterd.yaml
    on_io_error: relocate # wait: for its disk, where it is; alert: nobody touches it
  web1:
    profile: web
    domain: domains/web1.xml
    start_after: [db1]
    placement: { prefer: { nodes: [n2], away_from: [db1] }, away_from: [web2], avoid: [n3] }
  web2:
    profile: web
    domain: domains/web2.xml
    preemptible: true
    memory: 4GiB
    vcpus: 2
    health:
      networks: [10.0.12.0/24] # an address that the guest agent reports is probed only in these
      probes:
        - { name: http, http: { port: 80, path: /healthz, expect: 200 }, timeout: 2s }
        - { name: ssh, tcp: { port: 22 } }
