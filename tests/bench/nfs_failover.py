#!/usr/bin/python3
"""Measures the failover of a VM on NFS, with clusterd and then with Pacemaker on the same hosts.

  sudo tests/bench/nfs_failover.py

The storage is Linux's NFS server with its default lease. The VM's host crashes RUNS times (default:
3) for each cluster manager. Prints the outage that a client sees in the guest's writes, and the
time from the crash until the first write. The hosts are emulated, and the guest is a boot sector.
Takes the options of a lab test.
"""

import os
import statistics
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "lab"))

from clusterlab import hosts, nfs, pacemaker_lab  # noqa: E402
from clusterlab.client import Client  # noqa: E402
from clusterlab.guests import Guest  # noqa: E402
from clusterlab.lean_lab import VM  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sector_guest import WRITER  # noqa: E402

RUNS = int(os.environ.get("RUNS", 3))
TARGET = 0.25  # of Pacemaker's outage
COLUMNS = ("outage that a client sees", "crash to first write")
CONFIGURATION = f"""<configuration><resources>
{pacemaker_lab.primitive(Guest(VM, 0, ""), hosts.SHARED, lean=True)}
</resources><constraints>
<rsc_location id="only-votes" rsc="{VM}" node="{nfs.SERVER}" score="-INFINITY"/>
</constraints></configuration>"""


def body(scenario):
    lab = nfs.NfsLab(scenario, nfs.Server())
    with lab.records:
        lab.start()
        lease = int(lab.server_node.shell("cat /proc/fs/nfsd/nfsv4leasetime"))
        ours = list(with_clusterd(lab))
        hand_over(lab)
        theirs = list(with_pacemaker(lab))
    print(f"{f'Median seconds, lease {lease} s':28} clusterd Pacemaker ratio")
    ratios = []
    for index, column in enumerate(COLUMNS):
        own, peer = (statistics.median(row[index] for row in rows) for rows in (ours, theirs))
        ratios.append(own / peer)
        print(f"{column:28} {own:8.1f} {peer:9.1f} {ratios[-1]:5.2f}")
    print(f"Target for the outage: at most {TARGET} ({'met' if ratios[0] <= TARGET else 'missed'})")


def with_clusterd(lab):
    for _ in range(RUNS):
        home, other = lab.pair
        lab.boot(other)
        yield measure(lab, home)


def hand_over(lab):
    lab.boot(lab.pair[1])
    lab.stop_clusterd()
    lab.cluster.each_node(lambda name: start_pacemaker(lab.cluster.node(name)))
    pacemaker_lab.take_over(lab.cluster)
    # By default, Pacemaker would give the VM up when its first start finds the disk locked.
    pacemaker_lab.set_option(lab.cluster, "start-failure-is-fatal", "false")
    pacemaker_lab.add(lab.cluster, "configuration", CONFIGURATION)


def start_pacemaker(node):
    if node.boot():
        node.wait_booted()
    node.shell("systemctl start corosync pacemaker")


def with_pacemaker(lab):
    for _ in range(RUNS):
        for node in lab.workers:
            start_pacemaker(node)
        pacemaker_lab.wait_online(lab.cluster)
        lab.workers[0].run(["crm_resource", "--cleanup"])  # forgets the refused starts
        pacemaker_lab.settle(lab.cluster)
        home, = (node for node in lab.workers if node.shell("virsh -q list").strip())
        yield measure(lab, home)


def measure(lab, home):
    """Crashes the VM's host `home`. Returns the seconds for each of COLUMNS."""
    lab.wait_write()
    with Client(lab.cluster, [WRITER], lab.records, pings=False) as client:
        crashed = lab.crash(home)
        written = lab.first_write(crashed)
        lab.wait_write()
        outage = client.wait_outage(WRITER, crashed, deadline=0)
    lab.scenario.measured("the client has seen an outage of", outage)
    expect(not home.powered, f"{home.name} is fenced")
    lab.records.check()
    return outage, written


if __name__ == "__main__":
    run(body, **nfs.LAB)
