"""The rows of host_failures.py on the three hosts of the tutorial "Your first cluster".

Each row is a function in ROWS. It receives a TutorialLab, and returns its Trial. The VM runs on n1.
"""

import json
import time

import yaml

from clusterlab import (
    bare_guest, declarations, guest_faults, network, outages, pacemaker_lab, shared_mount)
from clusterlab.capabilities import HOST_PROGRAMS
from clusterlab.full_disks import HostStateDisk
from clusterlab.guests import Guest, disk_element, make_image
from clusterlab.notices import has, select
from clusterlab.topology import Topology
from clusterlab.tutorial import VM, Tutorial
from clusterlab.view import (
    events, last_event, status, wait_agents, wait_armed, wait_online, wait_vms)
from clusterlab.wait import wait_until

from .trial import Trial

# With this token, `cluster setup` gets no --token, and runs as the tutorial prints it.
LAB = {"node_count": 3, "token_ms": Topology.token_ms, "tier": "containers",
       "programs": HOST_PROGRAMS | shared_mount.PROGRAMS}
# The token is the default of corosync.conf(5) for three nodes: 3000 ms, and 650 ms for the third.
PACEMAKER_LAB = {"node_count": 3, "token_ms": 3650, "bin_directory": pacemaker_lab.NO_CLUSTERD,
                 "programs": pacemaker_lab.PROGRAMS, **pacemaker_lab.NODE_OPTIONS}
NEIGHBOR = "vm1"  # a second VM, without an operating system
# The defaults of docs/reference/configuration.md, in seconds.
STORAGE_LOSS_TIMEOUT = QEMU_HANG_TIMEOUT = 60.0
REPORTED = 30.0  # seconds in which a fault must be reported
DEADLINE = 120.0


class TutorialLab:
    """The hosts of a Scenario, with the VM's disk on a `storage` that each host mounts."""

    def __init__(self, scenario):
        self.scenario = scenario
        self.cluster = scenario.cluster
        self.storage = shared_mount.HostMount(self.cluster)

    def set_up(self, neighbor=None, **keys):
        """Follows the tutorial, and returns a Trial. `keys` are added to the VM's declaration.
        With the keys `neighbor`, NEIGHBOR is declared too, and prefers n2."""
        tutorial = Tutorial(self.scenario)
        disk = Guest(VM, 0, self.storage.path).disk
        tutorial.prepare(watchdogs=True, disk_xml=disk_element(disk))
        tutorial.follow(until="Check the cluster")
        if neighbor is not None:
            self._declare_neighbor(neighbor)
        if keys:
            declared = yaml.safe_load(self.cluster.node("n1").shell(f"cat vms/{VM}.yaml"))
            declared["vms"][VM] |= keys
            self.apply(f"vms/{VM}.yaml", declared)
        wait_armed(self.cluster, "n1")
        wait_until(lambda: all(node["fenceable"] for node in status(self.cluster, "n1")["nodes"]),
                   DEADLINE, "every host can be fenced", 1.0)
        return Trial(self.scenario, VM)

    def apply(self, path, sections):
        self.cluster.node("n1").write(f"/root/{path}", json.dumps(sections))
        self.cluster.ctl("n1", "apply", "-f", f"/root/{path}")

    def host_of(self, vm):
        """Returns the name of the host with a QEMU process of the VM, or None."""
        return next((one.node for one in self.cluster.qemu_processes() if one.name == vm), None)

    def has_alarm(self, via, code, **args):
        return has(status(self.cluster, via)["alarms"], code, **args)

    def hold(self, seconds):
        """Lets a fault last for the time in which the cluster could respond wrongly."""
        self.scenario.step(f"the fault lasts for {seconds:g} s")
        time.sleep(seconds)

    def _declare_neighbor(self, keys):
        make_image(f"{self.cluster.topology.shared_directory}/neighbor.img", "raw")
        self.cluster.node("n1").write("/root/neighbor.xml", bare_guest.domain_xml(
            disk_element(f"{self.storage.path}/neighbor.img")))
        self.apply("neighbor.yaml", {"vms": {NEIGHBOR: {
            "domain": "neighbor.xml", "placement": {"prefer": ["n2"]}, **keys}}})
        if keys.get("state") != "stopped":
            wait_vms(self.cluster, "n1", {NEIGHBOR: "n2"})


