cluster: { name: prod }
nodes:
  n1: { mirroring: { volume_group: vg0, address: 192.0.2.1 } }
  n2: { mirroring: { volume_group: vg0, address: 192.0.2.2 } }
  n3: {}
storage:
  shared: { directory: /srv/vms }
  ceph:
    rbd:
      pool: vms
      monitors: [192.0.2.21]
      user: libvirt
      secret: 00000000-0000-4000-8000-0000000000c1
  san: { luns: { db1: /dev/disk/by-id/wwn-0x6001405a } }
  local: { mirrors: { nodes: [n1, n2] } }
profiles:
  small: { memory: 2GiB, vcpus: 2 }
vms:
  web:
    profile: small
    disks:
      vda: { image: /srv/images/debian-13.qcow2, size: 20GiB, storage: shared }
    networks:
      eth0: { bridge: br0, address: 192.0.2.10/24, gateway: 192.0.2.254 }
    cloud_init: { ssh_keys: [ssh-ed25519 AAAAC3NzaC1lZDI1NTE5 alice] }
  db:
    memory: 512GiB
    os: windows
    firmware: secure_boot
    tpm: true
    disks:
      vda: { size: 80GiB, storage: ceph }
      vdb: { storage: san, volume: db1 }
    isos: [/srv/vms/setup.iso]
    networks:
      eth0: { bridge: ovs0, openvswitch: true, vlan: 20 }
  mail:
    profile: small
    disks:
      vda: { size: 10GiB, storage: local }
