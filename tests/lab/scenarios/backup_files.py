#!/usr/bin/python3
# ctest: full
"""Single files are listed and extracted from ext4, NTFS, and XFS on LVM, without privileges."""

import contextlib
import os
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, system  # noqa: E402
from clusterlab.guests import attach_loop, disk_element  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

PARSER_ID = "65530"
TREE = {"plain": b"text\n", "empty": b"", "sub/random": os.urandom(300_000),
        'sub/a|"c"\\$é': b"odd name", "sparse": bytes(2 << 20) + b"end"}
ODD_LINKS = {"long": "/outside/the/inode" * 10, "a -> b": "c -> d"}


def make_disks(folder):
    """Returns the paths of a disk with ext4 and NTFS partitions, and of one with XFS on LVM."""
    for name, content in TREE.items():
        os.makedirs(os.path.dirname(f"{folder}/tree/data/{name}"), exist_ok=True)
        with open(f"{folder}/tree/data/{name}", "wb") as file:
            file.write(content)
    os.symlink("/etc/shadow", f"{folder}/tree/data/link")
    for name, target in ODD_LINKS.items():
        os.symlink(target, f"{folder}/tree/data/{name}")
    os.mkfifo(f"{folder}/tree/data/pipe")
    lines = {name: f"{os.path.basename(name)} ---644 0 0 tree/data/{name}" for name in TREE}
    system.write_file(f"{folder}/prototype", "\n".join([
        "unused", "0 0", "d--755 0 0", "srv d--755 0 0", "link l--777 0 0 /etc/shadow",
        "pipe p--644 0 0", *(lines[name] for name in TREE if "/" not in name), "sub d--755 0 0",
        *(lines[name] for name in TREE if "/" in name), "$", "$", "$", ""]))
    system.run(["sh", "-ec", f"""cd {folder}
        truncate -s 24M parts.raw; truncate -s 14M ntfs.raw
        printf 'start=2048,size=16384\\nstart=20480\\n' | sfdisk -q parts.raw
        mkfs.ext4 -q -E offset=1048576 -d tree parts.raw 8M
        mkntfs -q -F -Q ntfs.raw; ntfscp ntfs.raw tree/data/sub/random Report.doc
        dd if=ntfs.raw of=parts.raw bs=1M seek=10 conv=notrunc
        truncate -s 320M xfs.raw; mkfs.xfs -q -p prototype xfs.raw; truncate -s 330M lvm.raw"""])
    # Without the device mapper, LVM writes only its metadata. The volume begins at 1 MiB.
    device = attach_loop(f"{folder}/lvm.raw")
    lvm = ["--devices", device, "--driverloaded", "n", "--autobackup", "n"]
    system.run(["vgcreate", *lvm, "guestvg", device])
    system.run(["lvcreate", *lvm, "-an", "-Zn", "-n", "root", "-L", "320M", "guestvg"])
    system.run(["dd", f"if={folder}/xfs.raw", f"of={folder}/lvm.raw", "bs=1M", "seek=1",
                "conv=notrunc,sparse"])
    return f"{folder}/parts.raw", f"{folder}/lvm.raw"


def expect_tree(folder):
    for name, content in TREE.items():
        with open(f"{folder}/{name}", "rb") as file:
            expect(file.read() == content, f"{folder}/{name} differs")
    expect(os.readlink(f"{folder}/link") == "/etc/shadow", "the link differs")
    expect(not os.path.lexists(f"{folder}/pipe"), "the pipe was created")


def parsers(node):
    """Returns the node's pids of the processes of the parsers' user."""
    return node.run(["pgrep", "-r", "R,S,D", "-u", PARSER_ID], check=False).stdout.split()


def body(scenario):
    cluster = scenario.cluster
    shared = cluster.topology.shared_directory
    parts, lvm = make_disks(shared)
    vault = backups.Repository(cluster)
    vault.create()
    cluster.initialize(
        workers=["n1"], vms_per_node=1, sections=backups.section([vault]),
        hardware={"vm1": {"disk_xml": disk_element(parts) + disk_element(lvm, "vdb")}},
        keys={"vm1": vault.policy() + "\n    state: stopped"})
    backups.require(cluster, "n1", "now", "vm1", "--name", "point")

    def files(*words):
        return backups.command(cluster, "n1", "files", "vm1", "point", *words)

    scenario.step("ext4: a directory is extracted, but never over an existing one")
    words = ["/data", "--filesystem", "vda1", "--to", f"{shared}/out"]
    expect((reply := files(*words)).returncode == 0, f"{reply}")
    expect_tree(f"{shared}/out/data")
    for name, target in ODD_LINKS.items():
        expect(os.readlink(f"{shared}/out/data/{name}") == target, f"the link {name} differs")
    expect((reply := files(*words)).rejected("ctl_files_failed"), f"{reply}")
    expect((reply := files("/none", *words[1:])).rejected("ctl_files_not_found"), f"{reply}")

    scenario.step("NTFS: the root is listed, and a file is found by its Windows path")
    reply = files("/", "--filesystem", "vda2")
    expect([(file["name"], file["size"]) for file in reply.final["files"]]
           == [("Report.doc", len(TREE["sub/random"]))], f"{reply}")
    reply = files("\\REPORT.DOC", "--filesystem", "vda2", "--to", f"{shared}/out")
    expect(reply.returncode == 0, f"{reply}")
    with open(f"{shared}/out/Report.doc", "rb") as file:
        expect(file.read() == TREE["sub/random"], "Report.doc differs")

    scenario.step("XFS on LVM: a directory is found among all file systems")
    expect((reply := files("/srv", "--to", f"{shared}/out")).returncode == 0, f"{reply}")
    expect_tree(f"{shared}/out/srv")

    scenario.step("a parser has no capability or network, and ends with clusterctl")
    node = cluster.node("n1")
    seen = {}

    def inspect():
        for pid in parsers(node):
            path = node.live_path(f"/proc/{pid}")
            with contextlib.suppress(OSError), open(f"{path}/status", encoding="ascii") as file:
                status = dict(line.split(":", 1) for line in file)
                if status["Name"].strip() == "guestfish":
                    seen.update(status, network=os.readlink(f"{path}/ns/net"))
        return seen
    with node.popen(["sh", "-c", "echo $$; exec clusterctl backup files vm1 point /"],
                    stdout=subprocess.PIPE, text=True) as process:
        pid = process.stdout.readline().strip()
        try:
            wait_until(inspect, 60.0, "guestfish runs")
        finally:
            node.run(["kill", "-KILL", pid])
    expect(int(seen["CapPrm"], 16) == 0 and int(seen["NoNewPrivs"]) == 1, f"{seen}")
    expect(seen["network"] != os.readlink(f"/proc/{node.init.pid}/ns/net"), "it has a network")
    wait_until(lambda: not parsers(node), 30.0, "the parsers have ended")
    backups.wait_clean(cluster)


if __name__ == "__main__":
    run(body, node_count=1, programs={
        "restic": "restic", "nbdkit": "nbdkit", "nbdfuse": "libnbd-bin", "fls": "sleuthkit",
        "guestfish": "guestfish", "mkntfs": "ntfs-3g", "sfdisk": "fdisk", "lvcreate": "lvm2",
        "mkfs.xfs": "xfsprogs"})
