nodes: { n1: {} }
storage:
  shared: { directory: /srv/vms }
x-small: &small { memory: 1GiB, disks: { vda: { size: 1GiB } } }
vms:
  a:
    <<: *small
    networks: { eth0: { bridge: br0, address: 192.0.2.10/24, gateway: "fe80::1" } }
    cloud_init: { user_data: good/user.yaml }
  b:
    <<: *small
    networks: { eth0: { bridge: br0, address: [192.0.2.10/24, 192.0.2.255/24] } }
    cloud_init:
      ssh_keys: [ssh-ed25519 AAAAC3NzaC1lZDI1NTE5 alice]
      user_data: |
        #cloud-config
        users: [{name: anna}]
  c:
    <<: *small
    cloud_init: { user_data_file: good/network.yaml, network_config_file: good/user.yaml }
  d:
    <<: *small
    cloud_init:
      user_data: |
        #cloud-config
        packages: [git
      network_config_file: missing.yaml
