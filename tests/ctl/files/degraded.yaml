# n4 can run the VMs of one node with their full memory, and those of two in degraded mode.
cluster:
  name: degraded
  fencing: { min_healthy: 25% }
  overcommit: { degraded_memory: 1.5 }
nodes:
  n1: { capacity: { memory: 12GiB, vcpus: 8 } }
  n2: { capacity: { memory: 12GiB, vcpus: 8 } }
  n3: { capacity: { memory: 12GiB, vcpus: 8 } }
  n4: { capacity: { memory: 16GiB, vcpus: 8 }, role: backup }
vms:
  vm1: { memory: 12GiB, vcpus: 2, placement: { prefer: [n1] } }
  vm2: { memory: 12GiB, vcpus: 2, placement: { prefer: [n2] } }
  vm3: { memory: 12GiB, vcpus: 2, placement: { prefer: [n3] } }
