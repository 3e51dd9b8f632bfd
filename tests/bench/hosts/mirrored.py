"""The rows of host_failures.py on the hosts of the tutorial "Two hosts without shared storage".

Each row is a function in ROWS. It receives a MirrorLab whose VM runs on n2, and a Trial. The hosts
are emulated and take minutes to set up, so the rows share one lab.
"""

import time
from xml.etree import ElementTree

from clusterlab import bare_guest, mirrors, network, sector_guest
from clusterlab.guests import disk_element
from clusterlab.mirror_tutorial import MirrorTutorial
from clusterlab.outages import pull_cords
from clusterlab.sector_guest import WRITER
from clusterlab.view import wait_armed

from .trial import Trial

LAB = {"node_count": 3, "tier": "lean", "programs": mirrors.PROGRAMS}
DROP_DRBD = ("table inet no_drbd { chain input { type filter hook input priority -1;"
             " tcp dport 7800-8055 drop; tcp sport 7800-8055 drop; }; }")


def mirror_crash(_, trial):
    with trial.observed():
        trial.crash("n2")


def mirror_cords(lab, trial):
    trial.result["wait"] = trial.watchdog_wait()
    with trial.observed():
        trial.faulty.add("n1")
        pull_cords(lab.cluster, "n1")


def mirror_split(lab, trial):
    """The stale copy is on the lower node id, which is the side that may be lost."""
    stale, wait = lab.cluster.node("n1"), trial.watchdog_wait()
    # The kernel runs DRBD's polling handlers outside all slices. On one emulated processor, each
    # would get as much time as all services together, and starve the daemon for which it waits.
    # The guest keeps its share, or the queries of this benchmark would delay its writes.
    for unit in ("system.slice", "machine.slice"):
        lab.cluster.node("n2").shell(f"systemctl set-property --runtime {unit} CPUWeight=1000")
    with trial.observed():
        trial.faulty.add(stale.name)
        stale.run(["nft", DROP_DRBD])
        lab.wait_alone(stale)
        network.sever(lab.cluster.topology, "n1", "n2")
        time.sleep(wait)  # the time in which the cluster could give up the wrong host
    stale.power_cut()  # removes the filter


ROWS = {row.__name__: row for row in (mirror_crash, mirror_cords, mirror_split)}


def measure(names, scenario):
    """Runs these rows, and yields (name, result) for each. Raises an error if the VM has run twice
    or has lost a write, or if the cluster does not recover from a row."""
    tutorial = MirrorTutorial(scenario)
    tutorial.prepare()
    lab = tutorial.lab
    with lab.records:
        tutorial.follow(until="Test the failover")
        _declare_own_xml(lab)
        for name in names:
            scenario.step(f"row {name}")
            _restore(lab)
            trial = Trial(scenario, WRITER, lab.records, deadline=2 * mirrors.DEADLINE)
            ROWS[name](lab, trial)
            trial.assess_alarms(name)
            if trial.result["outage"] is None:
                _restore(lab)  # the records are read from the VM's host
            lab.records.check()
            yield name, trial.result


def _declare_own_xml(lab):
    """Restarts the VM with the hardware of a sector_guest, and with the same mirrors. Its
    serial ports give the time of each write."""
    lab.scenario.step(f"{lab.vm} gets its own XML")
    generated = ElementTree.fromstring(lab.ctl("vm", "export", lab.vm))
    disks = "".join(
        disk_element(source.get("dev"), target, kind="block") for source, target
        in zip(generated.findall("devices/disk/source"), ("vda", "vdb"), strict=True))
    domain = ElementTree.fromstring(bare_guest.domain_xml(disks + sector_guest.PORTS))
    for name in ("name", "uuid"):
        domain.find(name).text = generated.findtext(name)
    path = lab.share(f"{lab.vm}.xml", ElementTree.tostring(domain, encoding="unicode"))
    lab.ctl("vm", "stop", lab.vm, "--force")
    lab.apply(vms={lab.vm: {"domain": path}})
    lab.ctl("vm", "start", lab.vm)


def _restore(lab):
    cluster = lab.cluster
    cluster.heal()
    for name in ("n1", "n2"):
        cluster.bmc(name).start()
        lab.boot(cluster.node(name))
    lab.check()
    lab.migrate(cluster.node("n2"))
    wait_armed(cluster, "n2", mirrors.DEADLINE)
