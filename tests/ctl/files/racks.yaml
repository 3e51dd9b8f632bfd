cluster:
  reserve: { failure_domains: [rack] }
nodes:
  n1: { capacity: { memory: 8GiB, vcpus: 8 }, labels: { rack: a } }
  n2: { capacity: { memory: 8GiB, vcpus: 8 }, labels: { rack: a } }
  n3: { capacity: { memory: 8GiB, vcpus: 8 }, labels: { rack: b } }
  n4: { capacity: { memory: 8GiB, vcpus: 8 }, labels: { rack: b } }
  n5: { capacity: { memory: 8GiB, vcpus: 8 }, labels: { rack: c } }
vms:
  web1: { memory: 2GiB, placement: { prefer: [[n1, n2], n3] } }
  web2: { memory: 2GiB, placement: { prefer: [[n1, n2], n3] } }
  db1: { memory: 4GiB, placement: { prefer: [n1], anti_affinity: [db2], anti_affinity_by: rack } }
  db2: { memory: 4GiB, placement: { node_selector: { rack: [b, c] }, prefer: [n3] } }
