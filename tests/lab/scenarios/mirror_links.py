#!/usr/bin/python3
# ctest: full timeout=3000
"""A VM on a mirrored disk loses no acknowledged write when links and disks fail."""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import data_disk, drbd, notices  # noqa: E402
from clusterlab.mirrors import MINOR, MIRROR, SIZE, run_cases  # noqa: E402
from clusterlab.scenario import expect  # noqa: E402
from clusterlab.sector_guest import WRITER  # noqa: E402
from clusterlab.topology import LINKS, RING_LINKS  # noqa: E402

SECOND = "second"  # an idle mirror on the same disks, like the cloud-init disk of `vm create`


def storage_link(lab):
    """The storage link is cut, and the guest continues on one copy."""
    home, other = lab.pair
    boots = lab.records.boots()
    lab.cut(drbd.STORAGE_LINK)
    lab.wait_alone(stale=other)
    lab.wait_alarm("alarm_mirror_degraded", mirror=MIRROR)
    expect(lab.metrics().value("clusterd_mirror_usable_copies", mirror=MIRROR) == 1,
           "the metric counts one copy")
    reply = lab.ctl_json("vm", "migrate", lab.vm, other.name)
    expect(reply.rejected("mirror_copy_stale"), f"the VM cannot move to the stale copy: {reply}")
    lab.cluster.heal()
    lab.wait_state("healthy")
    expect(lab.home is home and lab.records.boots() == boots, "the guest has kept running")
    expect(0 < drbd.resyncs(other, MINOR)[-1] < SIZE / 8, "only the changes were copied")


def held_writes(lab):
    """The storage link is cut while the daemon is stopped, and the writes wait for the daemon."""
    home, other = lab.pair
    home.shell("systemctl stop clusterd")
    lab.wait_write()
    lab.cut(drbd.STORAGE_LINK)
    lab.wait(lambda: "Primary/Unknown" in drbd.state(home, MINOR), "DRBD has lost its peer")
    expect_held(lab)
    home.shell("systemctl start clusterd")
    lab.wait_alone(stale=other)
    lab.cluster.heal()


def local_disk(lab):
    """The disk below the guest fails, and later returns with its old content."""
    home, boots = lab.home, lab.records.boots()
    declare_second(lab)
    home.data_disk.fail()
    lab.wait_alone(stale=home)
    lab.wait_alarm("mirror_copy_stale", mirror=SECOND)
    home.data_disk.repair()
    for name in (MIRROR, SECOND):
        lab.wait_state("healthy", name)
    expect(lab.home is home and lab.records.boots() == boots, "the guest has kept running")


def hung_disk(lab):
    """A volume of an idle mirror hangs, which a restarted daemon reports too."""
    _, other = lab.pair
    declare_second(lab)
    volume = f"{drbd.GROUP}-clusterd_{SECOND}+meta"
    other.shell(f"dmsetup suspend {volume}")
    lab.wait_alarm("mirror_node_problem", mirror=SECOND, node=other.name)
    other.shell("systemctl stop clusterd")
    lab.wait(lambda: not notices.find(lab.status()["alarms"], "mirror_node_problem"),
             "the report has expired")
    other.shell("systemctl start clusterd")
    lab.wait_alarm("mirror_node_problem", mirror=SECOND, node=other.name)
    other.shell(f"dmsetup resume {volume}")
    lab.wait_state("healthy", SECOND)


def hung_guest_disk(lab):
    """The disk below the guest hangs, so its host is fenced and the VM uses the other copy."""
    home, other = lab.pair
    home.shell(f"dmsetup suspend --noflush --nolockfs {drbd.GROUP}-clusterd_{MIRROR}")
    lab.wait_alarm("mirror_copy_hung", mirror=MIRROR, node=home.name)
    lab.wait(lambda: not home.powered, f"{home.name} is fenced", 180)
    lab.wait_alone(stale=home)
    expect(lab.home is other, "the VM has moved")
    lab.boot(home)


