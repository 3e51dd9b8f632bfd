"""Writes to UEFI variables and a TPM that cannot be logged, and must survive the host (R32).

The lab has three nodes, and the guest runs on n1.
"""

import pathlib
import time

from . import declarations, firmware, tpm
from .scenario import expect
from .view import status, wait_agents, wait_online, wait_vms
from .wait import wait_until

NAME = "win"
TEXT = "unlogged"
DEADLINE = 120.0
COPY_TIME = 5.0  # far more than a copy needs, because the machine may be busy


def start(cluster, guest, storages, **declaration):
    """Boots the guest on n1. Waits until its state is logged, and every node has this number of
    heartbeat storages."""
    cluster.initialize(workers=[], vm_capacity=dict.fromkeys(cluster.nodes, 4),
                       settings=declarations.LOOP_DEVICES, **declaration)
    wait_online(cluster)
    firmware.declare(cluster, "n1", guest, ", placement: { prefer: [n1, n2] }")
    wait_vms(cluster, "n2", {NAME: "n1"}, DEADLINE)
    wait_agents(cluster, {NAME: "n1"}, firmware.BOOT_DEADLINE, interval=1.0)
    firmware.wait_state(cluster, "n2", NAME, "replicated")
    wait_until(lambda: all([one["problem"] or None for one in node["storages"]] == [None] * storages
                           for node in status(cluster, "n2")["nodes"]),
               DEADLINE, f"every node has {storages} working heartbeat storages", 0.5)


def fail_in_isolation(scenario, guest):
    """Only a storage can carry the write, because n1 reaches no other node."""
    cluster = scenario.cluster
    scenario.step("the cluster network fails, the guest writes, and its host loses power")
    cluster.partition(*([name] for name in cluster.nodes))
    wait_until(lambda: cluster.membership("n1")[0] == {"n1"}, DEADLINE, "n1 is alone")
    firmware.write(cluster, NAME, TEXT)
    time.sleep(COPY_TIME)
    cluster.node("n1").power_cut()
    cluster.heal()
    expect_write_on_n2(scenario, guest)


def expect_write_on_n2(scenario, guest):
    cluster = scenario.cluster
    scenario.step("the VM starts on n2 with that write")
    wait_vms(cluster, "n3", {NAME: "n2"}, DEADLINE)
    n2 = cluster.node("n2")
    index = tpm.read(n2.disk(firmware.tpm_directory(guest)), firmware.SIZE)
    (variables,) = (path for path in pathlib.Path(n2.disk("/var/lib/libvirt/qemu/nvram")).iterdir()
                    if path.suffix in (".fd", ".raw", ".qcow2"))
    found = (index and index.decode().strip(), TEXT.encode() in variables.read_bytes())
    expect(found == (TEXT, True), f"the TPM and the UEFI variables have the write: {found}")


def expect_encrypted(paths):
    """Requires that the files have data, but not the guest's write in the clear."""
    contents = [pathlib.Path(path).read_bytes() for path in paths]
    expect(contents and not any(TEXT.encode() in content for content in contents),
           f"the copies are encrypted: {paths}")
