#!/usr/bin/python3
# ctest: full timeout=1200
"""Nodes are added to and removed from the cluster of "Your first cluster" while its VM runs.

The hosts boot systemd and run a real sshd. No host changes while another one fails a check. Each
command is interrupted after each of its steps, and completes when it is repeated.
"""

import os
import re
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import network  # noqa: E402
from clusterlab.capabilities import HOST_PROGRAMS  # noqa: E402
from clusterlab.libvirt_tls import TLS_PORT, idle_connections  # noqa: E402
from clusterlab.notices import select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.ssh_setup import (  # noqa: E402
    DEADLINE, check_watchdog_choices, declare_nodes, fail_over, fingerprint, interrupt, linked,
    rejected, wrap_ssh)
from clusterlab.tutorial import VM, Tutorial  # noqa: E402
from clusterlab.view import events, node_state, status, wait_armed, wait_online  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

COROSYNC_CONF = "/etc/corosync/corosync.conf"
COMMAND_LOCK = "/run/clusterd-setup-command.lock"
SECRET = "/etc/clusterd/secrets/bmc"


def body(scenario):
    cluster = scenario.cluster
    n1 = cluster.node("n1")
    wrap_ssh(n1)
    setup = ["cluster", "setup", "prod", *(linked(cluster, name) for name in ("n1", "n2", "n3"))]
    tutorial = Tutorial(scenario)
    with scenario.witness() as witness:
        tutorial.prepare(migratable=True, watchdogs=True)
        check_watchdog_choices(scenario)
        check_rejections(scenario, setup)
        before = cluster.qemu_pids()
        interrupt(scenario, *setup, "--token", cluster.topology.token_ms, "--watchdog", "yes")
        keys = fingerprint(cluster)
        tutorial.follow(until="Check the cluster")
        expect(fingerprint(cluster) == keys, "the repeated setup has changed no file")
        expect(cluster.qemu_pids() == before, "the VM was protected without a restart")
        rejected(cluster, "setup_other_cluster", "cluster", "setup", "prod", "n1", "n2")
        expect_admitted(cluster, ["n1", "n2", "n3"])
        n1.shell("systemctl start nftables; systemctl reload nftables")
        expect_admitted(cluster, ["n1", "n2", "n3"])
        check_secrets(scenario)
        add_and_remove(scenario)
        expect(not select(events(cluster, "n1"), "fence_started", "vm_failed"), "nothing failed")
        expect(not any(watchdog.resets() for watchdog in tutorial.watchdogs.values()),
               "no host was reset")
        fail_over(scenario, witness.records, ["n1", "n2", "n3"])
        expect_admitted(cluster, ["n1", "n2", "n3"])
        shrink_to_two(scenario)
        remove_dead(scenario)
    scenario.require_no_duplicates(witness)


def check_rejections(scenario, setup):
    scenario.step("no host changes while one of them fails a check, or in a dry run")
    cluster = scenario.cluster
    n3, before = cluster.node("n3"), fingerprint(cluster)
    for code, path in (("setup_other_manager", "/var/lib/pacemaker/cib/cib.xml"),
                       ("setup_other_manager", "/etc/pve/corosync.conf"),
                       ("setup_other_state", "/var/lib/clusterd/state/snapshot")):
        n3.shell(f"install -D /dev/null {path}")
        rejected(cluster, code, *setup)
        n3.shell(f"rm -r {os.path.dirname(path)}")
    n3.shell(f"sed -i.debian 's/cluster_name: debian/cluster_name: other/' {COROSYNC_CONF}")
    rejected(cluster, "setup_other_cluster", *setup)
    n3.shell(f"mv {COROSYNC_CONF}.debian {COROSYNC_CONF}")
    for code, host in (("setup_host_unusable", "absent.invalid"), ("setup_invalid_host", "n4=x"),
                       ("setup_address_missing", "n4=192.0.2.9"), ("setup_links_differ", "n4"),
                       ("setup_same_host", "n1")):
        rejected(cluster, code, *setup, host)
    planned = cluster.ctl("n1", "cluster", "setup", "prod", "n1", "n2", "--dry-run", "--json")
    expect(re.findall(r"ring\d_addr: (\S+)", planned["corosync_conf"])
           == [cluster.node(name).plan.address("c") for name in ("n1", "n2")], str(planned))
    expect(fingerprint(cluster) == before, "no file has changed")


def check_secrets(scenario):
    scenario.step("a secret is private, and is overwritten only on request")
    cluster = scenario.cluster
    n1, password = cluster.node("n1"), cluster.topology.bmc_password
    expect(password not in n1.shell("cat ssh-calls"), "the password was in no argument")
    for value, options, code in (("other", [], 1), ("", ["--replace"], 1),
                                 ("other", ["--replace", "--host", "n1"], 0),
                                 (password, ["--replace"], 0)):
        result = n1.run(["clusterctl", "cluster", "set-secret", "bmc", *options], check=False,
                        stdin_text=value, timeout=DEADLINE)
        stored = cluster.node("n3").shell(f"stat -c %a {SECRET}; cat {SECRET}")
        expect(result.returncode == code and stored.split() == ["600", password if code else value],
               f"{value!r} with {options}: {result.stderr} {stored!r}")


def expect_votes(cluster, count):
    text = cluster.node("n1").shell("corosync-quorumtool -s")
    expect(re.findall(r"(?:Expected|Total) votes: +(\d+)", text) == [str(count)] * 2
           and ("2Node" in text) == (count == 2), f"Corosync has {count} votes: {text}")
    members = status(cluster, "n1")["cluster"]["members"]
    expect(len(members) == count, f"the cluster has {count} members: {members}")


