#!/usr/bin/python3
"""A new cluster restores every point of the repositories that earlier releases have written, with
the disks, the TPM and the declaration of their VM.

With CLUSTERD_NEW_RELEASE=VERSION in the environment, it stores a repository for that version
instead."""

import os
import pathlib
import shutil
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

import yaml  # noqa: E402
from clusterlab import backups, bare_guest, system, tpm, view  # noqa: E402
from clusterlab.guests import DISK_BYTES, disk_element, make_image  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

RELEASES = pathlib.Path(__file__).resolve().parents[2] / "formats"
ARCHIVE = "repository.tar.gz"
MIB = 1 << 20

# The stored repositories have this content. Do not change it.
FORMATS = {"vda": "raw", "vdb": "qcow2"}
# The writes before each point: (disk, byte value, offset, length). The second one is incremental.
POINTS = {"first": [("vda", 1, 0, 8192), ("vda", 2, MIB - 4096, 8192), ("vdb", 3, 2 * MIB, 4096)],
          "second": [("vda", 4, 4096, 4096), ("vdb", 5, DISK_BYTES - 4096, 4096)]}
SETTINGS = {"description": "A released VM", "priority": 70, "labels": {"tier": "gold"}}


def disks_at(point):
    disks = {target: bytearray(DISK_BYTES) for target in FORMATS}
    for name, writes in POINTS.items():
        for target, value, offset, length in writes:
            disks[target][offset:offset + length] = bytes([value]) * length
        if name == point:
            break
    return disks


def image_of(cluster, name, target):
    return os.path.join(cluster.topology.shared_directory, f"{name}-{target}.{FORMATS[target]}")


def read_image(path):
    system.run(["qemu-img", "convert", "-U", "-O", "raw", path, path + ".copy"])
    return pathlib.Path(path + ".copy").read_bytes()


def wait_running(cluster):
    wait_until(lambda: view.vms(cluster, "n1")["vm1"]["state"] == "running", 60.0, "vm1 runs")


def store(scenario, archive):
    cluster = scenario.cluster
    vault = backups.Repository(cluster)
    expect(not archive.exists(), f"{archive} exists, and must not be replaced")
    backups.initialize(cluster, {}, [vault], workers=[], vm_capacity={"n1": 4})
    tpm.create(cluster.node("n1").disk(bare_guest.TPM_DIRECTORY), bare_guest.TPM_SECRET)
    disks = "".join(disk_element(make_image(image_of(cluster, "vm1", target), kind), target,
                                 image_format=kind) for target, kind in FORMATS.items())
    folder = pathlib.Path(cluster.topology.directory)
    (folder / "vm1.xml").write_text(bare_guest.domain_xml(disks + bare_guest.TPM))
    (folder / "vm1.yaml").write_text(yaml.safe_dump({"vms": {"vm1": {
        "domain": "vm1.xml", "backup": {"repository": vault.name, "every": "0s"}, **SETTINGS}}}))
    cluster.ctl("n1", "apply", "-f", str(folder / "vm1.yaml"))
    wait_running(cluster)
    for point, writes in POINTS.items():
        for target, *write in writes:
            bare_guest.fill(cluster.node("n1"), [target], *write)
        stored = vault.read_disks(vault.back_up("vm1", "--name", point))
        expect(stored == disks_at(point), f"the point {point} has other data")
    archive.parent.mkdir(exist_ok=True)
    system.run(["tar", "-C", os.path.dirname(vault.location), "-czf", str(archive), "."])
    scenario.step(f"stored {archive}")


def restore(scenario, vault, point):
    cluster = scenario.cluster
    scenario.step(f"{vault.name}: the point {point} is restored")
    images = {target: image_of(cluster, f"{vault.name}-{point}", target) for target in FORMATS}
    backups.require(cluster, "n1", "restore", "vm1", point, "--trust-point", "--original-is-off",
                    "--repository", vault.name,
                    *(f"--disk={disk}={path}" for disk, path in images.items()))
    wait_running(cluster)
    for target, content in disks_at(point).items():
        expect(read_image(images[target]) == content, f"{target} differs")
    tpm_directory = cluster.node("n1").disk(bare_guest.TPM_DIRECTORY)
    secret = tpm.read(tpm_directory, len(bare_guest.TPM_SECRET))
    expect(secret == bare_guest.TPM_SECRET, f"the TPM has {secret}")
    exported = pathlib.Path(cluster.topology.directory, f"{vault.name}-{point}")
    cluster.ctl("n1", "config", "export", "--to", str(exported))
    declared = [yaml.safe_load(path.read_text()).get("vms", {}).get("vm1", {})
                for path in exported.rglob("*.yaml")]
    expect(any(SETTINGS.items() <= vm.items() for vm in declared), f"lost settings: {declared}")

    cluster.ctl("n1", "vm", "stop", "vm1", "--force")
    cluster.ctl("n1", "delete", "vm", "vm1")
    shutil.rmtree(tpm_directory, ignore_errors=True)
    expect(not os.path.exists(tpm_directory), "the next restore would find this TPM")


def unpack(cluster, release):
    """Returns the Repository of a release, under a name of its own."""
    vault = backups.Repository(cluster, "of-" + release.replace(".", "-"))
    system.run(["tar", "-C", os.path.dirname(vault.location), f"--transform=s/vault/{vault.name}/",
                "-xf", str(RELEASES / release / ARCHIVE)])
    return vault


def body(scenario):
    cluster = scenario.cluster
    if version := os.environ.get("CLUSTERD_NEW_RELEASE"):
        store(scenario, RELEASES / version / ARCHIVE)
        return
    releases = sorted(set(os.listdir(RELEASES)) - {"0.1.0"})  # that one has stored no repository
    expect("level-3" in releases, f"{RELEASES} is incomplete")
    vaults = [unpack(cluster, release) for release in releases]
    cluster.initialize(workers=[], vm_capacity={"n1": 4}, sections=backups.section(vaults))
    view.wait_online(cluster)
    for vault in vaults:
        names = [point["name"] for point in vault.points("vm1")]
        expect(names == list(POINTS), f"{vault.name} has the points {names}")
        for point in POINTS:
            restore(scenario, vault, point)


if __name__ == "__main__":
    run(body, node_count=1, guests=False,
        programs={"restic": "restic", "swtpm": "swtpm", "qemu-img": "qemu-utils"})
