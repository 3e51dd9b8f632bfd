#!/usr/bin/python3
# ctest: full timeout=3000
"""Existing DRBD resources are adopted, and each mistake in the setup raises a clear alarm."""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import data_disk, drbd, sector_guest  # noqa: E402
from clusterlab.mirrors import IMAGE, VM, run_cases  # noqa: E402
from clusterlab.scenario import expect  # noqa: E402

NO_MODULE = "/etc/modprobe.d/no-drbd.conf"


def missing_module(lab):
    """A host cannot load the module. The mirror is created once it can."""
    node = lab.cluster.node("n2")
    node.shell(f"modprobe -r drbd; echo 'install drbd /bin/false' >{NO_MODULE}")
    lab.declare_mirror("small", 2, 4 << 20)
    alarm = lab.wait_alarm("alarm_mirror_problem", mirror="small", node="n2")
    expect("modprobe" in alarm["message"], "the alarm names the cause")
    node.shell(f"rm {NO_MODULE}")
    lab.wait_state("healthy", "small")
    lab.ctl("delete", "mirror", "small")
    lab.wait(lambda: not drbd.state(node, 2), "the deleted mirror is down")
    node.shell(f"lvs {drbd.GROUP}/clusterd_small")  # its data is kept


def full_group(lab):
    """A mirror does not fit into the volume group."""
    lab.declare_mirror("large", 3, 2 * data_disk.SIZE)
    alarm = lab.wait_alarm("alarm_mirror_problem", mirror="large", node="n1")
    expect("insufficient free space" in alarm["message"].lower(), "the alarm has LVM's error")
    lab.ctl("delete", "mirror", "large")


def split_brain(lab):
    """An adopted resource has a split brain. Both copies are kept until the operator chooses."""
    drbd.create_resource(lab.cluster, "split", 4, 8)
    for node in lab.cluster.nodes.values():
        node.shell(f"drbdadm disconnect split; drbdadm primary split; printf {node.name} |"
                   " dd of=/dev/drbd4 conv=fsync; udevadm settle; drbdadm secondary split")

    def marks():
        return [drbd.Volume(node, "split").read()[:2] for node in lab.cluster.nodes.values()]
    adopt(lab, "split")
    lab.wait_alarm("alarm_mirror_split_brain", mirror="split")
    lab.ctl("mirror", "accept", "split", "n2", "--yes")
    lab.wait_alarm("alarm_mirror_diverged", mirror="split", node="n1")
    lab.wait(lambda: lab.mirror("split")["writable"], "the accepted copy is promoted")
    expect(marks() == [b"n1", b"n2"], "both copies are unchanged")
    lab.ctl("mirror", "resync", "split", "n1", "--yes")
    lab.wait_state("healthy", "split")
    expect(marks() == [b"n2", b"n2"], "the accepted copy has replaced the other")
    lab.ctl("delete", "mirror", "split")


def mismatched_sizes(lab):
    """Only one volume of an adopted resource has the declared size, until both are extended."""
    drbd.create_resource(lab.cluster, "uneven", 5, 8)
    adopt(lab, "uneven")
    lab.wait_state("healthy", "uneven")
    device, size = f"/dev/{drbd.GROUP}/uneven", 12 << 20
    lab.cluster.node("n1").shell(f"lvextend -L 16M {device}")
    lab.declare_mirror("uneven", 5, size,
                       existing={name: {"device": device} for name in lab.cluster.nodes})
    lab.wait_alarm("mirror_volume_too_small", mirror="uneven", node="n2", size=size)
    lab.cluster.node("n2").shell(f"lvextend -L 16M {device}")
    lab.wait(lambda: lab.mirror("uneven")["size"] >= size, "the mirror has grown")
    lab.wait_state("healthy", "uneven")
    lab.ctl("delete", "mirror", "uneven")


def running_vm(lab):
    """A resource is adopted with its running VM, which then migrates and survives a cut link."""
    home, other = lab.cluster.nodes.values()
    lab.name = lab.volume_name = "r0"
    drbd.create_resource(lab.cluster, "r0", 0, 16)
    domain = lab.share("vm1.xml", sector_guest.domain_xml("/dev/drbd/by-res/r0/0"))
    home.shell(f"dd if={IMAGE} of=/dev/drbd0 conv=fsync; virsh define {domain}; virsh start {VM}")
    lab.wait_write()
    boots = lab.records.boots()
    home.shell(f"clusterctl discover --adopt {VM} --to vms")
    adopt(lab, "r0", "-f vms")
    home.shell(f"clusterctl wait mirror r0; virsh undefine {VM}")
    expect("cram-hmac-alg" in home.shell("drbdsetup show r0"), "the peer must authenticate")
    lab.migrate(other)
    lab.cut(drbd.STORAGE_LINK)
    lab.wait_alone(stale=home)
    lab.cluster.heal()
    lab.check()
    expect(lab.records.boots() == boots, "the guest has kept running")


def adopt(lab, name, options=""):
    """Follows docs/guide/mirrors.md. `options` are added to `clusterctl apply`."""
    first = lab.cluster.node("n1")
    first.shell(f"clusterctl mirror adopt {name} >{name}.yaml")
    for node in lab.cluster.nodes.values():
        node.shell(f"mv /etc/drbd.d/{name}.res .")
    first.shell(f"clusterctl apply -f {name}.yaml {options}")


if __name__ == "__main__":
    run_cases(missing_module, full_group, split_brain, mismatched_sizes, running_vm, with_vm=False)
