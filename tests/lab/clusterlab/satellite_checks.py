"""The checks and faults that the tests of satellites share. `via` is the name of a voter."""

import concurrent.futures
import contextlib

from .notices import select
from .scenario import expect
from .view import DEADLINE, disruptions, events, last_event, node_state, status, wait_online
from .wait import holds_for, wait_until

ABSENT = ("lost", "dead")
PAST_TIMEOUT = 6.0  # seconds; a silent satellite is lost after 4 s (R41)
PAST_QUORUM = 12.0  # seconds; a satellite without a relay is quorate for 10 s (R40)


def wait_fenceable(cluster, via, deadline=DEADLINE):
    """Waits until the fence device of every node is verified. Only then does "off" count (R18)."""
    def verified():
        nodes = status(cluster, via)["nodes"]
        return nodes and all(node["fenceable"] for node in nodes)
    wait_until(verified, deadline, "every fence device is verified", 0.5)


def keep_power(cluster, seconds, names=None):
    """Raises NoLongerTrue if one of these nodes (default: all) is powered off within `seconds`."""
    nodes = [cluster.node(name) for name in names or cluster.nodes]
    holds_for(lambda: all(node.powered for node in nodes), seconds, "no node is fenced", 0.2)


@contextlib.contextmanager
def harmless(cluster, via="n1", deadline=DEADLINE):
    """Requires that all nodes are online after the block, that none was lost or fenced, and that no
    VM was started or stopped. The block must end its faults."""
    since, before = last_event(cluster, via), cluster.qemu_pids()
    yield
    wait_online(cluster, deadline=deadline)
    found = disruptions(cluster, via, since)
    expect(not found, f"no node and no VM was affected: {found}")
    expect(cluster.qemu_pids() == before, "every guest keeps its process")


def wait_absent(cluster, via, name, deadline=DEADLINE):
    """Waits until a node is lost or dead. One without VMs need not be confirmed dead."""
    wait_until(lambda: node_state(cluster, via, name) in ABSENT, deadline, f"{name} is absent", 0.5)


def deaths_since(cluster, via, since):
    """Returns the events node_dead after the sequence number `since`."""
    return select(events(cluster, via, since), "node_dead")


def restart_voters(cluster, deadline=DEADLINE):
    """Cuts the power of all voters, which must run no VM, until the satellites have lost quorum.
    Requires that all nodes return, and that no node is fenced and no VM is started or stopped."""
    since, before = last_event(cluster, "n1"), cluster.qemu_pids()
    voters = [cluster.node(name) for name in cluster.voters]
    with concurrent.futures.ThreadPoolExecutor(len(voters)) as pool:
        list(pool.map(lambda node: node.power_cut(), voters))
        for name in cluster.satellites:
            wait_until(lambda n=name: status(cluster, n)["cluster"]["quorate"] is False, deadline,
                       f"{name} is not quorate")
        keep_power(cluster, PAST_TIMEOUT, cluster.satellites)
        list(pool.map(lambda node: node.boot(), voters))
    wait_online(cluster, deadline=deadline)
    keep_power(cluster, PAST_TIMEOUT)
    history = events(cluster, "n1", since)
    found = select(history, "fence_started", "vm_starting", "vm_stopping", "vm_failed") + [
        event for event in select(history, "node_dead") if event["node"] in cluster.satellites]
    expect(not found, f"no satellite and no VM was affected: {found}")
    expect(cluster.qemu_pids() == before, "every guest keeps its process")
