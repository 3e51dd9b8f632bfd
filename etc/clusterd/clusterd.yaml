# The settings of clusterd on this node. Every key is optional, and so is the file.
# Changes take effect after `systemctl restart clusterd`, which leaves the VMs running.

# These are the defaults.
# libvirt_uri: qemu:///system      # none on a quorum node
# virt_type: kvm                   # use qemu on a host without KVM
# metrics_listen: 127.0.0.1:9465
# web_listen: 127.0.0.1:9466       # the web console; none disables it
# web_actions: false               # logins and actions; they need TLS except on loopback
# site_listen: "[::]:7443"         # for paired sites; nothing listens until a site is paired
# console_port: 5404               # TCP, the same on all nodes; 0: no screens or graphs of others
# link_probe_port: 5404            # UDP, the same on all nodes; 0 disables the link probes
# state_dir: /var/lib/clusterd
# run_dir: /run/clusterd
# boot_id_file: /proc/sys/kernel/random/boot_id
# machine_id_file: /etc/machine-id
# arm_watchdog: false              # true arms watchdog_device; auto does while a storage renews it
# detect_hung_io: true             # query QEMU for hung requests, which taints the domain
# diagnostics_size: 256MiB         # disk space for diagnostics of failed guests; 0MiB disables them
# recording_size: 64MiB            # disk space for replaying an incident; 0MiB disables recording
# state_reserve: 64MiB             # disk space that is held for a full file system; 0MiB disables it
# scratch_dir: /var/lib/clusterd-scratch  # for backup jobs; local, and reachable by QEMU
# scratch_reserve: 2GiB            # space that a backup keeps allocated ahead of the writes to each disk

# These keys are not set by default.
# anonymous_read: [metrics, local] # also web; open to everyone although a role is limited by labels
# web_names: [ha.example.org]      # names of the web console, besides the node name and addresses
# notify: /etc/clusterd/notify     # for alarms and events; see /usr/share/doc/clusterd/examples/notify
# notify_commands: false           # also run it for the commands of operators
# min_free_space: 50GiB            # the limit for an alarm; by default it depends on the file system
# watchdog_device: /dev/watchdog   # for self-fencing; `clusterctl cluster setup` adds this key

# TLS and passwords for the web console and the metrics, in the format of the Prometheus exporters:
#   web_config: /etc/clusterd/web-config.yml

# The secret that a reverse proxy sends with each user; see "Single sign-on" in the manual:
#   web_proxy_secret_file: /etc/clusterd/proxy-secret
#   web_proxy_groups: { platform: { role: administrator }, staff: { role: reader } }

# The bearer token that enables the webhook for Alertmanager, in a file with the mode 0600:
#   alert_token_file: /etc/clusterd/alert-token
