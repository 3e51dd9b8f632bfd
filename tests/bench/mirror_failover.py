#!/usr/bin/python3
"""Measures the failover of a VM on DRBD, with clusterd and then with Pacemaker on the same hosts.

  sudo tests/bench/mirror_failover.py

The VM's host loses power RUNS times (default: 3) for each cluster manager. Prints the seconds until
the guest has completed a write on the other host, from the power cut and from the new ring. The two
hosts are emulated, so only the ratios have a meaning. Takes the options of a lab test.
"""

import os
import statistics
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "lab"))

from clusterlab import drbd, hosts, mirrors, pacemaker_lab, sector_guest  # noqa: E402
from clusterlab.guests import Guest  # noqa: E402
from clusterlab.mirrors import DEADLINE, VM  # noqa: E402
from clusterlab.ring_log import ring_without  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sector_guest import WRITER  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

RUNS = int(os.environ.get("RUNS", 3))
COLUMNS = ("power cut to first write", "new ring to first write", "new ring to launch of QEMU")
COROSYNC_LOG = "/var/log/corosync.log"
RESOURCE = "pcmk"
MINOR = 9
# Without these handlers, Pacemaker could promote a stale copy.
FENCING = """disk { fencing resource-and-stonith; }
handlers { fence-peer /usr/lib/drbd/crm-fence-peer.sh;
           after-resync-target /usr/lib/drbd/crm-unfence-peer.sh; }"""
OPERATIONS = "".join(f'<op id="drbd-{name}" name="{name}" interval="0" timeout="600s"/>'
                     for name in ("start", "stop", "promote", "demote", "notify", "monitor"))
CONFIGURATION = f"""<configuration><resources>
<clone id="copies">
<meta_attributes id="copies-m">
{pacemaker_lab.pairs("copies-m", {"promotable": "true", "notify": "true", "clone-max": 2})}
</meta_attributes>
<primitive id="drbd" class="ocf" provider="linbit" type="drbd">
<instance_attributes id="drbd-a">
{pacemaker_lab.pairs("drbd-a", {"drbd_resource": RESOURCE})}
</instance_attributes>
<operations>{OPERATIONS}
<op id="drbd-primary" name="monitor" role="Promoted" interval="59s" timeout="600s"/>
<op id="drbd-secondary" name="monitor" role="Unpromoted" interval="61s" timeout="600s"/>
</operations></primitive></clone>
{pacemaker_lab.primitive(Guest(VM, 0, ""), hosts.SHARED, lean=True)}
</resources><constraints>
<rsc_colocation id="with" rsc="{VM}" with-rsc="copies" with-rsc-role="Promoted" score="INFINITY"/>
<rsc_order id="after" first="copies" first-action="promote" then="{VM}" then-action="start"/>
</constraints></configuration>"""


def body(scenario):
    lab = mirrors.MirrorLab(scenario)
    with lab.records:
        lab.start()
        ours = list(with_clusterd(lab))
        hand_over(lab)
        theirs = list(with_pacemaker(lab))
    print(f"{'Median seconds':28} clusterd Pacemaker ratio")
    for index, column in enumerate(COLUMNS):
        own, peer = (statistics.median(row[index] for row in rows) for rows in (ours, theirs))
        print(f"{column:28} {own:8.1f} {peer:9.1f} {peer / own:5.1f}")


def with_clusterd(lab):
    for _ in range(RUNS):
        home, other = lab.pair
        yield measure(lab, home, other)
        lab.boot(home)
        lab.check()


def hand_over(lab):
    cluster = lab.cluster
    lab.stop_clusterd()
    lab.records.forget(WRITER)
    # The secondary goes down last, so that the primary does not wait for a permit.
    for node in sorted(cluster.nodes.values(), key=lambda one: not is_primary(one, mirrors.MINOR)):
        node.shell(f"drbdsetup down {lab.name}; systemctl start pacemaker")
    drbd.create_resource(cluster, RESOURCE, MINOR, mirrors.SIZE >> 20, FENCING)
    cluster.node("n1").shell(f"dd if={mirrors.IMAGE} of=/dev/drbd{MINOR} conv=fsync")
    lab.share(f"domains/{VM}.xml", sector_guest.domain_xml(f"/dev/drbd{MINOR}"))
    pacemaker_lab.take_over(cluster)
    pacemaker_lab.add(cluster, "configuration", CONFIGURATION)


def with_pacemaker(lab):
    nodes = list(lab.cluster.nodes.values())
    for _ in range(RUNS):
        for node in nodes:
            if node.boot():
                node.wait_booted()
                node.shell(f"vgchange -ay {drbd.GROUP}; systemctl start pacemaker")
        lab.wait(lambda: is_promotable(nodes[0]), "Pacemaker could promote either copy")
        pacemaker_lab.settle(lab.cluster)
        other, home = sorted(nodes, key=lambda node: is_primary(node, MINOR))
        yield measure(lab, home, other)


def is_primary(node, minor):
    return "ro:Primary" in drbd.state(node, minor)


def is_promotable(node):
    if "UpToDate/UpToDate" not in drbd.state(node, MINOR):
        return False
    cib = node.shell("cibadmin --query")
    return cib.count('name="master-drbd" value="10000"') == 2 and "drbd-fence-by" not in cib


def launches(node):
    with open(node.init_log, "rb") as log:
        return log.read().count(b"New machine qemu-")


def measure(lab, home, other):
    """Cuts the power of `home`. Returns the seconds for each of COLUMNS."""
    lab.wait_write()
    # The smallest difference has the least delay.
    offset = min(-float(other.run(["date", "+%s.%N"]).stdout) + time.monotonic() for _ in range(5))
    before, cut = launches(other), time.monotonic()
    home.power_cut()
    wait_until(lambda: launches(other) > before, 2 * DEADLINE, "libvirt launches QEMU", 0.1)
    launched = time.monotonic()
    written = lab.records.wait_new_boot(WRITER, after=cut, deadline=2 * DEADLINE)
    expect(not lab.records.overwritten(WRITER) and not lab.records.has_run_twice(),
           "no record is lost, and the VM has never run twice")
    write_file(other.disk(COROSYNC_LOG), other.shell(f"cat {COROSYNC_LOG}"))
    ring = ring_without(other, home.name, cut - offset).time + offset
    row = written - cut, written - ring, launched - ring
    for column, seconds in zip(COLUMNS, row):
        lab.scenario.measured(column, seconds)
    return row


if __name__ == "__main__":
    os.environ["TZ"] = "UTC"  # as in the hosts' logs
    time.tzset()
    run(body, programs=mirrors.PROGRAMS, **mirrors.LAB)
