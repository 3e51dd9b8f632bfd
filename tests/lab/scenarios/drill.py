#!/usr/bin/python3
"""A drill passes on sound hosts, including a real fence by the BMC and a reset by the watchdog.

It leaves nothing behind, and the cluster shows what it has proven. drill_faults.py has the hosts on
which a drill must fail.
"""

import json
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import drills, view  # noqa: E402
from clusterlab.configs import WEB_PORT  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402

NODES = ("n1", "n2", "n3")
STEPS = {*(("identify", f"bmc-{node}") for node in NODES),
         *((step, node) for step in ("check", "migrate", "crash") for node in NODES),
         ("network", "n2"), ("network", "n3"), ("backup", "vault"), ("restore", "vault"),
         ("fence", "n3 by bmc-n3"), ("fence", "n3 by watchdog"), ("return", "n3")}


def refuse(scenario, lab):
    scenario.step("the fence needs the operator's consent, and another node to run on")
    before = lab.status()["cluster"]["config_version"]
    for words, code in ((["--fence", "n3", "--yes"], "drill_spends_reserve"),
                        (["--fence", "n3", "--spend-reserve"], "drill_not_confirmed"),
                        (["--fence", "n1", "--yes"], "drill_fence_own_node")):
        reply = lab.drill(*words)
        expect(reply.rejected(code), f"{words} is rejected with {code}: {reply}")
    expect(lab.status()["cluster"]["config_version"] == before, "nothing was declared")


def require_proofs(lab):
    nodes = {name: lab.node(name) for name in NODES}
    expect(all(node["vm_proof"]["passed"] and node["vm_proof"]["took_ms"]
               for node in nodes.values()), "each node has a proof, with the time of a start")
    for name, node in nodes.items():
        proofs = (node["fence_devices"][0]["proof"], node["watchdog_proof"])
        expect(all(bool(one["passed"]) == bool(one["took_ms"]) == (name == "n3") for one in proofs),
               f"only the fencing of n3 is proven and measured: {name} has {proofs}")
    expect(not nodes["n3"]["quarantined"], "the fences do not count as failures of n3")
    predicted = view.vms(lab.cluster, "n1")[drills.VM]["downtime_ms"]
    measured = nodes["n3"]["fence_devices"][0]["proof"]["took_ms"]
    expect(predicted is None or predicted["fenced"] >= measured, f"{predicted} has {measured} ms")
    metrics = lab.cluster.metrics("n2")
    for name, is_proven in (("n2", False), ("n3", True)):
        value = metrics.value("clusterd_drill_proven_timestamp_seconds", node=name, part="device",
                              device=f"bmc-{name}")
        expect(bool(value) == is_proven, f"the metric of bmc-{name} is {value}")
    page = lab.cluster.node("n1").run(
        ["busybox", "wget", "-q", "-O", "-", f"http://127.0.0.1:{WEB_PORT}/nodes/n3"]).stdout
    day = nodes["n3"]["watchdog_proof"]["passed"][:len("2026-12-17")]
    expect(f'data-part="Watchdog" data-proven="{day}"' in page, "the page has the proof")


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness(data=False) as witness:
        lab = drills.DrillLab(scenario, home="n3")
        refuse(scenario, lab)
        scenario.step("the drill, with the fence of n3")
        boots = lab.boots()
        reply = lab.drill("--fence", "n3", "--spend-reserve", "--yes")
        drills.require_passed(reply, STEPS)
    scenario.require_no_duplicates(witness)
    expect([name for name, boot in lab.boots().items() if boot != boots[name]] == ["n3"],
           "only n3 has lost its power")
    expect([len(lab.watchdogs[name].resets()) for name in NODES] == [0, 0, 1],
           "the watchdog of n3 has fired once")
    lab.require_clean()
    expect(view.vms(cluster, "n1")[drills.VM]["node"] == "n3", "the VM is back on its node")
    expect(not json.loads(lab.repository.restic("snapshots", "--json")), "no point remains")
    expect(all(one["libvirt"] and one["qemu"] for one in reply.final["versions"]),
           f"the versions are known: {reply.final['versions']}")
    print(cluster.node("n1").run(["cat", reply.final["report"]]).stdout)
    require_proofs(lab)
    print(cluster.ctl("n1", "status"))
    expect(not any("drill" in code for code in lab.alarms()), f"no alarm: {lab.alarms()}")


if __name__ == "__main__":
    run(body, node_count=3, shared_files=True, programs=drills.PROGRAMS)
