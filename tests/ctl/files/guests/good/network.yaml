version: 2
ethernets:
  uplink: {match: {driver: virtio_net}, dhcp4: true, mtu: 1400}
