"""Checks that this machine can run a lab.

If it cannot, a test exits with 77, which CTest reports as skipped. With CI=true the test fails
instead, so that a misconfigured CI runner is noticed.
"""

import contextlib
import glob
import os
import shutil
import sys

from .network import enter
from .system import LabError, run

SKIPPED = 77
FAILED = 1

# program -> Debian package
PROGRAMS = {
    "corosync": "corosync", "corosync-quorumtool": "corosync", "libvirtd": "libvirt-daemon-system",
    "virsh": "libvirt-clients", "ipmi_sim": "openipmi", "ipmitool": "ipmitool",
    "fence_ipmilan": "fence-agents", "ip": "iproute2", "nft": "nftables", "nsenter": "util-linux",
    "unshare": "util-linux", "chrt": "util-linux", "timeout": "coreutils", "losetup": "mount",
}
GUEST_PROGRAMS = {
    "qemu-system-x86_64": "qemu-system-x86", "busybox": "busybox-static",
    "qemu-ga": "qemu-guest-agent", "cpio": "cpio", "modprobe": "kmod", "lz4": "lz4",
    "xz": "xz-utils", "zstd": "zstd", "ldd": "libc-bin",
}
QDEVICE_PROGRAMS = {"corosync-qnetd": "corosync-qnetd", "corosync-qdevice": "corosync-qdevice"}
METRICS_PROGRAMS = {"prometheus": "prometheus", "promtool": "prometheus"}
ALERTS_PROGRAMS = {**METRICS_PROGRAMS, "prometheus-alertmanager": "prometheus-alertmanager"}
HOST_PROGRAMS = {"mmdebstrap": "mmdebstrap", "systemd-nspawn": "systemd-container",
                 "ssh": "openssh-client", "mkfs.ext4": "e2fsprogs"}
WEB_PROGRAMS = {"chromium": "chromium", "node": "nodejs"}
SEARCH_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


def missing(guests=True, qdevice=False, programs=None):
    """Returns a message for each unmet requirement."""
    if os.geteuid() != 0:
        return ["root is required to create namespaces and network devices (use sudo)"]
    wanted = {**PROGRAMS, **(GUEST_PROGRAMS if guests else {}),
              **(QDEVICE_PROGRAMS if qdevice else {}), **(programs or {})}
    absent = [f"{program} is not installed (Debian package {package})"
              for program, package in wanted.items()
              if shutil.which(program, path=SEARCH_PATH) is None]
    if guests and not glob.glob("/boot/vmlinuz-*-amd64"):
        absent.append("no kernel for the guests in /boot (Debian package linux-image-cloud-amd64)")
    if guests and not os.path.exists("/dev/net/tun"):
        absent.append("/dev/net/tun is missing, and the guests need it for their network")
    # The probes use the programs above.
    return absent or [text for probe in (_namespaces, _switch, _realtime) for text in probe()]


def require(guests=True, qdevice=False, programs=None):
    """Prints the unmet requirements and exits with 77 (1 if CI=true), if there are any.

    `programs` maps additional required programs to their Debian packages.
    """
    reasons = missing(guests, qdevice, programs)
    if not reasons:
        return
    in_ci = os.environ.get("CI") == "true"
    print("FAILED: CI=true, but" if in_ci else "SKIPPED:", "the lab cannot run here:",
          file=sys.stderr)
    for reason in reasons:
        print(f"  - {reason}", file=sys.stderr)
    sys.exit(FAILED if in_ci else SKIPPED)


def _namespaces():
    try:
        run(["unshare", "--pid", "--fork", "--mount", "--uts", "--ipc", "sh", "-c",
             "mount -t tmpfs tmpfs /run && mount -t proc proc /proc"])
    except LabError as error:
        yield f"cannot create pid, mount, UTS and IPC namespaces: {error}"


def _switch():
    """Tests bridges, veth pairs and nftables bridge rules in a network namespace."""
    namespace = f"clusterlab-probe-{os.getpid()}"
    rules = "table bridge t {\n chain c { type filter hook forward priority 0;\n }\n}\n"
    try:
        run(["ip", "netns", "add", namespace])
        try:
            run(["ip", "-n", namespace, "link", "add", "br0", "type", "bridge"])
            run(["ip", "-n", namespace, "link", "add", "v0", "type", "veth", "peer", "name", "v1"])
            run([*enter(namespace), "unshare", "--mount", "mount", "-t", "sysfs", "sysfs", "/sys"])
            run([*enter(namespace), "nft", "-f", "-"], stdin_text=rules)
        finally:
            with contextlib.suppress(LabError):
                run(["ip", "netns", "delete", namespace])
    except LabError as error:
        yield f"cannot create a network namespace with a bridge and nftables rules: {error}"


def _realtime():
    try:
        run(["chrt", "-r", "1", "true"])
    except LabError as error:
        yield f"real-time scheduling is not available: {error}"
