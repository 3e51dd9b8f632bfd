#!/usr/bin/python3
# ctest: full timeout=600
"""A running VM is renamed by one edit, and keeps its identity, snapshot, points and history.

The guests are boot sectors that halt.
"""

import json
import os
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import (  # noqa: E402
    backups, bare_guest, declarations, firmware, generated_vms, snapshots, view,
)
from clusterlab.generated_vms import apply, read_image, require_applied  # noqa: E402
from clusterlab.guests import disk_element, make_image  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402


def changes_of(reply):
    return {(one["op"], one["path"]) for one in reply.final["changes"]}


def rename_own_xml(cluster, home, storage):
    """Renames a VM with its own XML by its file, by a rollback and by the command."""
    disk = disk_element(make_image(storage / "own.qcow2"), image_format="qcow2")
    (home / "vm1.xml").write_text(bare_guest.domain_xml(disk))
    own = {"domain": str(home / "vm1.xml")}
    require_applied(cluster, vms={"vm1": own})
    snapshots.host_of(cluster, "vm1")
    processes = cluster.qemu_processes()
    version = cluster.ctl("n1", "get", "config", "--json")["version"]
    require_applied(cluster, vms={"legacy": {**own, "renamed_from": "vm1"}})
    expect("legacy" in view.vms(cluster, "n1"), "the XML needs no edit")
    cluster.ctl("n1", "config", "rollback", str(version), "--yes")
    expect(not changes_of(require_applied(cluster, vms={"vm1": own})), "the rollback undoes it")
    snapshots.require(cluster, "rename", "vm1", "legacy")
    again = require_applied(cluster, vms={"legacy": {**own, "renamed_from": "vm1"}})
    expect(not changes_of(again), f"the command has the effect of the edit: {again}")
    expect(cluster.qemu_processes() == processes, "the guest has kept running")
    cluster.ctl("n1", "vm", "stop", "legacy", "--force")
    cluster.ctl("n1", "delete", "vm", "legacy")


def body(scenario):
    cluster = scenario.cluster
    cluster.initialize(workers=[], vm_capacity=dict.fromkeys(cluster.nodes, 25),
                       migration=declarations.MIGRATION)
    view.wait_online(cluster)
    storage = pathlib.Path(cluster.topology.shared_directory, "vms")
    home = pathlib.Path(cluster.topology.directory, "home")
    storage.mkdir()
    home.mkdir()
    generated_vms.write_sector_image(home / "system.raw")
    vault = backups.Repository(cluster)
    vault.create()
    (home / "vault.yaml").write_text(
        f"{backups.section([vault])}\nstorage:\n  shared: {{directory: {storage}}}\n"
        f"profiles:\n  saved: {{{vault.policy(quiesce='never')}}}\n")
    cluster.ctl("n1", "apply", "-f", str(home / "vault.yaml"))
    scenario.step("a VM with its own XML is renamed")
    rename_own_xml(cluster, home, storage)

    web = {"memory": "64MiB", "profile": "saved", "firmware": "uefi", "tpm": True,
           "placement": {"prefer": ["n2"]},
           "disks": {"vda": {"image": str(home / "system.raw")}}}
    require_applied(cluster, vms={"web": web})
    volumes = set(generated_vms.volumes(cluster))
    image, = storage.glob("web-vda-*")

    def require_mark(mark):
        snapshots.host_of(cluster, "shop")
        expect(snapshots.mark_of(read_image(image)) == mark, f"the disk has the mark {mark}")

    def variables(name):
        node = snapshots.host_of(cluster, "shop")
        return pathlib.Path(node.disk(f"/var/lib/libvirt/qemu/nvram/{name}_VARS.fd")).read_bytes()
    snapshots.write_mark(cluster, "web", 1)
    point = vault.back_up("web")["id"]
    snapshots.write_mark(cluster, "web", 2)
    snapshots.require(cluster, "snapshot", "create", "web", "base")
    snapshots.write_mark(cluster, "web", 3)
    uuid, processes = view.vms(cluster, "n1")["web"]["uuid"], cluster.qemu_processes()

    scenario.step("the file gets the new name")
    shop = {"shop": {**web, "renamed_from": "web"}}
    changes = changes_of(require_applied(cluster, "--dry-run", vms=shop))
    expect(("replace", "vms.shop.name") in changes and ("remove", "vms.web") not in changes,
           f"the dry run shows a rename: {changes}")
    cluster.ctl("n1", "apply", "-f", generated_vms.write_declarations(cluster, vms=shop))
    expect(cluster.qemu_processes() == processes, "the guest has kept running")
    expect(view.vms(cluster, "n1")["shop"]["uuid"] == uuid, "it has the same UUID")
    expect(not changes_of(require_applied(cluster, vms=shop)), "the key may stay in the file")
    for options, code in (([], "rename_file_outdated"),
                          (["--new", "web"], "rename_domain_name_in_use")):
        reply = apply(cluster, *options, vms={"web": web})
        expect(code in json.dumps(reply.final), f"the old name is rejected with {code}: {reply}")
    expect(set(generated_vms.volumes(cluster)) == volumes, "no volume was created")

    with scenario.witness(data=False) as witness:
        scenario.step("it is backed up, migrates, and fails over")
        expect(vault.back_up("shop")["id"] != point, "there is a new point")
        expect(vault.points("shop")[0]["id"] == point, "the earlier point is listed")
        snapshots.require(cluster, "migrate", "shop", "--to", "n3")
        firmware.wait_state(cluster, "n1", "shop", "replicated")
        size = len(variables("web"))
        cluster.node("n3").power_cut()
        view.wait_vms(cluster, "n1", {"shop": "n2"})
        require_mark(3)
        expect([one.name for one in cluster.qemu_processes()] == ["shop"], "the domain is renamed")
        expect(len(variables("shop")) == size, "it has UEFI variables")

        scenario.step("it returns to the snapshot and to the point from before the rename")
        snapshots.require(cluster, "snapshot", "revert", "shop", "base")
        require_mark(2)
        backups.require(cluster, "n1", "restore", "shop", point, "--overwrite")
        require_mark(1)
    scenario.require_no_duplicates(witness)
    history = cluster.ctl_json("n2", "history", "--vm", "shop")
    expect(history.has("snapshot_created", snapshot="base") and history.has("vm_renamed"),
           "the history begins before the rename")


if __name__ == "__main__":
    run(body, node_count=3, token_ms=5000, shared_files=True,
        programs={**firmware.PROGRAMS, "bindfs": "bindfs", "restic": "restic"})
