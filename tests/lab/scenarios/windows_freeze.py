#!/usr/bin/python3
# ctest: full
"""A guest that reports Windows is frozen only after its agent is set to copy-only VSS backups.

The guest is Linux with the real agent, which reports the system in /etc/os-release and a patched
version. A script stands in for reg.exe. This shows what clusterd sends, and not its effect.
"""

import os
import pathlib
import shutil
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, freeze_hook, system, view  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402

DISGUISE = """echo ID=mswindows > /etc/os-release
echo 'echo freeze >> /run/calls' > /run/on_freeze; : > /run/calls
printf '#!/bin/sh\\n(IFS="|"; echo "$*") >> /run/calls\\n' > /bin/reg.exe; chmod +x /bin/reg.exe"""
SETTING = (r"add|HKLM\SYSTEM\CurrentControlSet\Services\QEMU Guest Agent VSS Provider"
           "|/v|VssOption|/t|REG_DWORD|/d|5|/f")


def set_major_version(cluster, major):
    """Patches the agent, which is a copy of this machine's. 10.0.2 can become 07.0.2."""
    program = pathlib.Path(shutil.which("qemu-ga", path="/usr/sbin:/usr/bin"))
    version = system.run([str(program), "--version"]).stdout.split()[3]
    offset = program.read_bytes().index(version.encode() + b"\0")
    in_guest(cluster, "vm1", f"cp /sbin/qemu-ga /sbin/new && printf {major:0{version.index('.')}} |"
             f" dd of=/sbin/new bs=1 seek={offset} conv=notrunc && mv /sbin/new /sbin/qemu-ga")
    freeze_hook.restart_agent(cluster, "vm1")


def take_calls(cluster):
    return in_guest(cluster, "vm1", "cat /run/calls; : > /run/calls").splitlines()


def require_backup(cluster, calls, alarm=None):
    result = backups.require(cluster, "n2", "now", "vm1").final["job"]["result"]
    print(result["detail"])
    made = take_calls(cluster)
    expect(made == calls and result["quiesced"] == ("freeze" in calls), f"{made}: {result}")
    alarms = view.status(cluster, "n2")["alarms"]
    for code in ("alarm_backup_not_quiesced", "alarm_backup_not_copy_only"):
        expect(has(alarms, code) == (code == alarm), f"{code}: {alarms}")


def body(scenario):
    cluster = scenario.cluster
    vault = backups.Repository(cluster)
    declaration = {"workers": ["n1"], "backup": "n2", "vms_per_node": 1,
                   "hardware": {"vm1": freeze_hook.hardware(cluster)}}
    backups.initialize(cluster, {"vm1": "n1"}, [vault], keys={"vm1": vault.policy()}, **declaration)
    with scenario.witness(data=False) as witness:
        freeze_hook.install(cluster, "vm1", "vdb")
        in_guest(cluster, "vm1", DISGUISE)

        scenario.step("an agent without VssOption freezes for no backup and no snapshot")
        set_major_version(cluster, 7)
        require_backup(cluster, [], "alarm_backup_not_quiesced")
        reply = cluster.ctl_json("n2", "vm", "snapshot", "create", "vm1", "old")
        expect(reply.has("snapshot_not_quiesced") and not take_calls(cluster), f"{reply}")

        scenario.step("`quiesce: require` still freezes it, with an alarm")
        cluster.declare(sections=backups.section([vault]),
                        keys={"vm1": vault.policy(quiesce="require")}, **declaration)
        require_backup(cluster, ["freeze"], "alarm_backup_not_copy_only")

        scenario.step("a newer agent is set to copy-only before each freeze")
        set_major_version(cluster, 8)
        require_backup(cluster, [SETTING, "freeze"])
        cluster.ctl("n2", "vm", "snapshot", "create", "vm1", "new")
        expect(take_calls(cluster) == [SETTING, "freeze"], "the snapshot is copy-only")
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=2, programs={"restic": "restic", "mkfs.ext4": "e2fsprogs"})
