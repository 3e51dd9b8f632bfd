"""Faults that all nodes of a lab share."""

import contextlib

from .wait import wait_until


@contextlib.contextmanager
def crashing_daemons(cluster, life_seconds=0.5):
    """Within the block, every daemon is killed `life_seconds` after each start."""
    with _released(cluster):
        for node in cluster.nodes.values():
            node.crash_service("clusterd", life_seconds)
        yield


@contextlib.contextmanager
def daemons_down(cluster):
    """Kills all daemons, and keeps them down within the block."""
    with _released(cluster):
        for node in cluster.nodes.values():
            node.hold_service("clusterd")
        for node in cluster.nodes.values():
            wait_until(lambda n=node: _ends_daemon(n), 10.0, f"the daemon of {node.name} is held")
        yield


def restart_service(cluster, service):
    """Kills a service such as "heartbeat" or "watchdog" on all nodes, which then restart it."""
    for node in cluster.nodes.values():
        node.kill_service(service)


def reboot_switch(cluster, seconds, late_node, late_seconds, wait):
    """Isolates every node for `seconds`, and `late_node` for `late_seconds` more.

    `wait(seconds)` passes the time. The storage and the BMCs remain reachable.
    """
    cluster.partition(*([name] for name in cluster.nodes))
    wait(seconds)
    cluster.partition([late_node], [name for name in cluster.nodes if name != late_node])
    wait(late_seconds)
    cluster.heal()


def _ends_daemon(node):
    """hold_service misses a daemon that init is just starting."""
    node.kill_service("clusterd")
    return node.services()["clusterd"]["state"] == "held"


@contextlib.contextmanager
def _released(cluster):
    try:
        yield
    finally:
        for node in cluster.nodes.values():
            node.release_service("clusterd")
