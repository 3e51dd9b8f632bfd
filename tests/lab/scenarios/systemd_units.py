#!/usr/bin/python3
# ctest: full timeout=1500
"""The packaged units work under a real systemd, with all their restrictions.

The test installs the packages in a clean Debian and boots it as an emulated host, whose kernel has
a watchdog device of its own. tests/lab/systemd_host.py runs the checks inside that host.
"""

import glob
import os
import shutil
import subprocess
import sys
import tempfile

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import capabilities  # noqa: E402
from clusterlab.image import guest_image, newest_kernel  # noqa: E402
from clusterlab.system import complete_path, write_file  # noqa: E402
from clusterlab.topology import DEFAULT_BIN, REPOSITORY  # noqa: E402

# A shutdown stops units in reverse order: clusterd-drain, this unit, clusterd.
CHECK_UNIT = """[Unit]
After=clusterd.service
Before=clusterd-drain.service
[Service]
Type=exec
ExecStart=/usr/local/sbin/systemd_host.py running
ExecStopPost=/usr/local/sbin/systemd_host.py stopping
TimeoutStopSec=120
[Install]
WantedBy=multi-user.target
"""
STAGES = ("running", "stopping")


def call(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def make_disk(folder):
    """Returns the path of an ext4 image of Debian with the packages installed and enabled."""
    root, disk = f"{folder}/root", f"{folder}/disk"
    build = os.path.dirname(os.environ.get("CLUSTERD_BIN_DIR", DEFAULT_BIN))
    call("cpack", "--config", f"{build}/CPackConfig.cmake", "-B", f"{folder}/packages")
    packages = glob.glob(f"{folder}/packages/*.deb")
    os.mkdir(root)
    call("tar", "-C", root, "-xf", call(f"{REPOSITORY}/tests/packaging/chroot", *packages))
    call("unshare", "--pid", "--fork", f"--mount-proc={root}/proc",
         "dpkg", f"--root={root}", "--install", *packages)
    modules = f"/lib/modules/{newest_kernel()}"
    shutil.copytree(modules, root + modules, symlinks=True)
    shutil.copy("/sbin/modprobe", f"{root}/sbin")  # a kernel package would have installed it
    shutil.copy(f"{REPOSITORY}/tests/lab/systemd_host.py", f"{root}/usr/local/sbin")
    write_file(f"{root}/etc/systemd/system/check.service", CHECK_UNIT)
    write_file(f"{root}/etc/clusterd/clusterd.yaml", "virt_type: qemu\n")
    call("systemctl", f"--root={root}", "-q", "enable", "clusterd", "clusterd-drain", "check")
    call("systemctl", f"--root={root}", "-q", "mask", "getty-static", "serial-getty@ttyS0")
    call("mkfs.ext4", "-q", "-d", root, disk, "3G")
    return disk


def boot(disk):
    """Runs the host until it powers itself off, and returns the output of its console."""
    # The cloud kernel has NVMe and ext4 built in, so it needs no initramfs.
    return call(
        "timeout", "900", "qemu-system-x86_64", "-accel", "tcg", "-m", "1536", "-nodefaults",
        "-no-reboot", "-display", "none", "-serial", "stdio", "-kernel", guest_image().kernel,
        "-drive", f"file={disk},format=raw,if=none,id=root,cache=unsafe",
        "-device", "nvme,drive=root,serial=root", "-append",
        "root=/dev/nvme0n1 rw init=/lib/systemd/systemd console=ttyS0 quiet mitigations=off"
        " cryptomgr.notests no_timer_check systemd.hostname=node1 systemd.show_status=0"
        " systemd.default_timeout_start_sec=300 systemd.journald.forward_to_console=1")


def main():
    complete_path()
    capabilities.require(programs={"mkfs.ext4": "e2fsprogs", "debootstrap": "debootstrap"})
    with tempfile.TemporaryDirectory(prefix="clusterd-systemd-") as folder:
        console = boot(make_disk(folder))
    print(console)
    failed = [stage for stage in STAGES if f"RESULT {stage} passed" not in console]
    print(f"FAILED: {failed}" if failed else "passed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
