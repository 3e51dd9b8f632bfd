"""The faults and administrator actions of the fault runner, and their repair.

The repair only undoes what a step has done. It never starts a VM that the cluster should recover.
A BMC that falsely reports "off" is not among the faults, because the failure model excludes it.
"""

import contextlib
import dataclasses
import os
import signal
import threading

from . import guest_faults, network, outages
from .guest_exec import in_guest
from .notices import has
from .system import LabError, ProcessId, write_file
from .topology import LINKS, RING_LINKS
from .view import status
from .wait import WaitTimeout

SERVICES = ("clusterd", "corosync", "libvirtd")
# kind -> weight. Injector has a method for each kind, or for the part before its colon.
FAULTS = {
    "power_cut": 8, "isolate": 3, "split": 1, "one_way": 1, "one_link": 2, "freeze": 3,
    **{f"{verb}:{service}": 1.5 for verb in ("kill", "stop", "hang") for service in SERVICES},
    "kill_qemu": 4, "hang_qemu": 1, "bmc_down": 1.5, "bmc_slow": 1, "clock_step": 1.5,
    "loss": 1.5, "delay": 1, "size_limit": 1.5, "one_way_link": 1, "flap": 1, "uplink": 1.5,
}
SATELLITE_FAULTS = FAULTS | {f"{verb}:beacon": 1.5 for verb in ("kill", "stop", "hang")}
# Faults that leave a node half working, and the ordinary failures of one host or guest.
# PartialInjector has their methods.
PARTIAL_FAULTS = {
    "loss": 3, "delay": 2, "size_limit": 3, "one_way": 1, "one_way_link": 1.5, "flap": 2,
    "uplink": 2, "probe_filter": 1, "power_cut": 2,
    **{f"{verb}:{service}": 0.5 for verb in ("stop", "hang") for service in SERVICES},
    **dict.fromkeys(("pull_cords", "poweroff", "storage_hang", "full_disk", "block_libvirt",
                     "panic", "hang_qemu", "probe_flood", "split", "migration_ports"), 2),
}
ACTIONS = {
    "migrate": 6, "drain": 3, "vm_stop": 1.5, "vm_start": 1, "vm_restart": 2, "apply": 3,
    "snapshot": 5, "blockcopy": 4, "blockcommit": 4, "attach_or_detach": 4, "stray_define": 2,
    "manual_start": 2, "guest_poweroff": 2,
}
TIMEOUT = 4.0  # for a command that a fault may block
HOUR = 3600


@dataclasses.dataclass(frozen=True)
class Target:
    """The arguments of a step. `host` ran the VM when the round began."""

    vm: str
    host: str
    node: object
    variant: int
    service: str