def link_and_disk(lab):
    """The storage link is cut, and the guest's disk fails with a write that only it has."""
    home = lab.home
    lab.cut(drbd.STORAGE_LINK)
    # DRBD would notice a failed disk only at the next request.
    home.shell(f"until grep -q 'lo:0 pe:[1-9]' /proc/drbd; do :; done;"
               f" drbdsetup detach {MINOR} --force")
    lab.wait(lambda: "Primary/Unknown" in drbd.state(home, MINOR), "DRBD has lost its peer")
    expect_held(lab)
    lab.cluster.heal()
    lab.wait_write()


def returned_disk(lab):
    """The guest's disk fails and returns during a cut, so the peer does not learn of that."""
    home, boots = lab.home, lab.records.boots()
    resyncs = len(drbd.resyncs(home, MINOR))
    lab.cut(drbd.STORAGE_LINK)
    home.data_disk.fail()
    home.shell(f"drbdsetup detach {MINOR} --force")
    lab.wait(lambda: lab.copies().get(home.name) == "stale", f"{home.name} is stale")
    lab.wait(lambda: "Primary/Unknown" in drbd.state(home, MINOR), "DRBD has lost its peer")
    home.shell("systemctl stop clusterd")
    home.data_disk.repair()
    # The daemon reaches this state if it attaches the disk before DRBD has detected the cut.
    # drbdadm also lifts the size limit, so this device becomes larger than that of the peer.
    home.shell(f"drbdadm disconnect --force {MIRROR}; drbdadm attach {MIRROR}")
    expect("ds:Consistent" in drbd.state(home, MINOR), "the disk is attached")
    lab.cluster.heal()
    home.shell("systemctl start clusterd")
    lab.wait_state("healthy")
    expect(len(drbd.resyncs(home, MINOR)) > resyncs, "the disk was resynchronized")
    expect(lab.records.boots() == boots, "the guest has kept running")


def stale_generation(lab):
    """A disk with two mirrors fails while no daemon runs, and DRBD would trust the stale copies."""
    declare_second(lab)
    lab.migrate(lab.cluster.node(lab.mirror(SECOND)["primary"]))
    (home, other), boots = lab.pair, lab.records.boots()
    minors = {MIRROR: MINOR, SECOND: MINOR + 1}
    lab.cut(drbd.STORAGE_LINK)
    lab.wait_alone(stale=other)
    write_second = f"dd if=/dev/zero of=/dev/drbd{minors[SECOND]} count=1 oflag=direct"
    home.shell(write_second)
    lab.cluster.each_node(lambda name: lab.cluster.node(name).shell("systemctl stop clusterd"))
    # A link that fails in the last instant of a resynchronization leaves these UUIDs.
    for name, minor in minors.items():
        generation = home.shell(f"drbdadm get-gi {name}").split(":")[0]
        other.shell(f"drbdadm detach {name}; drbdmeta --force {minor} v08"
                    f" /dev/{drbd.GROUP}/clusterd_{name}+meta flex-external set-gi {generation};"
                    f" drbdadm attach {name}")

    def all_show(node, state):
        return all(state in drbd.state(node, minor) for minor in minors.values())

    expect(all_show(home, "WFConnection") and all_show(other, "WFConnection"),
           "both nodes wait for the link")
    home.shell(f"(while {write_second}; do sleep 0.1; done) >/dev/null 2>&1 & echo $! >writer.pid")
    home.data_disk.fail()
    lab.wait(lambda: all_show(home, "ds:Diskless"), "DRBD has detached the disks")
    lab.cluster.heal()
    expect_held(lab)
    expect(all_show(home, "StandAlone"), "the guest's node has disconnected both mirrors")
    home.shell("kill $(cat writer.pid)")
    home.data_disk.repair()
    lab.cluster.each_node(lambda name: lab.cluster.node(name).shell("systemctl start clusterd"))
    lab.wait_write()
    lab.wait_state("healthy", SECOND)
    expect(lab.records.boots() == boots, "the guest has kept running")


