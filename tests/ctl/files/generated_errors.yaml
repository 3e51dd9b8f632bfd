cluster: { name: prod }
nodes:
  n1: { mirroring: { volume_group: vg0, address: 192.0.2.1 } }
  n2: { mirroring: { volume_group: vg0, address: 192.0.2.2 } }
storage:
  shared: { directory: /srv/vms }
  san: { luns: { db1: /dev/disk/by-id/wwn-0x6001405a } }
  local: { mirrors: { nodes: [n1, n2] } }
vms:
  web: { domain: domains/web.xml, memory: 512GiB, tpm: true }
  empty: { memory: 1GiB }
  bad-disks:
    disks:
      hda: { size: 1GiB, storage: shared }
      vda: { size: 1GiB }
      vdb: { size: 1GiB, storage: gone }
      vdc: { storage: shared }
      vdd: { storage: san, volume: db2 }
      vde: { image: /srv/images/debian-13.qcow2, storage: local }
    disk_sizes: { vda: 2GiB }
  bad-hardware:
    memory: 2GiB
    max_memory: 1GiB
    uuid: "17"
    machine: pc-i440fx-7.2
    isos: [/srv/vms/setup.iso]
    networks:
      lan: { bridge: br0 }
      eth0: { bridge: br0, mac: "01:00:00:00:00:01", address: 192.0.2.10 }
      eth1: { bridge: br0, gateway: 192.0.2.254 }
  bad-seed:
    memory: 1GiB
    disks:
      vda: { storage: san, volume: db1 }
    cloud_init: { ssh_keys: [~/.ssh/id_ed25519.pub] }
