#!/usr/bin/python3
"""`clusterctl doctor` checks a real Corosync, and clusterd rejects unsafe quorum options (rule R8).

Four nodes without a quorum device cause only a warning. When n4 boots with last_man_standing,
`doctor` reports a problem, clusterd exits there, and the other nodes continue. Finally all nodes
boot without authentication: the cluster works, and `doctor` reports a problem.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.configs import corosync_conf  # noqa: E402
from clusterlab.notices import find, has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.view import doctor, status, wait_online  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

CONF = "/etc/corosync/corosync.conf"


def body(scenario):
    cluster = scenario.cluster
    scenario.step("before `init`, the only problem is the missing cluster")
    code, checks = doctor(cluster, "n1")
    problems = with_result(checks, "problem")
    expect(code == 1 and len(problems) == 1 and has(problems, "waiting_for_init"),
           f"exit code {code}: {problems}")

    scenario.step("nodes without a fence device are a problem")
    cluster.ctl("n1", "init", cluster.topology.prefix)
    wait_online(cluster)
    code, checks = doctor(cluster, "n1")
    problems = [notice["code"] for notice in with_result(checks, "problem")]
    expect(code == 1 and problems == ["alarm_no_fence_device"] * 4, f"exit code {code}: {checks}")

    scenario.step("a working cluster has only warnings")
    cluster.declare(workers=[])
    wait_until(lambda: all(node["fenceable"] for node in status(cluster, "n1")["nodes"]), 60.0,
               "every fence device has responded", 0.25)
    code, checks = doctor(cluster, "n1")
    expect(code == 0, f"doctor finds no problem: {checks}")
    warnings = with_result(checks, "warning", "corosync")
    expect(has(warnings, "corosync_even_nodes", nodes=4), f"no quorum device: {warnings}")
    passed = with_result(checks, "ok")
    expect(has(passed, "corosync_links_ok", links=2), f"two links: {passed}")
    expect(has(passed, "isolation_freezes_node"), f"an isolated node keeps its VMs: {passed}")
    expect(has(passed, "corosync_detection_time"), f"the detection time is shown: {passed}")

    scenario.step("a libvirt socket that every user can open is reported")
    expect(not has(checks, "doctor_libvirt_socket_exposed"), f"no socket is exposed: {checks}")
    cluster.node("n1").run(["chmod", "o+rw", "/run/libvirt/libvirt-sock-ro"])
    exposed = find(doctor(cluster, "n1")[1], "doctor_libvirt_socket_exposed")
    expect([check["result"] for check in exposed] == ["warning"], f"one warning: {exposed}")

    scenario.step("n4 boots with last_man_standing: clusterd does not run there")
    node = cluster.node("n4")
    node.shutdown()
    edit(node.disk(CONF), "quorum {\n",
         "quorum {\n    wait_for_all: 1\n    last_man_standing: 1\n")
    node.boot()
    wait_until(lambda: has(with_result(doctor(cluster, "n4")[1], "problem", "corosync"),
                           "corosync_unsafe_option", option="last_man_standing"),
               30.0, "doctor on n4 reports the option")
    expect(doctor(cluster, "n4")[0] == 1, "doctor exits with 1")
    wait_until(lambda: node.services()["clusterd"]["state"] == "backoff", 10.0,
               "clusterd exits immediately")
    cluster.wait_formed()
    members = status(cluster, "n1")["cluster"]["members"]
    expect(members == ["n1", "n2", "n3"], f"n4 is in the ring but is not a member: {members}")

    scenario.step("explicit settings override `secauth: on`: no authentication is a problem")
    for name in cluster.nodes:
        cluster.node(name).power_cut()
    for name in cluster.nodes:
        path = cluster.node(name).disk(CONF)
        write_file(path, corosync_conf(cluster.topology))
        edit(path, "crypto_cipher: aes256", "secauth: on\n    crypto_cipher: none")
        edit(path, "crypto_hash: sha256", "crypto_hash: none")
        cluster.node(name).boot()
    wait_online(cluster)
    code, checks = doctor(cluster, "n1")
    problems = [notice["code"] for notice in with_result(checks, "problem", "corosync")]
    expect(code == 1 and problems == ["corosync_not_authenticated"], f"exit code {code}: {checks}")


def with_result(checks, wanted_result, wanted_category=None):
    """Returns the notices of the checks that have this result, optionally in one category."""
    return [notice for result, category, notice in checks
            if result == wanted_result and wanted_category in (None, category)]


def edit(path, old, new):
    """Replaces the first `old` in a file by `new`; fails if the file does not contain it."""
    with open(path, encoding="utf-8") as file:
        text = file.read()
    expect(old in text, f"{path} contains {old!r}")
    write_file(path, text.replace(old, new, 1))


if __name__ == "__main__":
    run(body, guests=False)
