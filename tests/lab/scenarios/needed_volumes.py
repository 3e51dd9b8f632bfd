#!/usr/bin/python3
# ctest: full
"""A volume is neither listed as unused nor deleted while an image or a snapshot needs it, and the
files of restores and of interrupted jobs can be listed and deleted (V15)."""

import os
import pathlib
import sys
import uuid

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, generated_vms, snapshots, system, view  # noqa: E402
from clusterlab.generated_vms import DEADLINE, require_applied, volumes  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

XML = """<domain type='qemu'><name>linked</name><uuid>{uuid}</uuid><memory unit='MiB'>32</memory>
<os><type arch='x86_64' machine='pc'>hvm</type></os><devices><disk type='file' device='disk'>
<driver name='qemu' type='qcow2' cache='none'/><source file='{path}'/>
<target dev='vda' bus='virtio'/></disk></devices></domain>"""


class Steps:
    def __init__(self, cluster):
        self.cluster = cluster
        self.home = pathlib.Path(cluster.topology.directory)
        self.storage = pathlib.Path(cluster.topology.shared_directory, "vms")
        self.storage.mkdir()
        self.vault = backups.Repository(cluster)
        self.vault.create()
        generated_vms.write_sector_image(self.home / "system.raw")

    def declare(self, name, *targets, **keys):
        """Creates a stopped VM, and returns the paths of its disks."""
        disks = {target: {"image": str(self.home / "system.raw")} for target in targets}
        require_applied(self.cluster, vms={
            name: {"memory": "64MiB", "state": "stopped", "disks": disks, **keys}})
        return [next(self.storage.glob(f"{name}-{target}-*")) for target in targets]

    def delete(self, *paths):
        return self.cluster.ctl_json("n2", "storage", "delete", "--yes",
                                     *(f"shared/{path.name}" for path in paths), timeout=DEADLINE)

    def require_kept(self, path, code):
        unused = volumes(self.cluster, "--unused")
        expect(f"shared/{path.name}" not in unused, f"{path} is not unused: {unused}")
        reply = self.delete(path)
        expect(reply.rejected(code) and path.exists(), f"{path} is kept: {reply}")

    def require_deleted(self, *paths):
        reply = self.delete(*paths)
        expect(reply.returncode == 0 and not any(path.exists() for path in paths), f"{reply}")

    def linked_clone(self):
        """a VM that has never run keeps its base, two images below and behind a symbolic link"""
        base, middle = self.declare("template", "vda", "vdb")
        self.cluster.ctl("n1", "delete", "vm", "template")
        expect(len(volumes(self.cluster, "--unused")) == 2, "both disks are listed at once")
        system.run(["qemu-img", "rebase", "-u", "-Fqcow2", "-b", base.name, middle])
        top, link = self.storage.parent / "top.qcow2", self.storage.parent / "link"
        link.symlink_to("vms")
        system.run(["qemu-img", "create", "-fqcow2", "-Fqcow2", "-b", f"link/{middle.name}", top])
        (self.home / "linked.xml").write_text(XML.format(uuid=uuid.uuid4(), path=top))
        require_applied(self.cluster, vms={"linked": {"domain": "linked.xml", "state": "stopped"}})
        users = {one["used_by"] for one in volumes(self.cluster).values()}
        expect(users == {"linked"}, f"the VM needs both volumes: {users}")
        for path in (base, middle):
            self.require_kept(path, "volume_is_base")
        self.cluster.ctl("n1", "delete", "vm", "linked")
        self.require_kept(base, "volume_is_base")
        self.require_deleted(base, middle)

    def snapshot(self):
        """the end of a snapshot is confirmed, and the snapshot keeps a disk that was removed"""
        first, second = self.declare("db", "vda", "vdb")
        snapshots.require(self.cluster, "snapshot", "create", "db", "s1")
        reply = self.cluster.ctl_result("n1", "delete", "vm", "db", confirm=False)
        expect(reply.returncode == 1 and "vms.db.snapshots" in reply.stderr
               and "snapshot s1" in reply.stdout, f"the deletion names the snapshot: {reply}")
        self.declare("db", "vda")
        self.require_kept(second, "volume_in_snapshot")
        self.cluster.ctl("n1", "delete", "vm", "db")
        self.require_deleted(first, second)

    def restored_copy(self):
        """a restore names the snapshots that it ends, and the disk of a copy can be deleted"""
        disk, = self.declare("web", "vda", backup={"repository": "vault", "every": "0s"})
        self.vault.back_up("web")
        snapshots.require(self.cluster, "snapshot", "create", "web", "s1")
        reply = backups.require(self.cluster, "n1", "restore", "web", "--dry-run")
        expect(reply.has("ctl_ends_snapshots", vm="web"), f"the restore names s1: {reply}")
        backups.require(self.cluster, "n1", "restore", "web", "--as", "copy")
        copy, = set(self.storage.glob("[!.]*")) - {disk}
        listed = volumes(self.cluster)[f"shared/{copy.name}"]
        expect(listed["used_by"] == "copy", f"the copy has its disk: {listed}")
        self.cluster.ctl("n1", "delete", "vm", "copy", "web")
        self.require_deleted(disk, copy)

    def stale_files(self):
        """temporary files are listed and deleted, but other files are not"""
        names = [".a.qcow2.partial", "a.qcow2.clusterd-restore",
                 f".clusterd-secondary-{uuid.uuid4()}-1234.5678901"]
        for name in (*names, "notes"):
            (self.storage / name).write_bytes(bytes(512))
        wait_until(lambda: set(volumes(self.cluster, "--unused"))
                   == {f"shared/{name}" for name in names}, DEADLINE, "they are listed", 0.5)
        self.require_deleted(*(self.storage / name for name in names))
        expect(not volumes(self.cluster), "no volume remains")


def body(scenario):
    cluster = scenario.cluster
    steps = Steps(cluster)
    cluster.initialize(workers=[], vm_capacity=dict.fromkeys(cluster.nodes, 25),
                       sections=backups.section([steps.vault]))
    view.wait_online(cluster)
    require_applied(cluster, storage={"shared": {"directory": str(steps.storage)}})
    for step in (steps.linked_clone, steps.snapshot, steps.restored_copy, steps.stale_files):
        scenario.step(step.__doc__)
        step()


if __name__ == "__main__":
    run(body, node_count=3, token_ms=5000, shared_files=True,
        programs={"bindfs": "bindfs", "restic": "restic"})