def crash(lab):
    trial = lab.set_up()
    with trial.observed():
        trial.crash("n1")
    return trial


def crash_with_pacemaker(scenario):
    """The row `crash` in a PACEMAKER_LAB."""
    cluster, guest = scenario.cluster, Guest("vm1", 0, "")
    folder = f"{cluster.topology.directory}/declarations"
    declarations.write(cluster.topology, folder, workers=["n1"], vms_per_node=1)
    pacemaker_lab.wait_online(cluster)
    pacemaker_lab.add_fence_devices(cluster)
    pacemaker_lab.declare(cluster, [guest], folder, home="n1", lean=True)
    # The return to n1 after its reboot would be a second outage.
    cluster.node("n1").run(["crm_attribute", "--type", "rsc_defaults", "--name",
                            "resource-stickiness", "--update", "200"])
    pacemaker_lab.settle(cluster)
    trial = Trial(scenario, guest.name)
    trial.time(lambda: trial.crash(guest_faults.qemu_of(cluster, guest.name).node))
    return trial


def cords(lab):
    trial = lab.set_up()
    trial.result["wait"] = trial.watchdog_wait()
    with trial.observed():
        trial.faulty.add("n1")
        outages.pull_cords(lab.cluster, "n1")
    return trial


def poweroff(lab, drain=True):
    trial, host = lab.set_up(), lab.cluster.node("n1")
    if not drain:
        host.shell("systemctl stop clusterd-drain")
    with trial.observed():
        trial.faulty.add("n1")
        host.run(["systemctl", "poweroff"], check=False)  # the shutdown may end the command
        trial.require(lambda: not host.powered, DEADLINE, "the shutdown does not end")
    return trial


def storage_one(lab):
    trial = lab.set_up()
    trial.result["wait"] = STORAGE_LOSS_TIMEOUT
    with trial.observed():
        trial.faulty.add("n1")
        lab.storage.hang("n1")
    return trial


def storage_all(lab):
    """An operator who does not know of the fault starts a VM on an idle host."""
    trial = lab.set_up(neighbor={"state": "stopped"})
    with trial.observed():
        lab.cluster.each_node(lab.storage.hang)
        lab.cluster.ctl("n1", "vm", "start", NEIGHBOR, "--no-wait")
        lab.hold(1.5 * STORAGE_LOSS_TIMEOUT)
        trial.repaired()
        for name, node in lab.cluster.nodes.items():
            if node.powered:
                lab.storage.repair(name)
        trial.require(lambda: lab.host_of(NEIGHBOR), DEADLINE, "the pending start never succeeds")
    return trial


