"""Builds and caches the guests' kernel and initramfs, and the disk of the database guest.

The kernel and the initramfs are uncompressed, which boots fastest under emulation. The cache key is
a hash of the inputs, so a change to guest_init.sh or qemu-ga causes a rebuild.
"""

import dataclasses
import glob
import hashlib
import lzma
import os
import re
import shutil
import stat
import tempfile

from .system import LabError, file_lock, run

CACHE_DIRECTORY = "/var/cache/clusterd-lab"
CAPABILITY_CACHE = os.path.join(CACHE_DIRECTORY, "capabilities")
CAPABILITIES = "/var/cache/libvirt/qemu/capabilities"
IMAGES_KEPT = 3  # of each kind
GUEST_INIT = os.path.join(os.path.dirname(os.path.dirname(__file__)), "guest_init.sh")
DATABASE_RECIPE = os.path.join(os.path.dirname(GUEST_INIT), "database")

# guest_init.sh loads these modules in this order. Built-in modules are skipped.
AGENT_MODULES = ["virtio_pci", "virtio_console"]
OTHER_MODULES = ["virtio_blk", "virtio_net", "button", "evdev"]
UEFI_MODULES = ["efivarfs"]  # loaded by firmware.py
PANIC_MODULES = ["pvpanic-mmio"]  # loaded by guest_faults.py

# The kernel image inside a bzImage starts with the magic bytes of its compression.
COMPRESSIONS = ((b"\x02\x21\x4c\x18", ["lz4", "-dc"]), (b"\xfd7zXZ\x00", ["xz", "-dc"]),
                (b"\x28\xb5\x2f\xfd", ["zstd", "-dc"]))

SHUTDOWN = """#!/bin/busybox sh
# The guest agent runs this script.
case "$*" in *-r*) reboot -f ;; *) poweroff -f ;; esac
"""
POWER_BUTTON = "#!/bin/busybox sh\npoweroff -f\n"


@dataclasses.dataclass(frozen=True)
class GuestImage:
    kernel: str
    initramfs: str


def guest_image():
    """Returns the image for the newest installed kernel, and builds it if it is not cached."""
    version = newest_kernel()

    def build(folder):
        extract_kernel(f"/boot/vmlinuz-{version}", os.path.join(folder, "vmlinux"))
        _build_initramfs(version, os.path.join(folder, "initramfs.cpio"))
    folder = cached("busybox", [*_boot_inputs(), GUEST_INIT, _agent_program()], build)
    return GuestImage(os.path.join(folder, "vmlinux"), os.path.join(folder, "initramfs.cpio"))


def debian_root():
    """Returns a root directory with the packages of the database guest. Change only a copy."""
    bootstrap = os.path.join(DATABASE_RECIPE, "bootstrap")
    return cached("debian", [bootstrap], lambda root: run([bootstrap, root], timeout=1200))


def database_image():
    """Returns the folder of the database guest, and builds it if it is not cached. It has
    disk.qcow2, database.cpio for the kernel of guest_image(), and the guest's own directory usr."""
    def build(folder):
        with tempfile.TemporaryDirectory(dir=folder) as root:
            run(["cp", "-aT", debian_root(), root], timeout=300)
            run([f"{DATABASE_RECIPE}/configure", root, f"{folder}/disk.qcow2"], timeout=300)
            shutil.move(os.path.join(root, "usr"), folder)
        write_disk_initramfs(os.path.join(folder, "database.cpio"), newest_kernel(),
                             AGENT_MODULES + OTHER_MODULES)
    return cached("database", [*_boot_inputs(), *sorted(glob.glob(f"{DATABASE_RECIPE}/*"))], build)


def write_disk_initramfs(target, version, modules, system="/"):
    """Writes an initramfs that loads `modules` and boots /dev/vda. They are those of the kernel
    `version` in the root directory `system`."""
    with tempfile.TemporaryDirectory() as root:
        os.mkdir(os.path.join(root, "modules"))
        _install(shutil.which("busybox"), root, "bin/busybox")
        _install(os.path.join(DATABASE_RECIPE, "init"), root, "init")
        _install_modules(version, modules, root, "all", system)
        _pack(root, target)


