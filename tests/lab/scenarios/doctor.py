#!/usr/bin/python3
"""`clusterctl doctor` checks a real Corosync, and clusterd rejects unsafe quorum options (rule R8).

Four nodes without a quorum device cause only a warning. When n4 boots with last_man_standing,
`doctor` reports a problem, clusterd exits there, and the other nodes continue. Finally all nodes
boot without authentication: the cluster works, and `doctor` reports a problem.

In between, the daemon and `doctor` must notice a libvirt that does not call the hook (rule R23).
"""

import json
import os
import signal
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import bare_guest  # noqa: E402
from clusterlab.configs import corosync_conf  # noqa: E402
from clusterlab.notices import find, has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.view import doctor, status, wait_online  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402

CONF = "/etc/corosync/corosync.conf"
HOOKS = "/etc/libvirt/hooks/qemu.d"
DOMAIN = ("<domain type='qemu'><name>bare</name><memory unit='MiB'>16</memory>"
          "<os><type>hvm</type></os></domain>")


def body(scenario):
    cluster = scenario.cluster
    scenario.step("before `init`, the only problem is the missing cluster")
    wait_until(lambda: has(doctor(cluster, "n1")[1], "waiting_for_init"), 30.0, "n1 awaits `init`")
    code, checks = doctor(cluster, "n1")
    problems = with_result(checks, "problem")
    expect(code == 1 and len(problems) == 1 and has(problems, "waiting_for_init"),
           f"exit code {code}: {problems}")

    scenario.step("nodes without a fence device are a problem")
    cluster.init()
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

    check_pools(scenario)
    check_hook(scenario)
    check_status_files(scenario)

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


def check_pools(scenario):
    scenario.step("a volume needs a heartbeat device only if its pool has block devices")
    cluster, folder = scenario.cluster, scenario.cluster.topology.directory
    write_file(f"{folder}/volume.xml", bare_guest.domain_xml(
        "<disk type='volume'><source pool='vms' volume='one'/><target dev='vda'/></disk>"))
    write_file(f"{folder}/volume.yaml",
               json.dumps({"vms": {"vm1": {"domain": "volume.xml", "state": "stopped"}}}))
    cluster.ctl("n1", "apply", "-f", f"{folder}/volume.yaml")
    for kind in ("dir", "logical"):
        cluster.node("n1").run(["virsh", f"pool-define-as vms {kind} --target /dev/vms"])
        checks = doctor(cluster, "n1")[1]
        expect(has(checks, "config_heartbeat_missing") == (kind == "logical"), f"{kind}: {checks}")
        cluster.node("n1").run(["virsh", "pool-undefine", "vms"])
    cluster.ctl("n1", "delete", "vm", "vm1")


def check_hook(scenario):
    cluster = scenario.cluster
    node = cluster.node("n1")
    scenario.step("another hook that rejects the probe does not hide that of clusterd")
    add_hook(node, "zz-picky", "cat >/dev/null; exit 1")
    expect_check(cluster, "ok", "doctor_hook_installed")
    node.run(["rm", f"{HOOKS}/zz-picky"])

    scenario.step("a hook that is installed after libvirt has started counts only after a reload")
    node.run(["mv", f"{HOOKS}/clusterd", "/etc/libvirt/real-hook"])
    wait_excluded(cluster, True)
    restart_libvirt(node)
    add_hook(node, "clusterd", '[ -e /run/bypass ] || exec /etc/libvirt/real-hook "$@"; cat >&2')
    expect_check(cluster, "problem", "doctor_hook_not_called")
    wait_excluded(cluster, True)
    holds_for(lambda: is_excluded(cluster), 11.0, "n1 stays excluded for two checks", 1.0)
    node.kill_service("libvirtd", signal.SIGHUP)
    wait_excluded(cluster, False)
    expect_check(cluster, "ok", "doctor_hook_installed")

    scenario.step("a restart of libvirt repeats the check, although the hook's file is unchanged")
    node.run(["touch", "/run/bypass"])
    restart_libvirt(node)
    # The restart itself excludes n1 briefly. Only the probe's error names its missing disk.
    wait_until(lambda: "clusterd-hook-was-not-called" in str(status(cluster, "n2")["alarms"]),
               60.0, "the probe of n1 has failed", 0.5)
    node.run(["rm", "/run/bypass"])
    wait_excluded(cluster, False)


def check_status_files(scenario):
    scenario.step("a status file of an unknown form excludes the node, and a known one does not")
    node = scenario.cluster.node("n1")
    for job, excluded in (("task", True), ("job", False)):
        add_hook(node, "aa-future", "cat >/dev/null; [ $2 != started ] || "
                 f"sed -i 's/<job /<{job} /' /run/libvirt/qemu/$1.xml")
        node.run(["virsh", "create", "--paused", "/dev/stdin"], stdin_text=DOMAIN, timeout=60.0)
        node.run(["virsh", "destroy", "bare"])
        wait_excluded(scenario.cluster, excluded)


def add_hook(node, name, script):
    node.run(["install", "/dev/stdin", f"{HOOKS}/{name}"], stdin_text=f"#!/bin/sh\n{script}\n")


def restart_libvirt(node):
    starts = node.services()["libvirtd"]["starts"]
    node.kill_service("libvirtd")
    wait_until(lambda: node.services()["libvirtd"]["starts"] > starts
               and node.run(["virsh", "version"], check=False).returncode == 0,
               60.0, "libvirt has restarted", 0.25)


def expect_check(cluster, result, code):
    checks = doctor(cluster, "n1")[1]
    expect(has(with_result(checks, result), code), f"doctor reports {code}: {checks}")


def is_excluded(cluster):
    return has(status(cluster, "n2")["alarms"], "alarm_node_cannot_start_vms", node="n1")


def wait_excluded(cluster, excluded):
    wait_until(lambda: is_excluded(cluster) == excluded, 60.0,
               "n1 starts no VMs" if excluded else "n1 can start VMs", 0.5)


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