class Injector:
    """Carries out the steps of one round, from any thread. A step that has no effect, such as a
    command on a node that is off, raises LabError.

    `faulty` has the names of the nodes with a fault that can justify a fence or a reset. `booted`
    has those that the repair found powered off, and `stopped` the VMs that were stopped on purpose.

    A step that needs a voter or a satellite takes one if its node is of the other kind.
    """

    def __init__(self, cluster, records, disks):
        self.faulty = set()
        self.booted = set()
        self.stopped = set()
        self._cluster = cluster
        self._records = records
        self._disks = disks
        self._folder = os.path.join(cluster.topology.directory, "declarations")
        self._lock = threading.Lock()
        self._cuts = set()  # (source, destination, link)
        self._hung = []  # ProcessIds
        self._silenced = {"beacon": set(), "clusterd": set()}  # names of satellites
        self._repairs = contextlib.ExitStack()  # of the network, and of PartialInjector's faults
        self._defined = set()  # (node name, VM)
        self._jobs = set()  # VMs that may have a block job

    def inject(self, kind, vm, host, node, variant):
        method, _, service = kind.partition(":")
        satellites = self._cluster.satellites
        if service == "corosync" or kind in ("probe_filter", "probe_flood"):
            node = self._cluster.voter_for(node)
        elif service == "beacon" and node not in satellites:
            node = satellites[variant % len(satellites)]
        getattr(self, f"_{method}")(Target(vm, host, self._cluster.node(node), variant, service))

    def may_be_fenced(self):
        """Returns `faulty`, and the satellites that may have responded to no voter. One without a
        beacon responds through its daemon, as long as it has a relay."""
        beacons, daemons = self._silenced["beacon"], self._silenced["clusterd"]
        has_sound_relays = self.faulty.isdisjoint(self._cluster.voters)
        return self.faulty | (beacons & daemons if has_sound_relays else beacons)

    def repair_hosts(self):
        """Repairs the network, the BMCs, the nodes and their services. Call it repeatedly, because
        a fence that is in progress can still power a node off."""
        with self._lock:
            self._cuts.clear()
            self._repairs.close()
        while self._hung:
            self._hung.pop().signal(signal.SIGCONT)
        for name, node in self._cluster.nodes.items():
            self._cluster.bmc(name).start()
            with contextlib.suppress(LabError):  # fenced in the meantime
                if node.frozen:
                    node.thaw()
            services = node.services()
            for service in (*SERVICES, "beacon"):
                if (os.path.exists(node.control("held", service))
                        or services.get(service, {}).get("state") in ("ended", "backoff")):
                    node.release_service(service)
            if not node.powered:
                self._boot(node)

    def undo_actions(self, via, report):
        """Undoes the administrator's actions, given the status `report` of the node `via`. Returns
        whether nothing was left to undo. Raises LabError if a command fails."""
        commands = [("node", "undrain", node["name"]) for node in report["nodes"]
                    if node["state"] == "maintenance"]
        commands += [("vm", "start", vm["name"], "--no-wait") for vm in report["vms"]
                     if vm["name"] in self.stopped
                     and "stopped" in (vm["desired"], vm["state"])]
        for name, vm in sorted(self._defined):
            node = self._cluster.node(name)
            listed = node.run(["virsh", "list", "--all", "--persistent", "--name"], timeout=TIMEOUT)
            if vm in listed.stdout.split():
                node.run(["virsh", "undefine", vm], timeout=TIMEOUT)
            self._defined.remove((name, vm))
        for words in commands:
            self._cluster.ctl(via, *words, timeout=TIMEOUT)
        for vm in sorted(self._jobs):
            self._disks.abort_job(vm)
            self._jobs.remove(vm)
        return not commands

    def give_up_missed_disks(self, via, report):
        """Follows the runbook for each VM that was recovered without a disk that the cluster had no
        time to record. Returns their names. Raises LabError if a command fails."""
        unrecorded = {window.vm for window in self._disks.windows if window.host_died}
        for vm in report["vms"]:
            if vm["name"] in unrecorded and has(vm["reason"], "need_replaced"):
                self._cluster.ctl(via, "vm", "accept-storage", vm["name"], "--node", via,
                                  timeout=TIMEOUT)
        blocked = [vm["name"] for vm in report["vms"] if vm["name"] in unrecorded
                   and has(vm["definition"]["start_blocked_by"], "disk_missed")]
        if blocked:
            self._export(via, report)
        for name in blocked:
            self._cluster.ctl(via, "apply", "-f", os.path.join(self._folder, "lab.yaml"), "--force",
                              name, timeout=TIMEOUT)
        return blocked

    # --- Faults ---

    def _power_cut(self, target):
        self._disturb(target)
        _require(target.node.power_cut(), f"{target.node.name} is already off")

    def _freeze(self, target):
        self._disturb(target)
        target.node.freeze()

    def _isolate(self, target, links=LINKS):
        others = self._others(target.node.name)
        self._cut(target, [pair for other in others for pair
                           in ((target.node.name, other), (other, target.node.name))], links)

    def _one_link(self, target):
        self._isolate(target, [LINKS[target.variant % len(LINKS)]])

    def _split(self, target):
        """Separates only two nodes, so that both still reach all others."""
        other = self._other(target.node.name, target)
        self.faulty.add(other)
        self._cut(target, [(target.node.name, other), (other, target.node.name)], LINKS)

    def _one_way(self, target, links=LINKS):
        pairs = [(target.node.name, other) for other in self._others(target.node.name)]
        self._cut(target, pairs if target.variant % 2 else [pair[::-1] for pair in pairs], links)

    def _one_way_link(self, target):
        self._one_way(target, _ring_links(target))

    def _loss(self, target):
        self._degrade(target, network.lose_frames, (5, 15, 30, 60))

    def _size_limit(self, target):
        self._degrade(target, network.drop_large_frames, (400, 700, 1000, 1300))

    def _flap(self, target):
        self._degrade(target, network.flap, (1, 2, 3, 5))

    def _delay(self, target):
        self._degrade(target, lambda *fault: self._repairs.enter_context(network.delayed(*fault)),
                      (20, 100, 300, 800))

    def _uplink(self, target):
        """The node stays sound as a member, so this fault justifies no fence."""
        topology, node = self._cluster.topology, target.node
        _require(node.powered, f"{node.name} is off")
        with self._lock:
            self._repairs.callback(network.set_uplink, topology, node.name, True)
            network.set_uplink(topology, node.name, False)

    def _probe_flood(self, target):
        """Like a filter of the probes, this fault justifies no fence."""
        _require(target.node.powered, f"{target.node.name} is off")
        with self._lock:
            self._repairs.enter_context(network.flooded_probes(target.node))

    def _probe_filter(self, target):
        with self._lock:
            self._repairs.callback(self._cluster.heal)
            network.drop_probes(self._cluster.topology, target.node.name)

    def _kill(self, target):
        self._service(target).signal(signal.SIGKILL)

    def _stop(self, target):
        self._service(target)
        target.node.hold_service(target.service, signal.SIGTERM)

    def _hang(self, target):
        self._suspend(self._service(target))

    def _kill_qemu(self, target):
        self._qemu(target).signal(signal.SIGKILL)

    def _hang_qemu(self, target):
        self.faulty.update(process.node for process in self._cluster.qemu_processes()
                           if process.name == target.vm)
        self._suspend(self._qemu(target))

    def _bmc_down(self, target):
        self._cluster.bmc(target.node.name).stop()

    def _bmc_slow(self, target):
        self._cluster.bmc(target.node.name).set_delay(1)

    def _clock_step(self, target):
        """The offset stays until the next step, so that the clocks differ in later rounds."""
        target.node.set_wall_clock(round((target.variant - 5.5) * HOUR))

    # --- Administrator actions ---

    def _migrate(self, target):
        self._ctl(target, "vm", "migrate", target.vm, "--to", self._other(target.host, target),
                  "--no-wait")

    def _drain(self, target):
        self._ctl(target, "node", "drain", target.host, "--no-wait")

    def _vm_stop(self, target):
        self.stopped.add(target.vm)
        self._ctl(target, "vm", "stop", target.vm, "--no-wait")

    def _vm_start(self, target):
        self._ctl(target, "vm", "start", target.vm, "--no-wait")

    def _vm_restart(self, target):
        self._ctl(target, "vm", "restart", target.vm, "--no-wait")

    def _apply(self, target):
        """Exports the XML of all VMs and applies it. Every second variant edits the XML first.
        Every third variant omits the export, so that the files may name an outdated disk.

        All VMs are exported because one outdated file rejects the whole change, and because an
        earlier command that timed out may still have changed the stored XML."""
        if target.variant % 3:
            via = self._cluster.voter_for(target.node.name)
            self._export(via, status(self._cluster, via, timeout=TIMEOUT))
        with open(self._xml(target.vm), encoding="utf-8") as file:
            original = file.read()
        if target.variant % 2:
            write_file(self._xml(target.vm), original.replace("</cmdline>", " edit</cmdline>"))
        try:
            self._ctl(target, "apply", "-f", os.path.join(self._folder, "lab.yaml"))
        except LabError:
            write_file(self._xml(target.vm), original)
            raise

    def _snapshot(self, target):
        self._disks.snapshot(self._records, target.vm)

    def _blockcopy(self, target):
        self._jobs.add(target.vm)
        self._disks.blockcopy(self._records, target.vm)

    def _blockcommit(self, target):
        self._jobs.add(target.vm)
        self._disks.blockcommit(self._records, target.vm)

    def _attach_or_detach(self, target):
        self._disks.attach_or_detach(self._records, target.vm)

    def _stray_define(self, target):
        self._defined.add((target.node.name, target.vm))
        target.node.run(["virsh", "define", self._xml(target.vm)], timeout=TIMEOUT)

    def _manual_start(self, target):
        """The hook must reject the start. The witness and the records check that."""
        node = self._cluster.node(self._other(target.host, target))
        node.run(["virsh", "version"], timeout=TIMEOUT)
        node.run(["virsh", "create", self._xml(target.vm)], check=False, timeout=TIMEOUT)

    def _guest_poweroff(self, target):
        self.stopped.add(target.vm)
        process = self._qemu(target)
        in_guest(self._cluster, target.vm, "poweroff -f", wait=False)
        _require(process.wait_gone(TIMEOUT), f"{target.vm} did not power off")

    # --- Helpers ---

    def _boot(self, node):
        node.boot()
        self.booted.add(node.name)

    def _others(self, name):
        return [other for other in self._cluster.nodes if other != name]

    def _other(self, name, target):
        others = self._others(name)
        return others[target.variant % len(others)]

    def _disturb(self, target):
        self.faulty.add(target.node.name)
        self._disks.disturb()

    @contextlib.contextmanager
    def _network_fault(self, target):
        self._disturb(target)
        with self._lock:
            self._repairs.callback(self._cluster.heal)
            self._repairs.callback(self._disks.disturb)
            yield

    def _degrade(self, target, fault, amounts):
        """Calls a function of network.py for the variant's links, with the variant's amount."""
        _require(target.node.powered, f"{target.node.name} is off")
        with self._network_fault(target):
            for link in _ring_links(target):
                fault(self._cluster.topology, target.node.name, link,
                      amounts[target.variant % len(amounts)])

    def _cut(self, target, pairs, links):
        with self._network_fault(target):
            self._cuts.update((*pair, link) for pair in pairs for link in links)
            network.cut_links(self._cluster.topology, sorted(self._cuts))

    def _service(self, target):
        if target.node.is_satellite and target.service in self._silenced:
            self._silenced[target.service].add(target.node.name)
            self._disks.disturb()
        else:
            self._disturb(target)
        pid = target.node.service_pid(target.service)
        return _require(pid and ProcessId.of(pid), f"{target.service} is not running")

    def _qemu(self, target):
        """Returns a process of the VM. During a migration, the variant selects one of the two."""
        found = [process for process in self._cluster.qemu_processes() if process.name == target.vm]
        _require(found, f"{target.vm} is not running")
        return found[target.variant % len(found)].identity

    def _suspend(self, process):
        self._hung.append(process)
        process.signal(signal.SIGSTOP)

    def _ctl(self, target, *words):
        self._cluster.ctl(self._cluster.voter_for(target.node.name), *words, timeout=TIMEOUT)

    def _export(self, via, report):
        """Replaces the XML file of each VM in the status `report` with its current definition."""
        for vm in report["vms"]:
            exported = self._cluster.ctl(via, "vm", "export", vm["name"], "--json", timeout=TIMEOUT)
            write_file(self._xml(vm["name"]), exported["xml"])

    def _xml(self, vm):
        return os.path.join(self._folder, "domains", f"{vm}.xml")