def write_module_archive(target, version, modules, list_name):
    """Writes a further initramfs with `modules`, which it lists in /modules/LIST_NAME."""
    with tempfile.TemporaryDirectory() as root:
        os.mkdir(os.path.join(root, "modules"))
        _install_modules(version, modules, root, list_name)
        _pack(root, target)


def write_server_archive():
    """Returns the path of a cached initramfs with tests/lab/write_server.c as /write_server."""
    source = os.path.join(os.path.dirname(GUEST_INIT), "write_server.c")

    def build(folder):
        with tempfile.TemporaryDirectory() as root:
            run(["gcc", "-O2", "-Wall", "-Werror", "-static", "-o", f"{root}/write_server", source])
            _pack(root, f"{folder}/server.cpio")
    return cached("write-server", [source], build) + "/server.cpio"


def cached(kind, inputs, build, text=""):
    """Returns the folder that `build(folder)` has filled for the contents of the files `inputs`,
    and for the further input `text`."""
    digest = hashlib.sha256()
    for path in inputs:
        with open(path, "rb") as file:
            digest.update(hashlib.sha256(file.read()).digest())
    if text:
        digest.update(hashlib.sha256(text.encode()).digest())
    prefix = os.path.join(CACHE_DIRECTORY, kind)
    folder = f"{prefix}-{digest.hexdigest()[:12]}"
    with file_lock(f"{prefix}.lock"):
        if not os.path.isdir(folder):
            with tempfile.TemporaryDirectory(dir=CACHE_DIRECTORY, prefix="building-") as building:
                os.chmod(building, 0o755)
                build(building)
                os.rename(building, folder)
            for old in sorted(glob.glob(f"{prefix}-*"), key=os.path.getmtime)[:-IMAGES_KEPT]:
                shutil.rmtree(old, ignore_errors=True)
    return folder


def share_capabilities(cluster):
    """Fills libvirt's QEMU capability cache on all nodes, as on a host that has run for a while.

    Otherwise each libvirtd would probe QEMU at its first guest start, which adds 0.8 s to the
    measurements. One node of each platform probes, or validates an earlier lab's cache, and the
    others get a copy.
    """
    by_cache = {}
    for node in cluster.nodes.values():
        by_cache.setdefault(_capabilities(node), []).append(node)
    for cache, (first, *others) in by_cache.items():
        first.run(["virsh", "capabilities"], timeout=60)  # probes every emulator, as clusterd does
        with file_lock(CAPABILITY_CACHE + ".lock"):
            for folder in (*(node.disk(CAPABILITIES) for node in others), cache):
                shutil.copytree(first.disk(CAPABILITIES), folder, dirs_exist_ok=True)


def preload_capabilities(node):
    """Copies the capability cache of an earlier lab to a node before its first boot."""
    with file_lock(CAPABILITY_CACHE + ".lock"):
        if os.path.isdir(_capabilities(node)):
            shutil.copytree(_capabilities(node), node.disk(CAPABILITIES), dirs_exist_ok=True)


def _capabilities(node):
    return os.path.join(CAPABILITY_CACHE, node.topology.platform_of(node.name) or "machine")


def newest_kernel():
    """Returns the version of the newest kernel in /boot, preferring cloud kernels."""
    versions = [path.partition("vmlinuz-")[2] for path in glob.glob("/boot/vmlinuz-*-amd64")]
    versions = [version for version in versions if os.path.isdir(f"/lib/modules/{version}/kernel")]
    if not versions:
        raise LabError("no Debian kernel with modules found (package linux-image-cloud-amd64)")

    def rank(version):
        return "cloud" in version, [int(number) for number in re.findall(r"\d+", version)]

    return max(versions, key=rank)


def _boot_inputs():
    return [__file__, shutil.which("busybox"), f"/boot/vmlinuz-{newest_kernel()}"]


