"""Reads what the cluster reports about fence devices and their fences."""

from .notices import select
from .view import DEADLINE, events, status, vms
from .wait import wait_until


def device_report(cluster, via, name):
    """Returns the entry of a fence device in `status --json`, or an empty dictionary."""
    return next((device for node in status(cluster, via)["nodes"]
                 for device in node["fence_devices"] if device["name"] == name), {})


def wait_verified(cluster, via, *names):
    """Waits until these devices have reported their running nodes as on."""
    for name in names:
        wait_until(lambda device=name: device_report(cluster, via, device).get("verified"),
                   DEADLINE, f"{name} is verified")


def wait_fence_result(cluster, via, since, deadline=2 * DEADLINE):
    """Returns the first event after `since` that confirms a death or reports a failed fence."""
    def results():
        return select(events(cluster, via, since), "node_dead", "fence_failed")
    wait_until(results, deadline, "a fence ends", 0.5)
    return results()[0]


def wait_moved(cluster, via, vm, away_from):
    """Waits until a VM runs on any other node. Returns the elapsed seconds."""
    def has_moved():
        report = vms(cluster, via).get(vm, {})
        return report.get("state") == "running" and report["node"] != away_from
    return wait_until(has_moved, DEADLINE, f"{vm} runs on another node than {away_from}")