def expect_admitted(cluster, members):
    """Checks that exactly the members can connect to libvirt's TLS port on each member."""
    clients = {name: network.enter(cluster.topology.namespace(name)) for name in cluster.nodes}
    clients["switch"] = network.enter(cluster.topology.switch_namespace)
    for server in members:
        address = cluster.node(server).plan.address("c")
        for name, prefix in clients.items():
            with idle_connections(prefix, address, TLS_PORT, 1) as count:
                expect(count == (name in members), f"{server} accepts {count} from {name}")


def add_and_remove(scenario):
    cluster = scenario.cluster
    before = cluster.qemu_pids()
    scenario.step("no host changes while another command has locked one of them")
    n2, files = cluster.node("n2"), fingerprint(cluster)
    n2.shell(f"systemd-run --collect --unit=other-command flock {COMMAND_LOCK} sleep infinity")
    wait_until(lambda: n2.run(["flock", "-n", COMMAND_LOCK, "true"], check=False).returncode != 0,
               30.0, "n2 is locked")
    rejected(cluster, "setup_lock_failed", "node", "add", linked(cluster, "n4"))
    expect(fingerprint(cluster) == files, "no file has changed")
    n2.shell("systemctl stop other-command")
    interrupt(scenario, "node", "add", linked(cluster, "n4"))
    expect_votes(cluster, 4)
    expect_admitted(cluster, ["n1", "n2", "n3", "n4"])
    expect(cluster.qemu_pids() == before, "the VM has kept running")
    scenario.step("n4 is declared, and receives the VM by live migration")
    declare_nodes(cluster, "n4")
    cluster.ctl("n4", "fence-test")
    wait_armed(cluster, "n1")
    wait_until(lambda: cluster.ctl_result("n1", "vm", "migrate", VM, "--to", "n4").returncode == 0,
               60.0, "the VM migrates to n4", 1.0)
    rejected(cluster, "setup_remove_self", "node", "remove", "n1")
    rejected(cluster, "unknown_node", "node", "remove", "n5")
    interrupt(scenario, "node", "remove", "n4")
    wait_until(lambda: [node["name"] for node in status(cluster, "n1")["nodes"]]
               == ["n1", "n2", "n3"], 30.0, "the status omits n4")
    wait_until(lambda: (status(cluster, "n1")["cluster"]["reserve"] or {}).get("ok"), 30.0,
               "the reserve counts the votes of three nodes", 0.5)
    cluster.ctl("n1", "node", "remove", "n4", timeout=DEADLINE)
    expect_votes(cluster, 3)
    expect_admitted(cluster, ["n1", "n2", "n3"])
    cluster.node("n4").shell("test ! -e /var/lib/clusterd/state")
    cluster.node("n4").shell("test ! -e /etc/corosync/authkey; test -z \"$(virsh list --name)\"")


def shrink_to_two(scenario):
    scenario.step("n3 is removed, which turns two_node on, and is added again")
    cluster = scenario.cluster
    cluster.ctl("n1", "node", "remove", "n3", timeout=DEADLINE)
    expect_votes(cluster, 2)
    print(cluster.ctl("n1", "node", "add", linked(cluster, "n3"), timeout=DEADLINE))
    expect_votes(cluster, 3)
    scenario.step("n2 is removed too, after n3 has started with the file of a grown cluster")
    cluster.ctl("n1", "apply", "-f", "/root/cluster.yaml")
    cluster.ctl("n1", "node", "undrain", "n3")
    wait_online(cluster, ["n1", "n2", "n3"])
    # A drain would wait for minutes, because both other nodes have only just joined.
    cluster.ctl("n1", "vm", "stop", VM, timeout=DEADLINE)
    cluster.ctl("n1", "node", "remove", "n2", timeout=DEADLINE)
    for name in ("n1", "n3"):
        flags = cluster.node(name).run(["corosync-quorumtool", "-s"]).stdout
        expect("2Node" in flags and "WaitForAll" in flags, f"{name} has both flags: {flags}")
    cluster.ctl("n1", "node", "add", linked(cluster, "n2"), timeout=DEADLINE)
    cluster.ctl("n1", "apply", "-f", "/root/cluster.yaml")
    cluster.ctl("n1", "node", "undrain", "n2")
    cluster.ctl("n1", "vm", "start", VM, timeout=DEADLINE)
    wait_online(cluster, ["n1", "n2", "n3"])


def remove_dead(scenario):
    scenario.step("a node without power is removed only when it is confirmed dead")
    cluster = scenario.cluster
    cluster.ctl("n1", "node", "add", linked(cluster, "n4"), timeout=DEADLINE)
    cluster.ctl("n1", "node", "undrain", "n4")
    cluster.node("n4").power_cut()
    wait_until(lambda: node_state(cluster, "n1", "n4") == "lost", 60.0, "n4 is lost", 0.5)
    rejected(cluster, "setup_remove_not_dead", "node", "remove", "n4")
    cluster.ctl("n1", "node", "confirm-dead", "n4", "--confirm", "n4", "--force")
    cluster.ctl("n1", "node", "remove", "n4", timeout=DEADLINE)
    expect_votes(cluster, 3)


if __name__ == "__main__":
    run(body, node_count=4, tier="containers", programs=HOST_PROGRAMS, token_ms=4000)