class PartialInjector(Injector):
    """Also has the faults that need a prepared lab. The VMs' disks are on the HangingMount
    `storage`, and `state_disks` is {node name: StateDisk}."""

    def __init__(self, cluster, records, disks, storage, state_disks):
        super().__init__(cluster, records, disks)
        self._storage = storage
        self._state_disks = state_disks
        self._full = set()  # node names

    def repair_hosts(self):
        super().repair_hosts()
        while self._full:
            self._state_disks[self._full.pop()].free()

    def _boot(self, node):
        super()._boot(node)
        with contextlib.suppress(LabError):  # fenced in the meantime
            self._storage.mount(node.name)

    def _pull_cords(self, target):
        _require(target.node.powered, f"{target.node.name} is already off")
        self._disturb(target)
        outages.pull_cords(self._cluster, target.node.name)

    def _poweroff(self, target):
        _require(target.node.powered, f"{target.node.name} is already off")
        self._disturb(target)
        outages.shut_down(self._cluster, target.node.name, drain=target.variant % 2)

    def _storage_hang(self, target):
        self._disturb(target)
        with self._lock:
            self._storage.hang(target.node.name)
            self._undo_on(target.node, lambda: self._storage.repair(target.node.name))

    def _full_disk(self, target):
        """This fault justifies no fence, and neither do the following ones."""
        with self._lock:
            self._state_disks[target.node.name].fill()
            self._full.add(target.node.name)

    def _block_libvirt(self, target):
        node = self._cluster.node(guest_faults.qemu_of(self._cluster, target.vm).node)
        starts = node.services().get("libvirtd", {}).get("starts")

        def unblock():
            if node.services().get("libvirtd", {}).get("starts") == starts:
                node.kill_service("libvirtd")
        try:
            with _timeout_as_error():
                guest_faults.block_libvirt(self._cluster, target.vm)
        finally:
            with self._lock:
                self._undo_on(node, unblock)

    def _panic(self, target):
        with _timeout_as_error():
            guest_faults.panic_guest(self._cluster, target.vm)

    def _migration_ports(self, target):
        """Closes the ports of another node, and drains the VM's host."""
        node = self._cluster.node(self._other(target.host, target))
        with self._lock:
            outages.close_migration_ports(self._cluster, node.name)
            self._undo_on(node, lambda: outages.open_migration_ports(self._cluster, node.name))
        self._drain(target)

    def _undo_on(self, node, undo):
        """Makes the repair call `undo()`, unless a loss of power has ended the fault."""
        boot = node.init

        def undo_in_this_boot():
            with contextlib.suppress(LabError):  # a fault that remains prevents the convergence
                if node.init == boot:
                    undo()
        self._repairs.callback(undo_in_this_boot)


@contextlib.contextmanager
def _timeout_as_error():
    """Another fault can keep a step from taking effect in time."""
    try:
        yield
    except WaitTimeout as error:
        raise LabError(str(error)) from error


def _ring_links(target):
    """Returns the first Corosync link, the second one, or both."""
    return (RING_LINKS[:1], RING_LINKS[1:], RING_LINKS)[target.variant % 3]


def _require(value, otherwise):
    if not value:
        raise LabError(otherwise)
    return value
