#!/usr/bin/python3
# ctest: full
"""The data of a VM, managed in a real browser.

An operator backs a VM up, takes a snapshot, reverts to it, and starts a selection of VMs. An
administrator reads its YAML and restores it. The disks must have the right data after each step.
Finally a VM loses its disk, and the overview must lead to that cause.
"""

import os
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from alert_evacuation import endpoint, restart_with, tls_files  # noqa: E402
from clusterlab import backups, capabilities, generated_vms, snapshots, view  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from web_actions import PASSWORD  # noqa: E402
from web_page import browser  # noqa: E402


def declare(cluster, storage):
    """Declares the running VM "db" and the stopped "web" and "other". Returns the repository."""
    storage.mkdir()
    image = os.path.join(cluster.topology.directory, "system.raw")
    generated_vms.write_sector_image(image)
    vault = backups.Repository(cluster)
    vault.create()
    vm = {"memory": "64MiB", "disks": {"vda": {"storage": "shared", "image": image}}}
    policy = {"repository": vault.name, "every": "0s", "quiesce": "never"}
    generated_vms.require_applied(cluster, storage={"shared": {"directory": str(storage)}},
                                  repositories={vault.name: vault.declaration()})
    generated_vms.require_applied(cluster, vms={
        "db": {**vm, "labels": {"team": "shop"}, "backup": policy},
        "web": {**vm, "labels": {"team": "shop"}, "state": "stopped"},
        "other": {**vm, "state": "stopped"}})
    return vault


def body(scenario):
    cluster = scenario.cluster
    cluster.initialize(workers=[], vm_capacity=dict.fromkeys(cluster.nodes, 25))
    view.wait_online(cluster)
    restart_with(cluster, "n1", "web_actions: true\nweb_config: /etc/clusterd/web.yml\n",
                 tls_files(cluster, ["n1"]))
    storage = pathlib.Path(cluster.topology.shared_directory, "vms")
    vault = declare(cluster, storage)
    for words in (["alice", "--role", "operator", "--selector", "team=shop"],
                  ["ada", "--role", "administrator"]):
        cluster.node("n1").run(["clusterctl", "user", "create", *words],
                               stdin_text=PASSWORD + "\n")

    def require_mark(mark):
        snapshots.host_of(cluster, "db")
        [disk] = storage.glob("db-vda-*")
        found = snapshots.mark_of(generated_vms.read_image(disk))
        expect(found == mark, f"the disk of db has the mark {mark}: {found}")

    def write(mark):
        snapshots.write_mark(cluster, "db", mark)
        require_mark(mark)

    write(1)
    with browser(cluster, "snapshots.mjs", f"https://{endpoint(cluster, 'n1')}") as next_report:
        scenario.step("an operator backs up the mark 1, and takes a snapshot of the mark 2")
        expect([next_report()["point"]] == [point["id"] for point in vault.points("db")],
               "the page lists the new point")
        write(2)
        next_report(resume=True)
        scenario.step("the operator reverts the mark 3")
        write(3)
        next_report(resume=True)
        require_mark(2)
        scenario.step("the operator starts all VMs, and an administrator restores the point")
        yaml = next_report(resume=True)["yaml"]
        require_mark(1)
        states = {name: vm["state"] for name, vm in view.vms(cluster, "n1").items()}
        expect(states == {"db": "running", "web": "running", "other": "stopped"},
               f"only the operator's own VMs were started: {states}")
        expect(yaml == cluster.ctl("n1", "get", "vm", "db", "-o", "yaml"),
               f"the page shows the YAML of clusterctl: {yaml}")
        scenario.step("the administrator deletes the snapshot")
        next_report(resume=True)
        expect(not snapshots.listed(cluster, "db"), "the snapshot is deleted")
        scenario.step("web loses its disk and crashes")
        host = snapshots.host_of(cluster, "web")
        [disk] = storage.glob("web-vda-*")
        disk.unlink()
        host.run(["virsh", "destroy", "web"])
        next_report(resume=True)
    records = cluster.ctl("n1", "audit", "--json")["records"]
    done = {(record["user"], record["action"]) for record in records
            if record["interface"] == "http" and record["outcome"] == "done"}
    expect({("user alice", "vm snapshot create"), ("user alice", "vm snapshot revert"),
            ("user ada", "backup restore"), ("user ada", "vm snapshot delete")} <= done,
           f"the audit trail has each step with its outcome: {done}")


if __name__ == "__main__":
    run(body, node_count=3, token_ms=5000, shared_files=True,
        programs={**capabilities.WEB_PROGRAMS, "bindfs": "bindfs", "restic": "restic"})
