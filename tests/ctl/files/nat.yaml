cluster: { name: prod }
nodes:
  n1: {}
storage:
  shared: { directory: /srv/vms }
vms:
  web:
    memory: 1GiB
    disks:
      vda: { size: 1GiB, storage: shared }
    networks:
      eth0: { bridge: br0 }
      eth1: { bridge: virbr0 }
