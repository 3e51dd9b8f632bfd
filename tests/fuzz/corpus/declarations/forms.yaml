---
x-host: &host { capacity: { memory: 1.5T, vcpus: 8 }, provides: san, labels: }
nodes:
  n1: *host
  n2: { <<: [*host, { role: backup }], exclusive: No }
---
vms:
  web1: { domain: "201", shutdown_timeout: 1h30m, placement: { prefer: n1 } }
