nodes:
  n1: {}
  n2: {}
vms:
  web1: { memory: 12GiB, vcpus: 6, migration: never, placement: { avoid: [n1] } }
