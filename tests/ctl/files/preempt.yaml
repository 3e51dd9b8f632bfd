# One node can run the VMs of both nodes only if ci is preempted.
nodes:
  n1: { capacity: { memory: 16GiB, vcpus: 8 } }
  n2: { capacity: { memory: 16GiB, vcpus: 8 } }
vms:
  db: { memory: 8GiB, vcpus: 4, priority: 900, placement: { prefer: [n1] } }
  web: { memory: 8GiB, vcpus: 4, placement: { prefer: [n2] } }
  ci: { memory: 4GiB, vcpus: 2, preemptible: true, placement: { prefer: [n1] } }
