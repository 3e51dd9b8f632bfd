#!/usr/bin/python3
# ctest: full timeout=2400
"""NFS with root_squash gets its heartbeat without a key (rule R38), on hosts with armed watchdogs.

A cluster network that fails for three leases resets no host, and a host that loses only the storage
is emptied. The hosts are emulated, and reach Linux's NFS server over a network of its own.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import network, nfs  # noqa: E402
from clusterlab.lean_lab import DEADLINE, TIMERS  # noqa: E402
from clusterlab.notices import has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.topology import RING_LINKS  # noqa: E402
from clusterlab.view import events, last_event, wait_armed  # noqa: E402
from clusterlab.wait import holds_for  # noqa: E402

LEASE = 30  # seconds; the emulator can stall a host for a good part of the default
STORAGE_LINK = "c"  # the names of the hosts resolve to it
WATCHDOG = f"""
if [ $(hostname) != {nfs.SERVER} ]; then
  echo 'watchdog_device: /dev/watchdog' >>/etc/clusterd/clusterd.yaml
  echo 'arm_watchdog: auto' >>/etc/clusterd/clusterd.yaml
  modprobe i6300esb; systemctl start clusterd-watchdog
fi"""


class Lab(nfs.NfsLab):
    def start_cluster(self, script, node_keys):
        super().start_cluster(WATCHDOG + script, node_keys)
        self.apply(cluster={
            "name": self.cluster.topology.prefix, "timers": TIMERS,
            "migration": {"transport": "tcp"}, "conditions": {"storage_loss_timeout": "30s"},
            "fencing": {"after_fence": "stay_off", "startup_wait": "15m",
                        "watchdog": {"lease": f"{LEASE}s"}, "allow_unsafe_watchdog": True}})


def body(scenario):
    lab = Lab(scenario, nfs.Server(root_squash=True, lease=LEASE))
    with lab.records:
        lab.start()
        check_heartbeat(lab)
        fail_cluster_network(lab)
        lose_storage(lab)
        lab.records.check()


def check_heartbeat(lab):
    lab.scenario.step("root is squashed, and both hosts write heartbeats as QEMU's user")
    for node in lab.workers:
        node.shell(f"if touch {nfs.DIRECTORY}/by-root; then exit 1; fi")
    lab.wait(lambda: [node["name"] for node in lab.status()["nodes"] for storage in node["storages"]
                      if storage["name"] == nfs.DIRECTORY and not storage["lost"]]
             == list(nfs.WORKERS), "both hosts have a heartbeat")
    lab.wait(lambda: lab.server_node.shell(
        f"stat -c %U:%s {nfs.EXPORT}/.clusterd-heartbeat-* || true").split()
        == [f"libvirt-qemu:{1 << 20}"], "the heartbeat file belongs to QEMU's user")
    wait_armed(lab.cluster, nfs.SERVER, DEADLINE)
    alarms = lab.status()["alarms"]
    expect(not has(alarms, "heartbeat_write_failed"), f"no heartbeat fails: {alarms}")


def fail_cluster_network(lab):
    lab.scenario.step(f"the cluster network fails for three leases of {LEASE} s")
    nodes = lab.cluster.nodes
    since = last_event(lab.cluster, nfs.SERVER)
    network.partition(lab.cluster.topology, [[name] for name in nodes], RING_LINKS)
    holds_for(lambda: all(node.powered for node in nodes.values()), 3 * LEASE,
              "no host is reset", 1.0)
    expect(not lab.status()["nodes"], "no node has quorum")
    lab.wait_write()
    lab.cluster.heal()
    for node in lab.workers:
        lab.boot(node)
    found = select(events(lab.cluster, nfs.SERVER, since), "fence_started", "node_dead")
    expect(not found and lab.records.boots() == 1, f"the guest has kept running: {found}")


def lose_storage(lab):
    home, other = lab.pair
    lab.scenario.step(f"{home.name} loses only the storage")
    since, lost = last_event(lab.cluster, other.name), lab.records.now()
    network.partition(lab.cluster.topology, [[home.name], [nfs.SERVER]], [STORAGE_LINK])
    lab.wait_dead(home)
    lab.first_write(lost)
    recorded = events(lab.cluster, other.name, since)
    expect(has(recorded, "fence_started_storage_loss", node=home.name) and lab.home is other,
           f"{home.name} was fenced for its storage, and the VM runs on {other.name}: {recorded}")


if __name__ == "__main__":
    run(body, **nfs.LAB)
