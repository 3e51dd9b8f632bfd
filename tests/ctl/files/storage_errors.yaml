cluster: { name: prod }
nodes:
  n1: {}
storage:
  both: { directory: /srv/vms, rbd: { pool: vms } }
  ceph: { rbd: { pool: vms, user: libvirt } }
  local: { mirrors: { nodes: [n1] } }
vms:
  web: { memory: 1GiB, disks: { vda: { size: 1GiB, storage: local } } }
