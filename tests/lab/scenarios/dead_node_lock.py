#!/usr/bin/python3
# ctest: full
"""The restic lock of a dead node is removed although its host name has a domain. The locks of
other hosts with similar names stay. No guest runs."""

import os
import signal
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, view  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 60.0


def locks_of(vault):
    return set(os.listdir(os.path.join(vault.location, "locks")))


def hold_lock(vault, node, *prefix):
    """Returns a restic that has a lock until its input is closed."""
    process = node.popen([*prefix, "restic", "--no-cache", "--repo", vault.location,
                          "--password-file", vault.password_file, "backup", "--stdin"],
                         stdin=subprocess.PIPE, stdout=subprocess.DEVNULL)
    wait_until(lambda: any(len(name) == 64 for name in locks_of(vault)), DEADLINE,
               "restic has its lock", 0.2)
    return process


def body(scenario):
    cluster = scenario.cluster
    vault = backups.Repository(cluster)
    victim = cluster.node("n3")
    victim.run(["hostname", "n3.example.com"])
    victim.hold_service("clusterd", signal.SIGTERM)
    victim.release_service("clusterd")
    vault.create()
    cluster.initialize(workers=[], sections=backups.section([vault]))
    view.wait_online(cluster)

    scenario.step("a node dies while its restic has a lock")
    with hold_lock(vault, victim):
        cluster.ctl("n1", "node", "fence", "n3", "--force", timeout=DEADLINE)
        wait_until(lambda: view.node_state(cluster, "n1", "n3") == "dead", DEADLINE, "n3 is dead",
                   0.5)
    expect(locks_of(vault), "the lock has not outlived its node")
    backups.require(cluster, "n1", "prune", vault.name)
    expect(not locks_of(vault), "the lock remains")

    for host in ("n3", "n3.example.org"):
        scenario.step(f"the lock of another cluster's host {host} stays")
        with hold_lock(vault, cluster.node("n2"), "unshare", "--uts", "sh", "-c",
                       'hostname "$0" && exec "$@"', host) as process:
            held = locks_of(vault)
            reply = backups.command(cluster, "n1", "prune", vault.name)
            expect(reply.final["job"]["result"]["error"] == "repository_locked"
                   and locks_of(vault) == held, f"the prune: {reply}")
            process.communicate(b"data", DEADLINE)


if __name__ == "__main__":
    run(body, node_count=3, programs={"restic": "restic"})
