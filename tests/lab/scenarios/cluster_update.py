#!/usr/bin/python3
# ctest: full timeout=1500
"""`cluster update` reboots three hosts, while a client holds one TCP connection to a guest.

The hosts boot systemd and run a real sshd. Later updates stop at a command that fails and at a host
that does not return, lose their client, and are resumed from another node and from a workstation.
"""

import json
import os
import signal
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import hosts, network, system  # noqa: E402
from clusterlab.capabilities import HOST_PROGRAMS  # noqa: E402
from clusterlab.cluster import Reply  # noqa: E402
from clusterlab.connection_watch import PORT, SERVER, ConnectionWatch  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.guests import Guest  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.tutorial import VM, Tutorial  # noqa: E402
from clusterlab.view import (  # noqa: E402
    disruptions, last_event, node_state, status, vms, wait_agents, wait_armed, wait_vms)
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 600.0
UPDATE = ("cluster", "update")
# Each host logs its name and the VMs that it still runs.
LOG = f'echo $(hostname) $(virsh list --name) >>{hosts.SHARED}/updated'
INSTALL = f"""{LOG}
dpkg -i {hosts.PACKAGES}/*.deb || exit
if [ $(hostname) = n2 ]; then touch /boot/vmlinuz-99; else touch /run/reboot-required; fi"""
POWER_OFF_AT_REBOOT = """cd /run/systemd/system; mkdir systemd-reboot.service.d
printf '[Unit]\\nSuccessAction=poweroff-force\\n' >systemd-reboot.service.d/off.conf
systemctl daemon-reload"""


class Workstation:
    """A machine outside the cluster, whose SSH configuration knows the hosts."""

    def __init__(self, cluster):
        lab = cluster.topology.directory
        self._enter = network.enter(cluster.topology.switch_namespace)
        self._path = f"{lab}/workstation:{cluster.topology.bin_directory}:{hosts.PATH}"
        system.write_file(f"{lab}/workstation/config", hosts.SSH_CLIENT + "".join(
            f"Host {name}\nHostName {node.plan.address('c')}\n"
            for name, node in cluster.nodes.items()))
        system.write_file(f"{lab}/workstation/ssh", "#!/bin/sh\nexec /usr/bin/ssh"
                          f' -F {lab}/workstation/config -i {lab}/ssh_key "$@"\n', mode=0o755)

    def popen(self, argv, **options):
        return subprocess.Popen([*self._enter, "env", f"PATH={self._path}", *argv], **options)

    def start_update(self, via, *words):
        return self.popen(["clusterctl", "--json", "--yes", "--host", via, *UPDATE, *words],
                          stdout=subprocess.PIPE, text=True)


def body(scenario):
    cluster = scenario.cluster
    tutorial, workstation = Tutorial(scenario), Workstation(cluster)
    with scenario.witness() as witness:
        tutorial.prepare(migratable=True, watchdogs=True)
        tutorial.follow(until="Check the cluster")
        wait_armed(cluster, "n1")
        check_plan(scenario)
        since = last_event(cluster, "n1")
        with ConnectionWatch(workstation, start_echo_server(cluster, workstation)) as watch:
            reboot_all(scenario)
            failed_command(scenario)
            lost_client(scenario, workstation)
            lost_host(scenario, workstation)
        expect(watch.longest_wait is not None, "the client's connection has survived")
        scenario.measured("the client has waited for a reply at most", watch.longest_wait)
        # A new boot is recorded as the death of the previous one.
        found = disruptions(cluster, "n1", since) - {"node_dead"}
        expect(not found, f"nothing was lost, fenced, started or stopped: {found}")
        expect(not any(watchdog.resets() for watchdog in tutorial.watchdogs.values()),
               "no host was reset")
    scenario.require_no_duplicates(witness)


def start_echo_server(cluster, workstation):
    """Returns the guest's address once the workstation can connect to it."""
    address = Guest(VM, 0, "").address
    wait_agents(cluster, {VM: "n1"}, interval=1.0)
    in_guest(cluster, VM, SERVER)
    connect = [sys.executable, "-c",
               f"import socket; socket.create_connection(('{address}', {PORT}), 2)"]
    wait_until(lambda: workstation.popen(connect, stderr=subprocess.DEVNULL).wait() == 0, 60.0,
               "the guest accepts connections")
    return address


def update(cluster, via, *words):
    return cluster.ctl_json(via, "--yes", *UPDATE, *words, timeout=DEADLINE)


def reply_of(process):
    output, _ = process.communicate(timeout=DEADLINE)
    return Reply(process.returncode, [json.loads(line) for line in output.splitlines()], "")


def expect_result(reply, code, **phases):
    """Checks the exit code, and the phases of the nodes in the order of their update."""
    found = [(node["name"], node["phase"]) for node in reply.final.get("nodes", [])]
    expect(reply.returncode == code and found == list(phases.items()),
           f"the update exits with {code} and {phases}: {reply}")


def boots(cluster):
    return {name: node.boot_id for name, node in cluster.nodes.items()}


def logged(cluster):
    """Returns the lines that LOG has written."""
    with open(f"{cluster.topology.shared_directory}/updated", "a+", encoding="ascii") as file:
        file.seek(0)
        return file.read().splitlines()


def check_plan(scenario):
    scenario.step("a dry run shows the order, and an update needs a confirmation")
    cluster = scenario.cluster
    expect_result(update(cluster, "n2", "--run", LOG, "--dry-run"), 0,
                  n1="pending", n3="pending", n2="pending")
    for code, words in (("update_not_confirmed", ["--run", LOG]), ("unknown_node", ["n4"]),
                        ("update_none", ["--resume"])):
        reply = cluster.ctl_json("n1", *UPDATE, *words, timeout=DEADLINE)
        expect(reply.rejected(code), f"{words} is rejected with {code}: {reply}")
    expect(not logged(cluster), "the command has not run")


