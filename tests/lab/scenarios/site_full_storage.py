#!/usr/bin/python3
# ctest: full
"""Both sites report that the storage of a replica is full. A failover then names the cause, and
continues with the right data when space is added.

The VM has no operating system; QEMU's monitor makes its writes.
"""

import concurrent.futures
import os
import pathlib
import sys
import uuid

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import guests, system, view  # noqa: E402
from clusterlab.disk_changes import DEADLINE, DOMAIN, VM, require_equal  # noqa: E402
from clusterlab.guest_exec import virsh_of  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import PLAN  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402


def protect(sites, folder):
    for site in (sites.home, sites.recovery):
        site.initialize(workers=[], vm_capacity=dict.fromkeys(site.nodes, 4),
                        sections=sites.site_section(site))
        view.wait_online(site)
    sites.pair()
    sites.vms = [VM]
    disk = guests.disk_element(guests.make_image(f"{folder}/disk.qcow2"), image_format="qcow2")
    path = os.path.join(sites.home.topology.directory, "declarations", VM)
    system.write_file(path + ".xml",
                      DOMAIN.format(name=VM, uuid=uuid.uuid5(guests.NAMESPACE, VM), disk=disk))
    system.write_file(path + ".yaml", f"vms:\n  {VM}:\n    domain: {VM}.xml\n"
                      + sites.plan_section(after_start={}, bridges={}))
    sites.home.ctl("n1", "apply", "-f", path + ".yaml")
    view.wait_vms(sites.home, "n1", {VM: "n1"}, DEADLINE)
    sites.wait_protected(sites.recovery)


def wait_checks(sites, code):
    for site in (sites.recovery, sites.home):
        wait_until(lambda s=site: sites.command(s, "check", PLAN).has(code), DEADLINE,
                   f"`site check` reports {code} at {sites.name(site)}", 0.5)


def body(scenario):
    sites = scenario.sites
    home, recovery = sites.home, sites.recovery
    here, there = (pathlib.Path(shared, "small") for shared in sites.shared_directories)
    here.mkdir()
    there.mkdir()
    standby = recovery.node("n1")
    standby.run(["mount", "-t", "tmpfs", "-o", "size=2M,mode=755", "small", str(there)])
    protect(sites, here)
    wait_checks(sites, "plan_check_passed")

    scenario.step("the guest writes more than the replica's storage has")
    data = os.urandom(guests.DISK_BYTES)
    (here / "data").write_bytes(data)
    for request in (f"write -s {here}/data 0 {len(data)}", "flush"):
        virsh_of(home)(VM, "qemu-monitor-command", VM, "--hmp",
                       f'qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend "{request}"')
    wait_checks(sites, "plan_replica_unusable")
    for site in (recovery, home):
        sites.wait_plan(site, lambda plan: plan["state"] == "failing", "the replica fails")
        expect(has(view.status(site, "n1")["alarms"], "alarm_plan_not_ready"),
               f"{sites.name(site)} raises an alarm")

    scenario.step("the failover waits for space")
    sites.power_cut(home)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        failover = pool.submit(sites.fail_over, recovery)
        sites.wait_plan(recovery, lambda plan: has(plan, "alarm_site_operation_retrying"),
                        "the failover reports its error")
        standby.run(["mount", "-o", "remount,size=16M", str(there)])
        failover.result()
    view.wait_vms(recovery, "n1", {VM: "n1"}, DEADLINE)
    flat = there.parent / "flat"
    standby.run(["qemu-img", "convert", "-U", f"{there}/disk.qcow2", str(flat)])
    require_equal("the recovered disk", flat.read_bytes(), data)
    scenario.step("done")


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=1)
