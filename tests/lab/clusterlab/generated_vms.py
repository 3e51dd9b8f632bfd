"""VMs that are declared without XML, their images and their volumes.

Such a VM boots only from its disk, and has neither a serial file nor the channel of records.py.
`via` is the node on which clusterctl runs.
"""

import json
import os
import pathlib
import tempfile

from . import image
from .guests import KERNEL_ARGUMENTS
from .scenario import expect
from .system import run, write_file
from .wait import wait_until

PROGRAMS = {"syslinux": "syslinux", "mcopy": "mtools", "xorriso": "xorriso"}
DEADLINE = 120.0
MEMORY = "256MiB"  # of the BusyBox guest, whose kernel is unpacked there
DISK_MIB = 32
SECTOR = 512
RECOVERY = os.path.join(os.path.dirname(image.GUEST_INIT), "guest_recovery.sh")
SEED_MODULES = ["virtio_scsi", "sd_mod", "isofs"]
# Mounts the cloud-init disk of the BusyBox guest at /seed.
MOUNT_SEED = ("mkdir /seed; for module in $(cat /modules/seed); do insmod $module; done;"
              " until mount -rt iso9660 /dev/sda /seed; do sleep 0.2; done")
# A boot sector that copies itself to the second sector of its disk, and halts.
BOOT_SECTOR = bytes.fromhex(
    "31c0 8ec0 bb007c b80103 b90200 ba8000 cd13 fa f4").ljust(510, b"\0") + b"\x55\xaa"


def busybox_disk(with_address=False, write_server=False, recovery=False):
    """Returns the path of a cached raw image of DISK_MIB that boots the BusyBox guest. The guest
    does not write to its disks by itself. With `with_address`, it configures the `address` of eth0
    from its cloud-init disk, which it must have. With `write_server`, it then starts
    tests/lab/write_server.c. With `recovery`, it begins with tests/lab/guest_recovery.sh."""
    guest, version = image.guest_image(), image.newest_kernel()
    # The room for hot-plugged memory would make the kernel reserve 64 MiB of bounce buffers.
    settings = ("DEFAULT guest\nLABEL guest\nLINUX vmlinuz\nINITRD guest.img,seed.img\n"
                f"APPEND {KERNEL_ARGUMENTS} swiotlb=noforce heartbeat=off"
                f"{' ip4=seed' if with_address else ''}\n")
    files = {"vmlinuz": f"/boot/vmlinuz-{version}", "guest.img": guest.initramfs}
    if write_server:
        settings = settings.replace("seed.img", "seed.img,server.img")
        files["server.img"] = image.write_server_archive()
    if recovery:
        settings = settings.replace("seed.img", "seed.img,recovery.img")
        settings = settings.replace("APPEND", f"APPEND rdinit=/{os.path.basename(RECOVERY)}")
        files["recovery.img"] = _recovery_archive()

    def build(folder):
        disk = f"{folder}/disk.raw"
        with tempfile.TemporaryDirectory() as work:
            image.write_module_archive(f"{work}/seed.img", version, SEED_MODULES, "seed")
            write_file(f"{work}/syslinux.cfg", settings)
            run(["mformat", "-C", "-i", disk, "-t", DISK_MIB, "-h", 64, "-s", 32, "::"])
            for name, path in files.items():
                run(["mcopy", "-i", disk, path, f"::{name}"])
            run(["mcopy", "-i", disk, f"{work}/seed.img", f"{work}/syslinux.cfg", "::"])
        run(["syslinux", "--install", disk])
    kind = "recovering" if recovery else "syslinux"  # the cache keeps only three of each kind
    return image.cached(kind, [__file__, *files.values()], build, settings) + "/disk.raw"


def _recovery_archive():
    def build(folder):
        run(["cpio", "-o", "-H", "newc", "-D", os.path.dirname(RECOVERY), "-O", f"{folder}/cpio"],
            stdin_text=os.path.basename(RECOVERY))
    return image.cached("recovery-archive", [RECOVERY], build) + "/cpio"


def write_sector_image(path, mebibytes=4):
    """Writes a raw image with BOOT_SECTOR and random data. Returns its content."""
    content = BOOT_SECTOR + os.urandom((mebibytes << 20) - SECTOR)
    pathlib.Path(path).write_bytes(content)
    return content


def after_boot(content):
    """Returns what a boot makes of the content of write_sector_image."""
    return 2 * BOOT_SECTOR + content[2 * SECTOR:]


def read_image(path, image_format="qcow2"):
    """Returns the content of a small image as its guest sees it, also while that runs."""
    with tempfile.NamedTemporaryFile() as copy:
        run(["qemu-img", "convert", "--force-share", "-f", image_format, path, copy.name])
        return copy.read()


def write_declarations(cluster, **sections):
    """Writes a file with these sections, which replaces the previous one. Returns its path."""
    path = os.path.join(cluster.topology.directory, "generated.yaml")
    write_file(path, json.dumps(sections))
    return path


def apply(cluster, *options, via="n1", **sections):
    """Applies these sections, and confirms removals. Returns the Reply, whatever its exit code."""
    return cluster.ctl_json(via, "apply", "-f", write_declarations(cluster, **sections), *options,
                            timeout=DEADLINE, confirm=True)


def require_applied(cluster, *options, via="n1", **sections):
    """Like apply(), but raises Failure unless the command succeeds."""
    reply = apply(cluster, *options, via=via, **sections)
    expect(reply.returncode == 0, f"{sections} is applied: {reply}")
    return reply


def volumes(cluster, *options, via="n1"):
    """Returns {STORAGE/NAME: its entry in `storage volumes`}."""
    report = cluster.ctl(via, "storage", "volumes", *options, "--json")
    return {f"{one['storage']}/{one['name']}": one for one in report["volumes"]}


def delete_volumes(cluster, *names, via="n1"):
    """Waits until no VM has these volumes, and deletes them."""
    def are_free():
        listed = {name: one for name, one in volumes(cluster, via=via).items() if name in names}
        codes = {one["reason"]["code"] for one in listed.values() if one["reason"]}
        return len(listed) == len(names) and codes <= {"volume_is_base"}
    wait_until(are_free, DEADLINE, f"no VM has {names}", 0.5)
    cluster.ctl(via, "storage", "delete", *names, "--yes", timeout=DEADLINE)


def delete_vm(cluster, vm, via="n1"):
    """Stops and deletes a VM, and then its volumes."""
    names = [name for name, one in volumes(cluster, via=via).items() if one["used_by"] == vm]
    cluster.ctl(via, "vm", "stop", vm, "--force")
    cluster.ctl(via, "delete", "vm", vm)
    delete_volumes(cluster, *names, via=via)
