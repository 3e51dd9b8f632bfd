# Two nodes without placement preferences, so only the load can justify a migration.
cluster:
  name: uneven
  reserve: { host_failures: 0 }
nodes:
  n1: { capacity: { memory: 32GiB, vcpus: 16 } }
  n2: { capacity: { memory: 32GiB, vcpus: 16 } }
vms:
  vm1: { memory: 4GiB, vcpus: 2 }
  vm2: { memory: 4GiB, vcpus: 2 }
  vm3: { memory: 4GiB, vcpus: 2 }
  vm4: { memory: 4GiB, vcpus: 2, migration: never }
