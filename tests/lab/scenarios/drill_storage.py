#!/usr/bin/python3
# ctest: full timeout=900
"""A drill passes on a LUN and in an RBD pool, raises no alarm, and touches no other data.

CASES=REGEX selects some cases. mirror_migration.py has a drill on mirrors.
"""

import os
import pathlib
import re
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import drills, generated_vms  # noqa: E402
from clusterlab.problems import ProblemWatch  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.storage_servers import CEPH_PROGRAMS, Ceph, declared_luns  # noqa: E402

MIB = 1 << 20
STEPS = {*((step, node) for step in ("check", "migrate", "crash") for node in ("n1", "n2", "n3")),
         ("backup", "vault"), ("restore", "vault")}


def require_quiet_pass(scenario, lab, steps, *words):
    with ProblemWatch(scenario, lab.cluster.node("n2")):
        reply = lab.drill(*words)
    drills.require_passed(reply, steps)
    lab.require_clean()
    return reply


def one_node(scenario, lab):
    """a canary that cannot fail over causes no warning"""
    reply = require_quiet_pass(scenario, lab, {("crash", "n1")}, "--node", "n1")
    expect(not reply.stderr, f"the drill prints only its steps: {reply.stderr}")


def luns(scenario, lab):
    """the drill takes only the free LUN that is named, and erases it"""
    folder = pathlib.Path(lab.cluster.topology.directory)
    files = {name: folder / f"{name}.lun" for name in ("free", "foreign", "declared", "huge")}
    content = {"free": bytes(32 * MIB), "foreign": bytes(4096) + os.urandom(32 * MIB - 4096),
               "declared": bytes(MIB) + os.urandom(31 * MIB)}
    for name, data in content.items():
        files[name].write_bytes(data)
    files["huge"].touch()
    os.truncate(files["huge"], 1 << 40)
    generated_vms.require_applied(lab.cluster, storage={"san": declared_luns(lab.cluster, files)})
    require_quiet_pass(scenario, lab, STEPS, "--storage", "san/free")
    expect(files["free"].read_bytes() == content["free"], "the LUN has only zeros again")

    scenario.step("the other LUNs are refused")
    generated_vms.require_applied(lab.cluster, vms={"db": {
        "memory": "64MiB", "state": "stopped", "backup": {},
        "disks": {"vda": {"storage": "san", "volume": "declared"}}}})
    for storage, code in (("san", "drill_needs_lun"), ("san/declared", "drill_lun_taken"),
                          ("san/huge", "drill_lun_too_large"),
                          ("san/foreign", "drill_lun_has_data")):
        reply = lab.drill("--storage", storage)
        expect(reply.rejected(code), f"{storage} is rejected with {code}: {reply}")
    expect(all(files[name].read_bytes() == data for name, data in content.items()),
           "no LUN has changed")
    generated_vms.delete_vm(lab.cluster, "db")
    drills.require_passed(lab.drill("--storage", "san/free", "--node", "n1"), {("crash", "n1")})
    lab.require_clean()


def rbd(scenario, lab):
    """the drill deletes only its own image"""
    ceph = Ceph(lab.cluster)
    ceph.add_user("libvirt", private=True)
    ceph.add_image("foreign", "libvirt")
    generated_vms.require_applied(lab.cluster, storage={"ceph": ceph.storage("libvirt")})
    require_quiet_pass(scenario, lab, STEPS, "--storage", "ceph")
    expect(ceph.images() == ["foreign"], f"only the other image remains: {ceph.images()}")


def body(scenario):
    with scenario.witness(data=False) as witness:
        lab = drills.DrillLab(scenario, home="n1")
        for case in (one_node, luns, rbd):
            if re.search(os.environ.get("CASES", ""), case.__name__):
                scenario.step(f"{case.__name__}: {case.__doc__}")
                case(scenario, lab)
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3, shared_files=True, programs=drills.PROGRAMS | CEPH_PROGRAMS)
