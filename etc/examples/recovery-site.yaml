# One host that is the recovery site of cluster.yaml. It receives the plan and its VMs from there.
cluster:
  name: south
  reserve: { host_failures: 0 }

nodes:
  s1: {}

sites:
  prod:
    addresses: [192.0.2.1, 192.0.2.2, 192.0.2.3, 192.0.2.4]
    journal_dir: /srv/journal
    journal_size: 10240 # MiB
    allow_paths: [/srv/replicas/] # prod can read and overwrite all files here
    allow_bridges: [br-south]
