nodes: { n1: {}, n2: {}, n3: {} }
storage: { shared: { directory: /srv/vms } }
vms:
  gateway: { memory: 1GiB, fault_tolerant: true, disks: { vda: { size: 8GiB } } }
