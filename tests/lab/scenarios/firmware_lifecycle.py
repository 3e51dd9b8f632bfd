#!/usr/bin/python3
# ctest: full
"""Firmware state through a stop without a daemon, a key rotation, old files and a deletion."""

import os
import signal
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import declarations, firmware, tpm  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.view import vms, wait_agents, wait_online, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 60.0
NVRAM = "/var/lib/libvirt/qemu/nvram/explicit.fd"
KEY = "/etc/corosync/authkey"


def index_on(node, guest):
    found = tpm.read(node.disk(firmware.tpm_directory(guest)), firmware.SIZE)
    return found and found.decode().strip()


def start_on(cluster, guest, node):
    firmware.declare(cluster, "n3", guest,
                     f", shutdown_timeout: 1s, placement: {{ prefer: [{node}] }}")
    cluster.ctl("n3", "vm", "start", "win")
    wait_vms(cluster, "n3", {"win": node})


def wait_stopped(cluster):
    wait_until(lambda: vms(cluster, "n3").get("win", {}).get("state") == "stopped", DEADLINE,
               "win has stopped")


def body(scenario):
    cluster = scenario.cluster
    n1, n2, n3 = cluster.nodes.values()
    guest = firmware.FirmwareGuest("win", 0, cluster.topology.shared_directory, block=True,
                                   nvram=NVRAM)
    cluster.initialize(workers=[], vm_capacity=dict.fromkeys(cluster.nodes, 4),
                       migration="{ transport: tcp }", settings=declarations.LOOP_DEVICES)
    wait_online(cluster)
    scenario.step("an adopted VM writes and stops while its daemon is down")
    n1.run(["virsh", "create", firmware.write_xml(cluster, guest)])
    firmware.declare(cluster, "n1", guest, ", shutdown_timeout: 1s")
    wait_agents(cluster, {"win": "n1"}, firmware.BOOT_DEADLINE)
    firmware.wait_state(cluster, "n3", "win", "replicated")
    cluster.ctl("n3", "vm", "unmanage", "win")
    n1.hold_service("clusterd", signal.SIGTERM)
    wait_until(lambda: n1.services()["clusterd"]["state"] == "held", DEADLINE, "clusterd exits")
    firmware.write(cluster, "win", "unobserved")
    n1.run(["virsh", "destroy", "win"])
    n1.release_service("clusterd")
    wait_online(cluster)
    wait_stopped(cluster)

    scenario.step("the key is replaced, on n3 last, and the VM starts on n2")
    key = os.urandom(128).hex()
    for node in (n1, n2):
        write_file(node.disk(KEY), key, 0o400)
    start_on(cluster, guest, "n2")
    reason = firmware.wait_state(cluster, "n3", "win", "failed")["reason"]
    expect(reason["code"] == "firmware_key_missing_on", f"n3 lacks the key: {reason}")
    write_file(n3.disk(KEY), key, 0o400)
    firmware.wait_state(cluster, "n3", "win", "replicated")
    wait_agents(cluster, {"win": "n2"}, firmware.BOOT_DEADLINE)
    found = firmware.read(cluster, "win")
    expect(found == ({"unobserved"}, "unobserved"), f"the guest reads its state: {found}")

    scenario.step("it migrates back to n1, which has old files")
    firmware.write(cluster, "win", "topsecret")
    cluster.ctl("n3", "vm", "migrate", "win", "--to", "n1")
    wait_vms(cluster, "n3", {"win": "n1"})
    firmware.wait_state(cluster, "n3", "win", "replicated")
    cluster.ctl("n3", "vm", "stop", "win")
    wait_stopped(cluster)
    leaks = n3.run(["grep", "-r", "-l", "topsecret", "/var/lib/clusterd", "/var/log"], check=False)
    expect(leaks.returncode == 1, f"the state is not stored in clear on n3: {leaks}")
    start_on(cluster, guest, "n3")
    expect(index_on(n3, guest) == "topsecret", "the migrated TPM was replicated")
    with open(n3.disk(NVRAM), "rb") as file:
        expect(b"topsecret" in file.read(), "the migrated variables were replicated")

    scenario.step("a deletion leaves only the newest files, and a new declaration finds them")
    cluster.ctl("n3", "vm", "stop", "win")
    wait_stopped(cluster)
    cluster.ctl("n3", "delete", "vm", "win")
    wait_until(lambda: not any(index_on(node, guest) or os.path.exists(node.disk(NVRAM))
                               for node in (n1, n2)), DEADLINE, "n1 and n2 have no copies")
    firmware.declare(cluster, "n1", guest, ", placement: { prefer: [n1] }")
    wait_vms(cluster, "n3", {"win": "n1"})
    expect(index_on(n1, guest) == "topsecret", "the TPM came from n3")


if __name__ == "__main__":
    run(body, node_count=3, programs=firmware.PROGRAMS)
