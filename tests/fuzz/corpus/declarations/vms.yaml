profiles:
  web: { priority: 600, requires: [san-a], health: { guest_agent: {} } }
vms:
  web1:
    profile: web
    domain: 201
    state: running
    placement: { prefer: { nodes: [n2], anti_affinity: [db1] }, allow: [n1, n2], avoid: [n3] }
    restart: { attempts: 3, window: 1h, relocations: 1 }
    shutdown_timeout: 60s
    migration: live
    failback: never
    rto: 60s
    memory: 4GiB
    vcpus: 2
    preemptible: true
    start_after: [db1]
    health:
      boot_grace: 2m
      guest_agent: { interval: 10s, timeout: 5s, failure_threshold: 3, required: true }
      probes:
        - { name: http, http: { port: 80, path: /healthz, expect: 200 }, timeout: 2s }
        - { name: ssh, tcp: { port: 22 } }
        - { name: db, exec: { command: [/usr/bin/pg_isready] }, interval: 15s }
      on_unhealthy: restart
