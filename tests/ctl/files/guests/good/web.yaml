nodes: { n1: {} }
storage:
  shared: { directory: /srv/vms }
vms:
  web:
    memory: 1GiB
    disks: { vda: { size: 1GiB } }
    networks: { eth0: { bridge: br0 } }
    cloud_init: { user_data_file: user.yaml, network_config_file: network.yaml }
