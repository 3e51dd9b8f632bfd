#!/usr/bin/python3
# ctest: full
"""A node dies, and its two VMs cannot start everywhere.

The bridge of vm1 exists only on n1 and n5: vm1 must start on n5 without a failed
attempt. A qcow2 image of vm2 stays locked, as on an NFSv4 server after a client has died:
`status` must report the lock, the history must stay short, and vm2 must run after the lock's
release.
"""

import os
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import system  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import events, initialize_and_wait, last_event, vms, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

BRIDGE = "rare0"
ATTEMPTS = 24  # about 40 s; the default restart policy allows 8 starts


def body(scenario):
    cluster = scenario.cluster
    image = os.path.join(cluster.topology.shared_directory, "locked.qcow2")
    system.run(["qemu-img", "create", "-q", "-f", "qcow2", image, "4M"])
    for name in ("n1", "n5"):
        cluster.node(name).run(["ip", "link", "add", BRIDGE, "up", "type", "bridge"])
    devices = {
        "vm1": f"<interface type='bridge'><source bridge='{BRIDGE}'/><model type='virtio'/>"
               "<mac address='52:54:00:00:30:01'/></interface>",
        "vm2": "<disk type='file' device='disk'><driver name='qemu' type='qcow2'/>"
               f"<source file='{image}'/><target dev='vdb' bus='virtio'/></disk>",
    }
    with scenario.witness(locked=["vm2"]) as witness:
        initialize_and_wait(cluster, {"vm1": "n1", "vm2": "n1"}, workers=["n1"], vms_per_node=2,
                            hardware={name: {"devices": xml} for name, xml in devices.items()})
        since = last_event(cluster, "n2")
        scenario.step("n1 loses power, and the image of vm2 stays locked")
        cluster.node("n1").power_cut()
        with subprocess.Popen(["qemu-io", "-c", "sleep 300000", image]) as holder:
            try:
                check_missing_bridge(scenario, cluster, since)
                check_lock_is_reported(scenario, cluster, since)
                expect(holder.poll() is None, "qemu-io still holds the lock")
            finally:
                holder.kill()
        took = wait_until(lambda: vms(cluster, "n2")["vm2"]["state"] == "running", 30.0,
                          "vm2 runs", 0.1)
        scenario.measured("vm2 runs after the release of the lock", took)
        expect(vms(cluster, "n2")["vm2"]["start_blocked"] is None, "vm2 is no longer blocked")
    scenario.require_no_duplicates(witness)


def check_missing_bridge(scenario, cluster, since):
    scenario.measured("vm1 runs on n5 after", wait_vms(cluster, "n2", {"vm1": "n5"}, 40.0))
    nodes = cluster.ctl("n2", "explain", "vm", "vm1", "--json")["nodes"]
    fitting = [node["node"] for node in nodes if node["fits"]]
    expect(fitting == ["n5"], f"explain excludes the nodes without the bridge: {nodes}")
    tried = [event["node"] for event in events(cluster, "n2", since)
             if event["vm"] == "vm1" and event["kind"] == "vm_failed"]
    expect(not tried, f"no node without the bridge was tried: {tried}")


def check_lock_is_reported(scenario, cluster, since):
    wait_until(lambda: vms(cluster, "n2")["vm2"]["start_blocked"], 30.0, "a start of vm2 fails")

    def retried_often():
        vm = vms(cluster, "n2")["vm2"]
        error = vm["start_blocked"]["error"]
        expect((vm["state"], error["code"], error["class"])
               == ("pending", "image_locked", "transient"), f"vm2 waits for the lock: {vm}")
        return vm["start_blocked"]["attempts"] >= ATTEMPTS
    scenario.measured(f"{ATTEMPTS} starts of vm2 have failed after",
                      wait_until(retried_often, 150.0, "vm2 is retried", 1.0))
    blocked = cluster.metrics("n2").value("clusterd_vm_start_blocked", vm="vm2",
                                          code="image_locked")
    expect(blocked == 1, "the metrics report the lock")
    failed_on = [event["node"] for event in events(cluster, "n2", since)
                 if event["vm"] == "vm2" and event["kind"] == "vm_failed"]
    expect(sorted(failed_on) == ["n2", "n3", "n4", "n5"],
           f"the history has one failure for each node: {failed_on}")


if __name__ == "__main__":
    run(body, node_count=5, programs={"qemu-img": "qemu-utils", "qemu-io": "qemu-utils"})
