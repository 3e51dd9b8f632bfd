#!/usr/bin/python3
# ctest: full
"""Backups and snapshots wait for a guest that freezes and thaws slowly, and its health checks do
not take that for a failure. A freeze whose call has failed is still thawed (D3)."""

import concurrent.futures
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, freeze_hook, view  # noqa: E402
from clusterlab.guest_exec import in_guest, virsh_of  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 90.0
CHECK = "interval: 2s, timeout: 2s, failure_threshold: 3"
HEALTH = (f"{{ guest_agent: {{ {CHECK} }},"
          f" probes: [ {{ name: web, tcp: {{ port: 80 }}, {CHECK} }} ] }}")
START_WEB = "httpd -p 80 -h /www"


def set_hooks(cluster, freeze, thaw):
    in_guest(cluster, "vm1", f"echo '{freeze}' > /run/on_freeze; echo '{thaw}' > /run/on_thaw")


def has_capture(cluster):
    jobs = virsh_of(cluster)("vm1", "qemu-monitor-command", "vm1", '{"execute":"query-jobs"}')
    return '"backup"' in jobs


def wait_thawed(cluster):
    wait_until(lambda: freeze_hook.agent_pid(cluster, "vm1"), DEADLINE, "the guest is thawed", 0.5)


def hooks_are_slow(scenario, cluster):
    scenario.step("a slow thaw leaves a snapshot and a backup quiesced")
    set_hooks(cluster, "", "sleep 6")
    reply = cluster.ctl_json("n2", "vm", "snapshot", "create", "vm1", "slow")
    expect(reply.returncode == 0 and not reply.has("snapshot_not_quiesced"), f"{reply}")
    backups.require(cluster, "n2", "now", "vm1")

    scenario.step("the hooks stop the probed service for longer than libvirt waits for its lock")
    mark = view.last_event(cluster, "n2")
    set_hooks(cluster, "killall httpd; sleep 35", f"sleep 10; {START_WEB}")
    result = backups.require(cluster, "n2", "now", "vm1").final["job"]["result"]
    expect(result["quiesced"] and result["frozen_ms"] >= 45000, f"the backup: {result}")
    expect("vm_unhealthy" not in view.kinds(cluster, "n2", mark), "the guest was unhealthy")


def job_is_interrupted(scenario, cluster, pool):
    scenario.step("a cancellation ends the capture before the thaw has returned")
    set_hooks(cluster, "", "sleep 20")
    command = pool.submit(backups.command, cluster, "n2", "now", "vm1")
    wait_until(lambda: has_capture(cluster), DEADLINE, "the capture is open", 0.3)
    tasks = cluster.ctl("n2", "task", "list", "--json")["tasks"]
    task = next(one["id"] for one in tasks if one["state"] != "ended")
    cancellation = pool.submit(cluster.ctl_result, "n2", "task", "cancel", task)
    wait_until(lambda: not has_capture(cluster), 10.0, "the capture has ended", 0.3)
    expect(command.result().returncode != 0, "the backup was not cancelled")
    cancellation.result()
    wait_thawed(cluster)

    scenario.step("libvirt dies during the freeze, which takes effect later and is thawed")
    set_hooks(cluster, "echo freezing > /dev/console; sleep 10", "touch /run/thawed")
    node = cluster.node("n1")
    command = pool.submit(backups.command, cluster, "n2", "now", "vm1")
    wait_until(lambda: "freezing" in node.run(["cat", "/var/log/vm1-serial.log"]).stdout, DEADLINE,
               "the hook runs", 0.3)
    node.kill_service("libvirtd")
    expect(command.result().returncode != 0, "the backup counts as quiesced")
    wait_thawed(cluster)
    in_guest(cluster, "vm1", "test -e /run/thawed")
    backups.wait_clean(cluster, DEADLINE)


def body(scenario):
    cluster = scenario.cluster
    vault = backups.Repository(cluster)
    backups.initialize(cluster, {"vm1": "n1"}, [vault], workers=["n1"], backup="n2", vms_per_node=1,
                       hardware={"vm1": freeze_hook.hardware(cluster)}, health={"vm1": HEALTH},
                       keys={"vm1": vault.policy(quiesce="require")})
    with scenario.witness(data=False) as witness, concurrent.futures.ThreadPoolExecutor() as pool:
        freeze_hook.install(cluster, "vm1", "vdb")
        wait_until(lambda: view.vms(cluster, "n2")["vm1"]["health"] == "healthy", DEADLINE,
                   "vm1 is healthy", 0.5)
        hooks_are_slow(scenario, cluster)
        job_is_interrupted(scenario, cluster, pool)
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=2, programs={"restic": "restic", "mkfs.ext4": "e2fsprogs"})
