"""Ordinary outages of hosts in the tier `namespaces`: shutdowns, late storage and closed ports."""

import os

# QEMU's defaults, migration_port_min and migration_port_max in libvirt's qemu.conf.
MIGRATION_PORTS = "49152-49215"


def shut_down(cluster, name, drain=True):
    """Shuts a host down in order, and returns when it is off. With `drain`, it first runs the
    command of clusterd-drain.service, whose result does not affect the shutdown."""
    if drain:
        cluster.ctl_result(name, "--timeout", "600", "node", "drain", "--for-shutdown", timeout=620)
    cluster.node(name).shutdown()


def pull_cords(cluster, name):
    """Cuts all power of a host, so that its BMC fails with it. This works in every tier."""
    cluster.bmc(name).stop()
    cluster.node(name).power_cut()


def plug_cords(cluster, name):
    """Undoes pull_cords, and boots the host without waiting for it."""
    cluster.node(name).boot()
    cluster.bmc(name).start()


def close_migration_ports(cluster, name, action="reject with tcp reset"):
    """Makes the node refuse or "drop" the data connections of migrations until its next boot. Its
    libvirt and its Corosync remain reachable."""
    rules = ("table inet closed_ports { chain input { type filter hook input priority 0; "
             f"tcp dport {MIGRATION_PORTS} {action}; }}; }}")
    cluster.node(name).run(["nft", "-f", "-"], stdin_text=rules)


def open_migration_ports(cluster, name):
    cluster.node(name).run(["nft", "delete", "table", "inet", "closed_ports"])


class MountedStorage:
    """The shared directory below a mount point, `path`. A node loses the mount with its power, and
    has it again only after `mount`."""

    def __init__(self, cluster):
        self._cluster = cluster
        self.path = os.path.join(cluster.topology.directory, "pool")
        os.mkdir(self.path)
        self.mount(*cluster.nodes)

    def mount(self, *names):
        for name in names:
            self._cluster.node(name).run(
                ["mount", "--bind", self._cluster.topology.shared_directory, self.path])
