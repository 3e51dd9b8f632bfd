#!/usr/bin/python3
# ctest: full timeout=900
"""After the first tutorial, the commands of "Set up backups" take a backup and restore it.

The commands are extracted from the page. The guest must then read the data of the restore point.
"""

import os
import re
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, document, hosts  # noqa: E402
from clusterlab.capabilities import HOST_PROGRAMS  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.tutorial import VM, Tutorial, answer_prompt  # noqa: E402
from clusterlab.view import doctor, vms, wait_agents  # noqa: E402

PAYLOAD_KIB = 16


def body(scenario):
    cluster = scenario.cluster
    n1 = cluster.node("n1")
    password, repository, policy, verify, patch = document.blocks(
        "guide/backups.md", "Set up backups")

    def type_in(command):
        scenario.step(f"n1# {command}")
        print(n1.shell(command.replace("db1", VM) + " 2>&1", 240.0), end="", flush=True)

    def quoted(block, start):
        """Returns the command with this start from the prose before the block."""
        return re.search(f"`({start}[^`]*)`", block.prose)[1]

    for node in cluster.nodes.values():
        node.shell(f"mkdir -p /mnt/backup {hosts.SHARED}/backup;"
                   f" mount --bind {hosts.SHARED}/backup /mnt/backup")
    tutorial = Tutorial(scenario)
    tutorial.prepare()
    tutorial.follow(until="Check the cluster")
    wait_agents(cluster, {VM: vms(cluster, "n1")[VM]["node"]})

    for command in password.commands:
        type_in(command)
    for name in ("n2", "n3"):
        type_in(quoted(repository, "scp").replace("n2:", f"{name}:"))
    n1.write("/root/backup.yaml", repository.text)
    type_in(quoted(repository, "clusterctl apply"))
    type_in(quoted(policy, "clusterctl backup init"))
    n1.write("/root/backup.yaml", repository.text + policy.text)
    n1.shell(rf"sed -i 's/^\( *\)domain:.*/&\n\1{quoted(verify, 'profile:')}/' vms/{VM}.yaml")
    type_in(quoted(verify, "clusterctl apply"))
    for command in verify.commands:
        type_in(command)
    for name in cluster.nodes:
        problems = [notice for result, _, notice in doctor(cluster, name)[1] if result == "problem"]
        expect(len(problems) == 1 and has(problems, "alarm_backup_not_quiesced"),
               f"the only problem is that the guest has no file system to freeze: {problems}")

    keep, *confirmed = patch.commands
    saved = backups.write_payload(cluster, VM, PAYLOAD_KIB)
    type_in(keep)
    backups.write_payload(cluster, VM, PAYLOAD_KIB)
    for command in confirmed:
        scenario.step(f"n1# {command}")
        answer_prompt(n1, command.partition("#")[0].replace("db1", VM), VM)
    wait_agents(cluster, {VM: vms(cluster, "n1")[VM]["node"]})
    found = in_guest(cluster, VM, f"dd if=/dev/vda bs=1024 skip={backups.PAYLOAD_MIB * 1024}"
                     f" count={PAYLOAD_KIB} | xxd -p")
    expect(bytes.fromhex(found) == saved, "the guest has the data from before the patch")


if __name__ == "__main__":
    run(body, node_count=3, tier="containers", programs=HOST_PROGRAMS)