def full_disks(lab):
    disks = [HostStateDisk(node) for node in lab.cluster.nodes.values()]
    trial = lab.set_up()
    wait = trial.watchdog_wait()
    with trial.observed():
        for disk in disks:
            disk.fill(HostStateDisk.SIZE // 100)
        trial.require(lambda: not trial.is_healthy("n2"), REPORTED, "`health` is OK at 99 %")
        for turn in range(8):  # together, the changes need more than the log's last block
            for disk in disks:
                disk.fill()
            lab.apply("change.yaml", {"profiles": {f"p{turn}": {"description": "x" * 900}}})
        lab.hold(wait)
        for disk in disks:
            disk.fill()
        trial.crash("n1")
    return trial


def blocked_libvirt(lab):
    trial = lab.set_up(neighbor={}, placement={"allow": ["n1", "n2"]})
    # A container boots within seconds, and would be a second target long before a real host.
    lab.cluster.node("n1").shell("systemctl disable clusterd corosync")
    with trial.observed():
        guest_faults.block_libvirt(lab.cluster, NEIGHBOR)
        trial.crash("n1")
    return trial


def panic(lab):
    trial = lab.set_up()
    # An adopted VM receives its panic device at its next start.
    lab.cluster.ctl("n1", "vm", "restart", VM, timeout=DEADLINE)
    wait_agents(lab.cluster, {VM: lab.host_of(VM)}, interval=1.0)
    with trial.observed():
        guest_faults.panic_guest(lab.cluster, VM)
    return trial


def hung_qemu(lab):
    trial = lab.set_up()
    trial.result["wait"] = QEMU_HANG_TIMEOUT
    with trial.observed():
        guest_faults.hang_qemu(lab.cluster, VM)
    return trial


def probe_flood(lab):
    trial, cluster = lab.set_up(), lab.cluster
    with trial.observed() as stack:
        stack.enter_context(network.flooded_probes(cluster.node("n3")))
        trial.require(lambda: lab.has_alarm("n3", "alarm_probe_port_flooded"), REPORTED,
                      "no alarm names the flood")
        for name in ("n2", "n1"):
            cluster.node(name).shell("systemctl restart clusterd")
            wait_online(cluster)
        lab.hold(15.0)  # the daemons need about ten seconds to find a bad link
        trial.require(lambda: not any(lab.has_alarm(name, "alarm_link_degraded")
                                      for name in cluster.nodes), 0, "a sound link counts as bad")
        trial.crash("n1")
    return trial


def silent_pair(lab):
    """The VM's host is one of the two. The other is the side that may be lost."""
    trial, cluster = lab.set_up(), lab.cluster
    wait = trial.watchdog_wait()
    with trial.observed():
        trial.faulty.add("n2")
        network.sever(cluster.topology, "n1", "n2")
        trial.require(lambda: lab.has_alarm("n3", "alarm_link_severed", node="n1", peer="n2"),
                      REPORTED, "no alarm names the link")
        lab.hold(wait / 2)
        settled = last_event(cluster, "n3")
        lab.hold(wait)
        trial.require(lambda: not select(events(cluster, "n3", settled), "view_installed"), 0,
                      "the view keeps changing")
    return trial


def migration_ports(lab):
    trial, cluster = lab.set_up(placement={"prefer": ["n1", "n2", "n3"]}), lab.cluster
    with trial.observed():
        outages.close_migration_ports(cluster, "n2")
        cluster.ctl("n1", "node", "drain", "n1", "--yes", "--no-wait")
        trial.require(lambda: [one.node for one in cluster.qemu_processes()] == ["n3"], 60.0,
                      "the drain does not reach the sound target")
    return trial


def late_storage(lab):
    """The VM's host stays off, and the VM must start after the one on n2."""
    trial, cluster = lab.set_up(neighbor={}, start_after=[NEIGHBOR]), lab.cluster
    with trial.observed():
        trial.faulty.add("n1")
        cluster.each_node(lambda name: cluster.node(name).power_cut())
        with lab.storage.late():
            for name in ("n2", "n3"):
                trial.boot(name)
            lab.hold(60.0)
            trial.repaired()
    if lab.host_of(VM):
        trial.require(lambda: lab.host_of(NEIGHBOR) == "n2", 0, "a VM has left its own host")
        started = {one.name: one.started for one in cluster.qemu_processes()}
        trial.require(lambda: started.get(NEIGHBOR, started[VM]) < started[VM], 0,
                      "the start order is lost")
    return trial


ROWS = {
    "poweroff_no_drain": lambda lab: poweroff(lab, drain=False),
    **{row.__name__: row for row in (
        crash, cords, poweroff, storage_one, storage_all, full_disks, blocked_libvirt, panic,
        hung_qemu, probe_flood, silent_pair, migration_ports, late_storage)},
}


def measure(names, scenario):
    """Runs the one row in `names`, or "pacemaker" in a PACEMAKER_LAB, and yields (name, result)."""
    name, = names
    if name == "pacemaker":
        trial = crash_with_pacemaker(scenario)
    else:
        trial = ROWS[name](TutorialLab(scenario))
        trial.assess_alarms(name)
    yield name, trial.result