def replaced_disk(lab):
    """The disk of the other host fails, and is replaced with an empty one."""
    (_, other), boots = lab.pair, lab.records.boots()
    declare_second(lab)
    exchange_disk(lab, other)
    for name in (MIRROR, SECOND):
        lab.wait_state("healthy", name)
    expect(lab.records.boots() == boots, "the guest has kept running")


def former_disk(lab):
    """A disk is put back while its replacement is being rebuilt, and is kept isolated."""
    home, other = lab.pair
    declare_second(lab)
    with lab.slow_resync(home):
        former = exchange_disk(lab, other)
        lab.wait_records_copied()
        lab.wait_state("healthy", SECOND)
        exchange_disk(lab, other, former)
    for name in (MIRROR, SECOND):
        lab.wait_alarm("alarm_mirror_diverged", mirror=name, node=other.name)
        lab.ctl("mirror", "resync", name, other.name, "--yes")
        lab.wait_state("healthy", name)
    expect(drbd.resyncs(other, MINOR)[-1] == lab.mirror()["size"], "the rebuild has begun again")


def cluster_links(lab):
    """Corosync's links are cut, and the VM's host loses quorum."""
    isolate(lab, RING_LINKS)


def all_links(lab):
    """All links between the hosts are cut, and the VM's host loses quorum."""
    isolate(lab, LINKS)


def split_with_a_stale_copy(lab):
    """The hosts lose each other while only the higher node id has a current copy, which wins."""
    stale, current = lab.cluster.nodes.values()
    lab.migrate(current)
    boots = lab.records.boots()
    lab.cut(drbd.STORAGE_LINK)
    lab.wait_alone(stale=stale)
    lab.cut(*LINKS)
    lab.wait(lambda: not (stale.powered and current.powered), "a host is fenced")
    expect(current.powered, "the only current copy keeps its power")
    lab.wait_write()
    expect(lab.records.boots() == boots, "the guest has kept running")
    lab.cluster.heal()
    lab.boot(stale)


def declare_second(lab):
    lab.declare_mirror(SECOND, MINOR + 1, size=4 << 20)
    lab.wait_state("healthy", SECOND)


def exchange_disk(lab, node, content=None):
    """Fails the disk of the idle node, and installs one with `content` or with an empty volume
    group. Returns the content of the failed disk."""
    disk = node.data_disk
    disk.fail()
    lab.wait_alone(stale=node)
    lab.wait_alarm("mirror_copy_stale", mirror=SECOND)
    node.shell(f"dmsetup remove --retry /dev/mapper/{drbd.GROUP}-*")
    former = disk.read(0, data_disk.SIZE)
    disk.replace(content or b"")
    disk.repair()
    if not content:
        node.shell(f"vgcreate {drbd.GROUP} {data_disk.DEVICE}")
    return former


def expect_held(lab):
    acks, pulses = lab.records.acks(WRITER), lab.records.pulses()
    lab.wait(lambda: lab.records.pulses() > pulses + 100, "the guest runs for ten more seconds")
    expect(lab.records.acks(WRITER) == acks, "no write has completed")


def isolate(lab, links):
    winner, loser = lab.cluster.nodes.values()  # the quorum device prefers the lowest node id
    lab.migrate(loser)
    lab.cut(*links)
    lab.wait(lambda: not loser.powered, f"{loser.name} is fenced")
    lab.wait_alone(stale=loser)
    expect(lab.home is winner, "the VM has moved")
    lab.cluster.heal()
    lab.boot(loser)


if __name__ == "__main__":
    run_cases(storage_link, held_writes, local_disk, hung_disk, hung_guest_disk, link_and_disk,
              returned_disk, stale_generation, replaced_disk, former_disk, cluster_links, all_links,
              split_with_a_stale_copy)