def reboot_all(scenario):
    scenario.step("n1 installs the packages on all hosts and reboots them, itself last")
    cluster = scenario.cluster
    before = boots(cluster)
    with cluster.node("n1").rebooting():
        reply = update(cluster, "n1", "--run", INSTALL)
        expect_result(reply, 4, n2="done", n3="done", n1="updated")
        expect(reply.has("update_continues_after_boot", node="n1"), f"n1 continues later: {reply}")
    scenario.step("n1 undrains itself after its boot, and its VM returns")
    wait_vms(cluster, "n2", {VM: "n1"}, DEADLINE / 2)
    expect_result(update(cluster, "n2", "--resume"), 0, n1="done", n3="done", n2="done")
    expect(logged(cluster) == ["n2", "n3", "n1"], f"each empty host once: {logged(cluster)}")
    expect(not before.items() & boots(cluster).items(), "all hosts have rebooted")
    nodes = status(cluster, "n2")["nodes"]
    expect(all(node["state"] == "online" and node["fenceable"] for node in nodes), str(nodes))


def failed_command(scenario):
    scenario.step("a command fails on n1, and no other node is touched")
    cluster = scenario.cluster
    count = len(logged(cluster))
    reply = update(cluster, "n3", "--run", f"{LOG}; exit 7")
    expect_result(reply, 1, n1="started", n2="pending", n3="pending")
    expect(has(reply.final, "update_command_failed", node="n1", status=7)
           and has(reply.final, "update_left_drained", node="n1"), f"the cause is named: {reply}")
    expect(logged(cluster)[count:] == ["n1"], f"only n1 has run it: {logged(cluster)}")
    expect(node_state(cluster, "n2", "n1") == "maintenance", "n1 stays drained")


def lost_client(scenario, workstation):
    scenario.step("a corrected command replaces that update, and excludes a second one")
    cluster = scenario.cluster
    count, before = len(logged(cluster)), boots(cluster)
    first = workstation.start_update(
        "n2", "--run", f"{LOG}; until [ -e {hosts.SHARED}/proceed ]; do sleep 1; done")
    try:
        wait_until(lambda: logged(cluster)[count:], DEADLINE / 2, "the command runs on n1", 0.5)
        second = update(cluster, "n3", "--resume")
        expect(second.rejected("setup_lock_failed"), f"a second update is rejected: {second}")
        scenario.step("the client hangs without closing its connections, and n3 resumes")
        first.send_signal(signal.SIGSTOP)
        wait_until(lambda: all(
            node.run(["flock", "-n", "/run/clusterd-setup-command.lock", "true"],
                     check=False).returncode == 0 for node in cluster.nodes.values()),
            120.0, "the locks expire", 1.0)
        busy = update(cluster, "n3", "--run", LOG)
        expect(busy.rejected("update_command_busy", node="n1"), f"the command still runs: {busy}")
        system.write_file(f"{cluster.topology.shared_directory}/proceed", "")
        expect_result(update(cluster, "n3", "--resume"), 0, n1="done", n2="done", n3="done")
        first.send_signal(signal.SIGCONT)
        late = reply_of(first)
    finally:
        first.kill()
    expect(late.rejected("update_lock_lost") and late.has("update_replaces"),
           f"the first client stops when it wakes up: {late}")
    expect(logged(cluster)[count:] == ["n1", "n2", "n3"], f"each host once: {logged(cluster)}")
    expect(boots(cluster) == before, "no host has needed a reboot")
    expect(vms(cluster, "n2")[VM]["node"] == "n1", "the VM is where it was before both updates")


def lost_host(scenario, workstation):
    scenario.step("with n3 drained by the operator, the update of another node needs --force")
    cluster = scenario.cluster
    n1, n3, before = cluster.node("n1"), cluster.node("n3"), boots(cluster)
    cluster.ctl("n3", "node", "drain", "n3")
    words = ["n1", "n3", "--reboot", "always"]
    reply = update(cluster, "n2", *words)
    expect(reply.rejected("update_node_blocked", node="n1"), f"the quorum is at risk: {reply}")
    scenario.step("n1 does not return from its reboot, and the update stops")
    n1.shell(POWER_OFF_AT_REBOOT)
    reply = reply_of(workstation.start_update("n1", *words, "--force", "--timeout", "90"))
    expect_result(reply, 1, n1="updated", n3="pending")
    expect(has(reply.final, "ctl_wait_timed_out") and not n1.powered, f"n1 is missing: {reply}")
    expect(n3.boot_id == before["n3"], "n3 has not rebooted")
    reply = update(cluster, "n2", "--resume")
    expect(reply.rejected("setup_host_unusable", host="n1"), f"it cannot continue yet: {reply}")
    scenario.step("n1 is powered on, and the workstation resumes the update")
    n1.boot()
    n1.wait_booted()
    repaired = n1.boot_id
    expect_result(reply_of(workstation.start_update("n1", "--resume")), 0, n1="done", n3="done")
    after = boots(cluster)
    expect(after["n1"] == repaired and after["n2"] == before["n2"] and after["n3"] != before["n3"],
           "only n3 has rebooted since")
    states = [node["state"] for node in status(cluster, "n2")["nodes"]]
    expect(states == ["online", "online", "maintenance"], f"only n3 stays drained: {states}")
    expect(vms(cluster, "n2")[VM]["node"] == "n1", "the VM has returned")


if __name__ == "__main__":
    run(body, node_count=3, tier="containers", programs=HOST_PROGRAMS, token_ms=4000)
