#!/usr/bin/python3
"""A restore harms nothing if its point is damaged, overwrites only the disks that it means, and
follows no header of a destination. It succeeds after the loss of the whole storage, for a pool
volume, a linked clone and an overlay. The guests have no operating system, so qemu-io writes
for them."""

import concurrent.futures
import glob
import os
import re
import sys
import tempfile

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, system, view  # noqa: E402
from clusterlab.guests import DISK_BYTES, Guest, disk_element, make_image  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

MIB = 1 << 20


def content(image):
    """Returns what a guest would read from a qcow2 image."""
    system.run(["qemu-img", "convert", "-U", "-f", "qcow2", "-O", "raw", image, image + ".flat"])
    with open(image + ".flat", "rb") as file:
        os.unlink(file.name)
        return file.read()


def in_parallel(function, values):
    with concurrent.futures.ThreadPoolExecutor() as pool:
        return list(pool.map(function, values))


class Vm:
    """vda is a pool volume, vdb a linked clone, and vdc gets an overlay. All files of the VM,
    including its CD-ROM image and its serial log, are below `storage`."""

    def __init__(self, cluster, vault, name, number):
        self.cluster, self.vault, self.name = cluster, vault, name
        self.storage = os.path.join(cluster.topology.shared_directory, name)
        for folder in ("pool", "images/deep", "logs"):
            os.makedirs(f"{self.storage}/{folder}")
        template = f"{self.storage}/template.img"
        for path in (template, f"{self.storage}/install.iso"):
            with open(path, "wb") as file:
                file.write(bytes(MIB) + os.urandom(DISK_BYTES - MIB))
        self.disks = {"vda": make_image(f"{self.storage}/pool/volume.qcow2"),
                      "vdb": make_image(f"{self.storage}/images/clone.qcow2", backing=template),
                      "vdc": make_image(f"{self.storage}/images/deep/base.qcow2")}
        for node in cluster.nodes.values():
            node.run(["virsh", "pool-create-as", name, "dir", "--target", f"{self.storage}/pool"])
        chain = (f"<backingStore type='file'><format type='raw'/><source file='{template}'/>"
                 "<backingStore/></backingStore>")
        devices = (
            "<disk type='volume' device='disk'><driver name='qemu' type='qcow2'/>"
            f"<source pool='{name}' volume='volume.qcow2'/><target dev='vda' bus='virtio'/></disk>"
            + disk_element(self.disks["vdb"], "vdb", image_format="qcow2", extra=chain)
            + disk_element(self.disks["vdc"], "vdc", image_format="qcow2")
            + f"<disk type='file' device='cdrom'><source file='{self.storage}/install.iso'/>"
            "<target dev='hdc' bus='ide'/></disk>")
        xml = Guest(name, number, self.storage, with_network=False, disk_xml=devices).domain_xml()
        self.xml = re.sub(r"<(kernel|initrd|cmdline|channel)\b.*?</\1>", "", xml, flags=re.DOTALL
                          ).replace("/var/log", f"{self.storage}/logs")

    def declare(self, xml):
        stem = os.path.join(self.cluster.topology.directory, "declarations", self.name)
        system.write_file(f"{stem}.xml", xml)
        system.write_file(f"{stem}.yaml", f"vms:\n  {self.name}:\n    domain: {self.name}.xml\n"
                          f"    {self.vault.policy(quiesce='never')}\n")
        self.cluster.ctl("n1", "apply", "-f", f"{stem}.yaml")

    def wait_running(self):
        wait_until(lambda: view.vms(self.cluster, "n1")[self.name]["state"] == "running", 60.0,
                   f"{self.name} is running")

    def process(self):
        return next((p for p in self.cluster.qemu_processes() if p.name == self.name), None)

    def virsh(self, command, *words):
        self.cluster.node(self.process().node).run(["virsh", command, self.name, *words])

    def write(self, pattern):
        before = self.contents()
        for number in range(len(self.disks)):
            for command in (f"write -P {pattern} 2M 64k", "flush"):
                self.virsh("qemu-monitor-command", "--hmp",
                           f'qemu-io -d virtio-disk{number}/virtio-backend "{command}"')
        expect(all(data != before[target] for target, data in self.contents().items()),
               "each disk was written")

    def contents(self):
        return {target: content(path) for target, path in self.disks.items()}

    def restore(self, *words):
        return backups.command(self.cluster, "n1", "restore", self.name, *words)

    def prepare(self):
        """Moves vdc to an overlay, and takes a point whose data the later ones share."""
        self.wait_running()
        self.disks["vdc"] = f"{self.storage}/images/deep/overlay.qcow2"
        self.virsh("snapshot-create-as", "--disk-only", "--no-metadata", "--diskspec",
                   "vda,snapshot=no", "--diskspec", "vdb,snapshot=no", "--diskspec",
                   f"vdc,file={self.disks['vdc']}")
        wait_until(lambda: view.vms(self.cluster, "n1")[self.name]["definition"]["drift"], 30.0,
                   "the overlay is recorded")
        backups.require(self.cluster, "n1", "now", self.name)

    def lose_storage(self):
        self.cluster.ctl("n1", "vm", "stop", self.name, "--force")
        # In one step, because a node's readiness check recreates its marker in a folder that is
        # being emptied.
        os.rename(self.storage, tempfile.mkdtemp(dir=os.path.dirname(self.storage)))
        os.makedirs(f"{self.storage}/pool")
        for node in self.cluster.nodes.values():
            node.run(["virsh", "pool-refresh", self.name])


