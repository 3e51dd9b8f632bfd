nodes:
  n1: { capacity: { memory: 32GiB, vcpus: 16 } }
  n2: { colour: blue }
vms:
  sizeless: {}
  vast: { memory: 1TiB, placement: { allow: [n1] } }
  lost: { memory: 1GiB, placement: { avoid: [n9] } }
  halved: { memory: 1.5GB }
