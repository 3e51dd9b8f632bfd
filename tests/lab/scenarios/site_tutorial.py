#!/usr/bin/python3
# ctest: full timeout=900
"""The commands of the tutorial "Your second site" move a VM there and back, and lose no data.
Neither site reports a problem meanwhile.

The hosts boot systemd and install the packages, so replication runs under the restrictions of
clusterd.service, the receiver as clusterd-site and QEMU as libvirt-qemu. A container has no
AppArmor.
"""

import itertools
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.capabilities import HOST_PROGRAMS  # noqa: E402
from clusterlab.problems import ProblemWatch  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import PLAN, RECOVERY_BRIDGE, Payload  # noqa: E402
from clusterlab.tutorial import DEADLINE, VM, SiteTutorial  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

NOT_READY = "alarm_plan_not_ready"


def body(scenario):
    sites = scenario.sites
    tutorial = SiteTutorial(scenario)
    with scenario.witness() as witness:
        tutorial.prepare()
        witness.records.wait_write(VM)
        payloads = [Payload.write(sites, VM)]  # for the first copy
        tutorial.follow(until="create `south.yaml`")
        with (ProblemWatch(scenario, sites.home.node("n2")) as prod,
              ProblemWatch(scenario, tutorial.s1) as south):
            tutorial.follow(until="Test the plan")
            for node in sites.nodes.values():
                expect_user(node, "clusterd-receiver", "clusterd-site")
            lose_bridge(scenario, tutorial.s1, (prod, south))

            before = sites.home.qemu_pids()
            tutorial.follow(until="Move the VM to the second site")
            expect(sites.home.qemu_pids() == before, "the test has left the VM running")
            move_there_and_back(sites, tutorial, witness, payloads)
    scenario.require_no_duplicates(witness)


def move_there_and_back(sites, tutorial, witness, payloads):
    for offset, (site, until) in enumerate(
            [(sites.recovery, "Move it back"), (sites.home, None)], 2):
        payloads.append(Payload.write(sites, VM, offset_mib=offset))
        tutorial.follow(until)
        sites.wait_owner(site)
        process, = site.qemu_processes()
        expect_user(site.node(process.node), "qemu-system-x86_64", "libvirt-qemu")
        expect(all(payload.is_in(sites, VM) for payload in payloads), "the guest has its data")
        witness.records.wait_write(VM)
        witness.records.verify(VM)
    sites.wait_protected(sites.recovery)


def expect_user(node, program, user):
    """Checks that the program runs, and only with the ids of the user and the group `user`."""
    uid, gid = node.shell(f"id -u {user}; getent group {user} | cut -d: -f3").split()
    ids = node.shell(f"ps -C {program[:15]} -o ruid=,euid=,suid=,rgid=,egid=,sgid=")
    expect({tuple(line.split()) for line in ids.splitlines()} == {(uid,) * 3 + (gid,) * 3}
           and uid != "0", f"{program} runs as {user} on {node.name}: {ids}")


def lose_bridge(scenario, s1, watches):
    scenario.step("without the bridge of s1, the checks fail at both sites")
    for watch in watches:
        watch.expect(NOT_READY)
    s1.shell(f"ip link set {RECOVERY_BRIDGE} down; ip link set {RECOVERY_BRIDGE} name renamed")
    wait_checks(scenario.sites, lambda reply: reply.returncode == 1
                and reply.has("need_missing", kind="bridge", name=RECOVERY_BRIDGE))
    wait_until(lambda: all(NOT_READY in watch.seen for watch in watches), DEADLINE,
               "both sites raise the alarm")
    scenario.step("with the bridge, they pass, and the VM lacks no device at south")
    s1.shell(f"ip link set renamed name {RECOVERY_BRIDGE} up")
    wait_checks(scenario.sites, lambda reply: reply.returncode == 0 and all(
        notice["args"]["parts"] == ["placement.prefer"]
        for notice in reply.find("offer_omitted")))
    for watch in watches:
        watch.wait_quiet(DEADLINE)


def wait_checks(sites, condition):
    """Waits until condition(Reply) holds for `site check` and `what-if --site` at both sites."""
    for site, words in itertools.product(
            (sites.recovery, sites.home), (("site", "check", PLAN), ("what-if", "--site", "prod"))):
        wait_until(lambda s=site, w=words: condition(s.ctl_json("n1", *w)), DEADLINE,
                   f"`{' '.join(words)}` has the expected result at {sites.name(site)}", 0.5)


if __name__ == "__main__":
    run(body, node_count=3, recovery_nodes=1, tier="containers", programs=HOST_PROGRAMS)
