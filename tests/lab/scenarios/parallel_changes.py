#!/usr/bin/python3
# ctest: full
"""Commands that change different VMs at the same time all succeed, and a change that fails midway
is completed by repeating it. No guest runs."""

import concurrent.futures
import os
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import view  # noqa: E402
from clusterlab.generated_vms import DEADLINE, apply, require_applied, volumes  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402

NAMES = [f"vm{number}" for number in range(int(os.environ.get("VMS", "24")))]


def at_once(cluster, commands):
    """Runs the commands together, on all nodes in turn. Returns their replies."""
    def one(numbered):
        number, words = numbered
        return cluster.ctl_json(f"n{number % 3 + 1}", *words, timeout=DEADLINE)
    with concurrent.futures.ThreadPoolExecutor(len(commands)) as pool:
        return list(pool.map(one, enumerate(commands)))


def require_all(cluster, commands):
    failed = [reply for reply in at_once(cluster, commands) if reply.returncode != 0]
    expect(not failed, f"{len(failed)} of {len(commands)} commands have failed: {failed[:3]}")


def memory_of(cluster, name):
    text = cluster.ctl("n1", "get", "vm", name, "-o", "yaml")
    return next(line.split()[1] for line in text.splitlines() if line.split()[0] == "memory:")


def body(scenario):
    cluster = scenario.cluster
    cluster.initialize(workers=[])
    view.wait_online(cluster)
    storage = pathlib.Path(cluster.topology.shared_directory, "vms")
    storage.mkdir()
    require_applied(cluster, storage={"shared": {"directory": str(storage)}})

    scenario.step("VMs are created together, with more volumes than the cluster has tasks for")
    files = f"--to={cluster.topology.directory}/files"
    require_all(cluster, [("vm", "create", name, "--network=none", "--memory=64MiB", "--stopped",
                           "--disk=4MiB", "--disk=4MiB", files) for name in NAMES])
    expect(set(view.vms(cluster, "n1")) == set(NAMES), "all VMs are declared")
    users = sorted(volume["used_by"] for volume in volumes(cluster).values())
    expect(users == sorted(2 * NAMES), f"each VM has two volumes, and none is left over: {users}")

    scenario.step("they are resized together")
    require_all(cluster, [("vm", "resize", name, "--memory=+2MiB") for name in NAMES])
    expect({memory_of(cluster, name) for name in NAMES} == {"66MiB"}, "no change is lost")

    scenario.step("each increase of one VM either counts or is a conflict")
    replies = at_once(cluster, 6 * [("vm", "resize", "vm0", "--memory=+2MiB")])
    done = sum(reply.returncode == 0 for reply in replies)
    conflicts = sum(reply.rejected("ctl_edit_conflict") for reply in replies)
    expect(done > 0 and done + conflicts == len(replies), f"{replies}")
    expect(memory_of(cluster, "vm0") == f"{66 + 2 * done}MiB", f"{done} increases are stored")

    scenario.step("they are deleted together")
    require_all(cluster, [("delete", "vm", name) for name in NAMES])

    scenario.step("a failed volume holds back only its VM and the VM that depends on it")
    (storage / "link.qcow2").symlink_to(storage / "nowhere")
    blank = {"memory": "64MiB", "state": "stopped", "disks": {"vda": {"size": "4MiB"}}}
    vms = {"good": blank, "after": {**blank, "start_after": ["bad"]},
           "bad": {**blank, "disks": {"vda": {"size": "4MiB", "volume": "link.qcow2"}}}}
    reply = apply(cluster, vms=vms)
    expect(reply.rejected("change_partly_applied", applied=["vms.good"],
                          missing=["vms.after", "vms.bad"]), f"{reply}")
    expect(set(view.vms(cluster, "n1")) == {"good"}, "only the independent VM is declared")
    (storage / "link.qcow2").unlink()
    require_applied(cluster, vms=vms)
    expect(set(view.vms(cluster, "n1")) == set(vms), "the repeated command declares the others")
    expect(len(volumes(cluster)) == 2 * len(NAMES) + len(vms), "no volume was created twice")


if __name__ == "__main__":
    run(body, node_count=3, token_ms=5000, shared_files=True)