def restore_damaged_point(scenario, vm, packs):
    """A plain restore stages new files, and the two others read the point in advance."""
    present, pid = vm.contents(), vm.process().pid
    pack = max(packs, key=os.path.getsize)
    with open(pack, "r+b") as file:
        intact = file.read()
        file.seek(0)
        file.write(bytes(len(intact) // 2))
    for words in (["--instant"], ["named"], []):
        scenario.step(f"a restore {words} from a damaged point leaves the VM as it is")
        reply = vm.restore(*words, "--overwrite")
        expect(reply.rejected("restore_failed"), f"the job fails without a change: {reply}")
        expect(vm.process() and vm.process().pid == pid, "the guest has not been stopped")
        expect(vm.contents() == present, "the disks are unchanged")
        expect(not glob.glob(f"{vm.storage}/**/*.clusterd-*", recursive=True), "no file is left")
        expect(has(view.status(vm.cluster, "n1")["alarms"], "alarm_repository_damaged"),
               "the damage raises an alarm")
    with open(pack, "r+b") as file:
        file.write(intact)


def restore_to_other_disk(scenario, vm, saved):
    scenario.step("a disk from which the point was not taken is overwritten only if it is named")
    other = make_image(f"{vm.storage}/pool/other.qcow2")
    system.run(["qemu-io", "-f", "qcow2", "-c", "write -P 9 1M 64k", other])
    precious = content(other)
    current = vm.cluster.ctl_result("n1", "vm", "export", vm.name).stdout
    vm.declare(current.replace("volume.qcow2", "other.qcow2"))
    # The guest keeps its former disk until it restarts, so this point has none of the new one.
    backups.require(vm.cluster, "n1", "now", vm.name)
    reply = vm.restore("--overwrite")
    expect(reply.rejected("ctl_restore_other_disk", target="vda"), f"it is refused: {reply}")
    expect(content(other) == precious, "the other disk is unchanged")
    os.chmod(other, 0o640)
    reply = vm.restore("--overwrite", "--disk", f"vda=volume:{vm.name}/other.qcow2")
    vm.disks["vda"] = other
    expect(reply.returncode == 0 and vm.contents() == saved, f"the named disk is restored: {reply}")
    expect(os.stat(other).st_mode & 0o777 == 0o640, "it has kept its mode")
    vm.wait_running()


def restore_over_forged_headers(scenario, vm, saved):
    scenario.step("a copy is restored over files whose headers name a file of the host")
    forged = {target: f"{vm.storage}/former-{target}.qcow2" for target in ("vdb", "vdc")}
    victims = [os.path.join(vm.cluster.topology.directory, f"victim-{name}") for name in forged]
    for path, victim in zip(forged.values(), victims):
        system.run(["qemu-img", "create", "-q", "-f", "qcow2", "-o",
                    f"data_file={victim},data_file_raw=on", path, str(DISK_BYTES)])
        system.write_file(victim, "secret" * MIB, mode=0o600)
    os.link(forged["vdc"], forged["vdc"] + ".link")  # such a file is overwritten in place
    reply = vm.restore("--as", "copy", "--overwrite",
                       *(f"--disk={target}={path}" for target, path in forged.items()))
    for victim in victims:
        with open(victim, "rb") as file:
            expect(file.read() == b"secret" * MIB, f"{victim} is unchanged")
    expect(reply.returncode == 0, f"the copy is restored: {reply}")
    disks = {"vda": f"{vm.storage}/pool/copy-vda.qcow2", **forged}
    expect({target: content(path) for target, path in disks.items()} == saved, "it has the data")
    expect(os.path.samefile(forged["vdc"], forged["vdc"] + ".link"), "the link is intact")


def recover(vm, saved, *words):
    reply = vm.restore(*words)
    expect(reply.returncode == 0, f"{vm.name} is restored: {reply}")
    vm.cluster.ctl("n1", "vm", "start", vm.name)
    vm.wait_running()
    expect(vm.contents() == saved, f"{vm.name} has the data of its point")


def body(scenario):
    cluster = scenario.cluster
    vault = backups.Repository(cluster)
    vault.create()
    cluster.initialize(workers=[], vm_capacity=dict.fromkeys(cluster.nodes, 8),
                       sections=backups.section([vault]))
    view.wait_online(cluster)
    web, db = vms = [Vm(cluster, vault, name, number) for number, name in enumerate(("web", "db"))]
    for vm in vms:
        vm.declare(vm.xml)
    scenario.step("the VMs run, and their restore points are taken")
    web.prepare()
    packs = glob.glob(f"{vault.location}/data/*/*")
    db.prepare()
    web.write(1)
    named = web.contents()
    backups.require(cluster, "n1", "now", "web", "--name", "named")
    web.write(2)
    db.write(3)
    in_parallel(lambda vm: backups.require(cluster, "n1", "now", vm.name), vms)
    saved = {vm: vm.contents() for vm in vms}
    web.write(4)
    restore_damaged_point(scenario, web, packs)

    scenario.step("a rollback keeps the images, and writes only the differences")
    inodes = [os.stat(path).st_ino for path in web.disks.values()]
    backups.require(cluster, "n1", "restore", "web", "named", "--overwrite")
    expect(web.contents() == named, "web has the data of the named point")
    expect([os.stat(path).st_ino for path in web.disks.values()] == inodes, "the files are kept")
    web.wait_running()

    scenario.step("the storage is lost, and the VMs are restored in place, one of them instantly")
    for vm in vms:
        vm.lose_storage()
    in_parallel(lambda case: recover(case[0], saved[case[0]], "--overwrite", *case[1:]),
                [(web,), (db, "--instant")])
    restore_over_forged_headers(scenario, db, saved[db])
    restore_to_other_disk(scenario, web, saved[web])

    scenario.step("a VM is declared from its point, as at a second site with empty storage")
    web.lose_storage()
    cluster.ctl("n1", "delete", "vm", "web")
    web.disks["vda"] = f"{web.storage}/pool/volume.qcow2"
    recover(web, named, "named", "--original-is-off", "--trust-point", "--repository", vault.name)
    backups.wait_clean(cluster)


if __name__ == "__main__":
    run(body, node_count=2, token_ms=5000, programs={"restic": "restic"})