def _agent_program():
    found = shutil.which("qemu-ga", path="/usr/sbin:/usr/bin")
    if not found:
        raise LabError("qemu-ga is not installed (Debian package qemu-guest-agent)")
    return found


def extract_kernel(compressed, target):
    """Writes the uncompressed kernel inside the bzImage `compressed` to `target`."""
    with open(compressed, "rb") as file:
        content = file.read()
    for magic, decompress in COMPRESSIONS:
        offset = content.find(magic)
        while offset >= 0:
            with tempfile.NamedTemporaryFile(dir=os.path.dirname(target)) as packed:
                packed.write(content[offset:])
                packed.flush()
                # Trailing bytes can make the decompressor fail, so check its output instead.
                command = f"{' '.join(decompress)} < {packed.name} > {target}"
                run(["sh", "-c", command], check=False, timeout=120)
            with open(target, "rb") as file:
                if file.read(4) == b"\x7fELF":
                    return
            offset = content.find(magic, offset + 1)
    raise LabError(f"{compressed} contains no kernel compressed with lz4, xz or zstd")


def _build_initramfs(version, target):
    with tempfile.TemporaryDirectory() as root:
        for folder in ("bin", "sbin", "dev", "proc", "sys", "run", "tmp", "modules", "www",
                       "var/run", "etc/acpi/PWRF"):
            os.makedirs(os.path.join(root, folder))
        _install(shutil.which("busybox"), root, "bin/busybox")
        _install(GUEST_INIT, root, "init")
        _install_text(SHUTDOWN, root, "sbin/shutdown")
        _install_text(POWER_BUTTON, root, "etc/acpi/PWRF/00000080")
        _install_text('NAME="clusterd lab guest"\nID=clusterd-lab\n', root, "etc/os-release")
        _install_with_libraries(_agent_program(), root, "sbin/qemu-ga")
        _install_modules(version, AGENT_MODULES, root, "agent")
        _install_modules(version, OTHER_MODULES, root, "other")
        _install_modules(version, UEFI_MODULES, root, "uefi")
        _install_modules(version, PANIC_MODULES, root, "panic")
        _pack(root, target)


def _pack(root, target):
    run(["sh", "-c", f"cd {root} && find . | cpio --quiet -o -H newc > {target}"])


def _install_modules(version, names, root, list_name, system="/"):
    """Copies modules and their dependencies, and lists them in load order in modules/LIST_NAME."""
    order = []
    for name in names:
        shown = run(["modprobe", "-d", system, "-S", version, "--show-depends", name],
                    check=False).stdout
        order += [line.split()[1] for line in shown.splitlines() if line.startswith("insmod ")]
    listing = ""
    # The modules in arch are optional, and need instructions that the emulated processor lacks.
    for path in dict.fromkeys(path for path in order if "/kernel/arch/" not in path):
        target = "/modules/" + os.path.basename(path).removesuffix(".xz")
        if not target.endswith(".ko"):
            raise LabError(f"{path}: only modules that are uncompressed or use xz are supported")
        read = lzma.open if path.endswith(".xz") else open
        with read(path, "rb") as module, open(root + target, "wb") as copy:
            shutil.copyfileobj(module, copy)
        listing += target + "\n"
    _install_text(listing, root, f"modules/{list_name}")


def _install_with_libraries(program, root, target):
    _install(program, root, target)
    for path in re.findall(r"(/\S+) \(0x", run(["ldd", program]).stdout):
        _install(path, root, path.lstrip("/"))


def _install(source, root, target):
    path = os.path.join(root, target)
    os.makedirs(os.path.dirname(path), exist_ok=True)
    shutil.copyfile(os.path.realpath(source), path)
    os.chmod(path, stat.S_IMODE(os.stat(source).st_mode) | 0o755)


def _install_text(text, root, target):
    path = os.path.join(root, target)
    with open(path, "w", encoding="utf-8") as file:
        file.write(text)
    os.chmod(path, 0o755)
