# Three nodes run three VMs each, and n4 can run all nine.
cluster:
  name: classic
  reserve: { host_failures: 1 }
nodes:
  n1: { capacity: { memory: 32GiB, vcpus: 16 } }
  n2: { capacity: { memory: 32GiB, vcpus: 16 } }
  n3: { capacity: { memory: 32GiB, vcpus: 16 } }
  n4: { capacity: { memory: 36GiB, vcpus: 16 }, role: backup }
profiles:
  on1: { memory: 4GiB, vcpus: 2, placement: { prefer: [n1] } }
  on2: { memory: 4GiB, vcpus: 2, placement: { prefer: [n2] } }
  on3: { memory: 4GiB, vcpus: 2, placement: { prefer: [n3] } }
vms:
  vm1: { profile: on1 }
  vm2: { profile: on1 }
  vm3: { profile: on1 }
  vm4: { profile: on2 }
  vm5: { profile: on2 }
  vm6: { profile: on2 }
  vm7: { profile: on3 }
  vm8: { profile: on3 }
  vm9: { profile: on3 }
