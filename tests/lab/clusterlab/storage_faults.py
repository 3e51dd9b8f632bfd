"""The faults that heartbeats must withstand on a storage server of storage_servers.py (R20, R38).

The lab has three nodes with watchdogs and no fence devices, and vm1 runs on n1.
"""

import time

from .notices import has
from .scenario import expect
from .storage_servers import ADDRESS
from .view import events, last_event, status, wait_armed, wait_online, wait_vms
from .wait import holds_for, wait_until
from .watchdog import Watchdog

LEASE, TIMEOUT = 12.0, 3.0
DEADLINE = 120.0
# The arguments of declarations.write. The delays are the lowest that clusterd accepts.
LAB = {"workers": ["n1"], "backup": "n3", "vms_per_node": 1,
       "watchdog": f"{{ lease: {LEASE:g}s, timeout: {TIMEOUT:g}s }}",
       "timers": "{ qemu_hang_timeout: 45s }",
       "settings": "conditions: { storage_loss_timeout: 30s }"}


def start_watchdogs(cluster):
    for node in cluster.nodes.values():
        Watchdog(node).start(TIMEOUT)


def wait_protected(cluster, storage):
    """Waits until `storage` has the only heartbeats, carries every lease, and the reserve holds."""
    def is_protected():
        found = status(cluster, "n2")
        return found["cluster"]["reserve"]["ok"] and all(
            [one["name"] for one in node["storages"]] == [storage]
            and not node["storages"][0]["problem"]
            and node["watchdog"]["storage_path"] for node in found["nodes"])
    wait_armed(cluster, "n2")
    wait_until(is_protected, DEADLINE, f"{storage} carries every lease", 0.5)


def fail_cluster_network(scenario):
    cluster = scenario.cluster
    scenario.step("the cluster network fails for three leases")
    before = cluster.qemu_pids()

    def is_undisturbed():
        are_on = all(node.powered for node in cluster.nodes.values())
        return are_on and cluster.qemu_pids() == before
    cluster.partition(*([name] for name in cluster.nodes))
    holds_for(is_undisturbed, 3 * LEASE, "no host is reset", 0.5)
    cluster.heal()
    wait_online(cluster)
    holds_for(is_undisturbed, 2 * TIMEOUT, "no host is reset", 0.5)


def lose_storage(scenario, records, storage):
    cluster = scenario.cluster
    scenario.step("n1 loses only the storage: it is reset, and vm1 writes on n3")
    since, begin = last_event(cluster, "n2"), time.monotonic()
    cluster.node("n1").run(["nft", "-f", "-"], stdin_text=(
        "table ip storage { chain out { type filter hook output priority 0;"
        f" ip daddr {ADDRESS} drop; }}; }}\n"))
    wait_until(lambda: not cluster.node("n1").powered, DEADLINE, "n1 is off", 0.5)
    wait_vms(cluster, "n2", {"vm1": "n3"}, DEADLINE)
    written = records.wait_new_boot("vm1", after=begin, deadline=DEADLINE)
    scenario.measured("vm1 writes again after", written - begin)
    recorded = events(cluster, "n2", since)
    expect(has(recorded, "storage_lost", node="n1", storage=storage)
           and not any(has(recorded, "storage_lost", node=name) for name in ("n2", "n3")),
           f"only n1 has lost it: {recorded}")
    expect(has(recorded, "death_by_watchdog"), f"the watchdog confirmed the death: {recorded}")
