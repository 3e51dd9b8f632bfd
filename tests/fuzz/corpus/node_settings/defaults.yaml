# Settings of this host's daemon. Every key has a default, shown here; the file may be absent.
# Changes count at the next start: systemctl restart clusterd (VMs run on).

libvirt_uri: qemu:///system
virt_type: qemu
metrics_listen: 127.0.0.1:9465
web_listen: 127.0.0.1:9466
web_names: [ha.example.org]
state_dir: /var/lib/clusterd
run_dir: /run/clusterd
boot_id_file: /proc/sys/kernel/random/boot_id
machine_id_file: /etc/machine-id
