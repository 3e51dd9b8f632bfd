# Settings of this host's daemon. Every key has a default, shown here; the file may be absent.
# Changes count at the next start: systemctl restart clusterd (VMs run on).

# libvirt_uri: qemu:///system
# virt_type: kvm          # qemu where KVM does not work: what CPUs libvirt is asked about
# metrics_listen: 127.0.0.1:9465
# web_listen: 127.0.0.1:9466   # the web page, which only reads; none: no page
# web_names: [ha.example.org]  # what browsers call it, beside addresses and the node's name
# state_dir: /var/lib/clusterd
# run_dir: /run/clusterd
# boot_id_file: /proc/sys/kernel/random/boot_id
# machine_id_file: /etc/machine-id
# notify: /etc/clusterd/notify     # run for each event; /usr/share/doc/clusterd/examples/notify
# watchdog_device: /dev/watchdog   # resets this host with on_quorum_loss: self_fence; not set: none
# evidence_size: 256MiB   # of state_dir/evidence: what guests looked like before they were stopped; 0MiB: none
# recording_size: 64MiB   # of state_dir/recording, for replay after an incident; 0MiB: none

# TLS and passwords for the web page and the metrics, in the format of Prometheus' exporters:
#   web_config: /etc/clusterd/web-config.yml
