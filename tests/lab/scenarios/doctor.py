#!/usr/bin/python3
"""What `clusterctl doctor` says of a real Corosync, and that clusterd does not run with a setting
that changes majorities behind its back (protocol R8).

The lab's four nodes have no arbiter: that is weak, and no problem. n4 boots with last_man_standing:
the doctor calls it a problem, clusterd there ends, and the others go on. Finally all nodes boot
without authentication: the cluster works, and the doctor reports a problem.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.configs import corosync_conf  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.view import doctor, status, wait_online  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

CONF = "/etc/corosync/corosync.conf"


def body(scenario):
    cluster = scenario.cluster
    scenario.step("before the cluster is founded: one problem, and it says what to do")
    code, checks = doctor(cluster, "n1")
    told = [text for verdict, _, text in checks if verdict == "problem"]
    expect(code == 1 and len(told) == 1 and "clusterctl init" in told[0], f"{code}: {told}")

    scenario.step("a cluster that works: warnings only")
    cluster.ctl("n1", "init", "lab")
    wait_online(cluster)
    code, checks = doctor(cluster, "n1")
    weak = [text for verdict, about, text in checks if (verdict, about) == ("warning", "corosync")]
    expect(code == 0, f"no problem: {checks}")
    expect(any("without an arbiter" in text for text in weak), f"four without an arbiter: {weak}")
    good = [text for verdict, _, text in checks if verdict == "ok"]
    expect(any("2 links" in text for text in good), f"two links: {good}")
    expect(any("loses the others, its VMs run on" in text for text in good), f"cut off: {good}")
    scenario.step("    " + next(text for text in good if "out of the ring after" in text))

    scenario.step("a libvirt socket that every user can open is reported")
    expect(not any(about == "libvirt" for _, about, _ in checks), f"closed sockets: {checks}")
    cluster.node("n1").run(["chmod", "o+rw", "/run/libvirt/libvirt-sock-ro"])
    found = [verdict for verdict, about, _ in doctor(cluster, "n1")[1] if about == "libvirt"]
    expect(found == ["warning"], f"one open socket: {found}")

    scenario.step("n4 boots with last_man_standing: clusterd does not run there")
    node = cluster.node("n4")
    node.shutdown()
    edit(node.disk(CONF), "quorum {\n",
         "quorum {\n    wait_for_all: 1\n    last_man_standing: 1\n")
    node.boot()
    wait_until(lambda: "last_man_standing" in refused(cluster, "n4"), 30.0,
               "the doctor on n4 names it")
    expect(doctor(cluster, "n4")[0] == 1, "it is a problem")
    wait_until(lambda: node.services()["clusterd"]["state"] == "backoff", 10.0,
               "clusterd ends at once")
    cluster.wait_formed()
    members = status(cluster, "n1")["cluster"]["members"]
    expect(members == ["n1", "n2", "n3"], f"its Corosync is in the ring, but no member: {members}")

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
    problems = [about for verdict, about, _ in checks if verdict == "problem"]
    expect(code == 1 and problems.count("corosync") == 1, f"{code}: {checks}")


def refused(cluster, name):
    """What the doctor calls a problem of Corosync, in one text."""
    return " ".join(text for verdict, about, text in doctor(cluster, name)[1]
                    if (verdict, about) == ("problem", "corosync"))


def edit(path, old, new):
    """Replaces the first `old` in a file by `new`; fails if the file does not contain it."""
    with open(path, encoding="utf-8") as file:
        text = file.read()
    expect(old in text, f"{path} contains {old!r}")
    write_file(path, text.replace(old, new, 1))


if __name__ == "__main__":
    run(body, guests=False)
