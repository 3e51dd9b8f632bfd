cluster:
  timers: { restart_backoff: 1h, ack_timeout: 1ms }
fence_devices:
  bmc: { agent: fence_missing, options: { ip: 192.0.2.1, password: secret } }
nodes:
  n1: { fencing: [[bmc]] }
  n2: { fencing: [[bmc], [pdu]] }
vms:
  web: { domain: domains/web.xml, placement: { allow: [n9] }, start_after: [db] }
  db: { memory: 1GiB, start_after: [web] }
