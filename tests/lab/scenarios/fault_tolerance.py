#!/usr/bin/python3
# ctest: full alone timeout=2400
"""A fault-tolerant VM keeps a TCP connection and every acknowledged write through random faults.

The nodes run Debian 13 with backports, for QEMU 11.1. A third of the faults arrive while protection
is being established. Only the loss of the primary at such a time may restart the guest.

FAULTS=N sets their number, SEED=N their order, and ONLY=KIND[:early],... lists them instead.
"""

import json
import os
import random
import signal
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import bare_guest, drills, generated_vms, network, pairs, view  # noqa: E402
from clusterlab.guests import disk_element  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.pairs import DEADLINE, VM  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402
from clusterlab.write_client import Writer  # noqa: E402

# Each has a method in Faults. The word after the hyphen names the node that it hits.
KINDS = [f"{fault}-{role}" for fault in ("power", "isolate", "qemu", "daemon", "libvirt", "drain")
         for role in ("primary", "secondary")]
KINDS += ["sever-primary", "disk-primary", "migrate-primary"]  # the last two need a protected pair
DISK_PORT = 49214  # the last but one of libvirt's migration ports
ROUTER = "192.0.2.1"
RESTARTING = {"power-primary", "isolate-primary", "qemu-primary"}


class Faults:
    """Each method injects a fault on `node`, and returns when the cluster has noticed it. `via` is
    the node without a part of the pair."""

    def __init__(self, lab):
        self.lab = lab
        self.cluster = lab.cluster

    def power(self, node, via):
        self.cluster.node(node).power_cut()
        self._wait_absent(node, via)

    def isolate(self, node, via):
        self.cluster.partition([node], [name for name in self.cluster.nodes if name != node])
        self._wait_absent(node, via)

    def sever(self, node, via):
        """Cuts only the connections of the pair, and leaves the cluster intact."""
        since = view.last_event(self.cluster, via)
        other, = set(self.cluster.nodes) - {node, via}
        network.partition(self.cluster.topology, [[node], [other]], ["c"])
        self.wait_event(via, since, "secondary_voided")

    def disk(self, node, via):
        """Fails the secondary's disk, while the checkpoints continue. QEMU aborts if it takes one
        within the few milliseconds before the daemon has stopped them."""
        since = view.last_event(self.cluster, via)
        host = self.cluster.node(node)
        host.run(["nft", "-f", "-"], stdin_text=(
            "table inet disk { chain out { type filter hook output priority 0;"
            f" tcp dport {DISK_PORT} reject with tcp reset; }}; }}"))
        self.wait_event(via, since, "secondary_voided", "takeover_completed")
        host.run(["nft", "delete", "table", "inet", "disk"])

    def qemu(self, node, via):
        since = view.last_event(self.cluster, via)
        wait_until(lambda: self.lab.qemu(node), DEADLINE, f"{node} has a QEMU", 0.02)
        self.lab.qemu(node).identity.signal(signal.SIGKILL)
        self.wait_event(via, since, "secondary_voided", "takeover_completed")

    def daemon(self, node, _via):
        self._restart(node, "clusterd")

    def libvirt(self, node, _via):
        self._restart(node, "libvirtd")
        host = self.cluster.node(node)
        wait_until(lambda: host.run(["virsh", "list"], check=False).returncode == 0, DEADLINE,
                   "libvirt responds")

    def drain(self, node, via):
        self.cluster.ctl(via, "node", "drain", node, "--force", timeout=DEADLINE)
        expect(not self.lab.qemu(node), f"the drained {node} runs no QEMU")
        self.cluster.ctl(via, "node", "undrain", node)

    def migrate(self, node, via):
        self.lab.wait_protected(via)
        self.cluster.ctl(via, "vm", "migrate", VM, timeout=DEADLINE)
        expect(view.vms(self.cluster, via)[VM]["node"] != node, "the VM has moved")

    def repair(self, via):
        self.cluster.heal()

        def is_whole():
            """A fence that has begun before the repair still cuts the power."""
            if [node for node in self.cluster.nodes.values() if node.boot()]:
                return False
            return all(view.node_state(self.cluster, via, name) == "online"
                       for name in self.cluster.nodes)
        wait_until(is_whole, DEADLINE, "every node is powered on and online", 0.2)
        view.wait_online(self.cluster, deadline=DEADLINE)

    def _restart(self, node, service):
        host = self.cluster.node(node)
        killed = host.service_pid(service)
        host.kill_service(service)
        wait_until(lambda: host.service_pid(service) not in (None, killed), DEADLINE,
                   f"{service} is restarted")

    def _wait_absent(self, node, via):
        def is_replaced():
            vm = view.vms(self.cluster, via).get(VM)
            return (vm and vm["state"] == "running"
                    and node not in (vm["node"], vm["fault_tolerance"]["secondary"])
                    and view.node_state(self.cluster, via, node) != "online")
        wait_until(is_replaced, DEADLINE, f"{VM} runs without {node}", 0.5)

    def wait_event(self, via, since, *codes):
        wait_until(lambda: any(event["code"] in codes
                               for event in view.events(self.cluster, via, since)),
                   DEADLINE, f"the history has one of {codes}", 0.5)


def draw_faults(chance):
    """Returns [(kind, whether it arrives early)]. Every kind hits a protected pair."""
    if only := os.environ.get("ONLY"):
        return [(one.partition(":")[0], one.endswith(":early")) for one in only.split(",")]
    count = int(os.environ.get("FAULTS", 30))
    early = chance.sample(KINDS[:-2], len(KINDS) - 2) * count
    late = chance.sample(KINDS, len(KINDS)) * count
    faults = ([(kind, True) for kind in early[:count // 3]] +
              [(kind, False) for kind in late[:count - count // 3]])
    return chance.sample(faults, count)


def require_no_pause(lab, since):
    """Only a failed secondary pauses the guest for long, in a checkpoint or a write (F2, F3)."""
    pauses = [event for event in view.events(lab.cluster, "n1", since)
              if event["code"] == "vm_paused" and not has(event, "paused_by_io_error")]
    expect(not pauses, f"no checkpoint was reported as a pause: {pauses}")


def inject(scenario, faults, writer, kind, delay):
    """`delay` is the time after the start of a new secondary, or None for a protected pair."""
    lab = faults.lab
    primary, secondary = lab.wait_protected()
    if delay is not None:
        faults.qemu(secondary, primary)
        vm = lab.wait_state("synchronizing", "protected", interval=0.05)
        secondary = vm["fault_tolerance"]["secondary"]
        time.sleep(delay)  # selects the phase that the fault hits
    via, = set(lab.cluster.nodes) - {primary, secondary}
    fault, role = kind.split("-")
    may_restart = kind == "disk-primary" or (delay is not None and kind in RESTARTING)
    connections, began = writer.connections, time.monotonic()
    since = view.last_event(lab.cluster, via)
    getattr(faults, fault)(primary if role == "primary" else secondary, via)
    if not may_restart:
        writer.wait_progress(DEADLINE)
    faults.repair(via)
    lab.wait_protected()
    restarted = "vm_starting" in view.kinds(lab.cluster, via, since)
    expect(may_restart or not restarted, "the guest is not restarted")
    if restarted:
        writer.reconnect(connections)
    writer.wait_progress(DEADLINE)
    scenario.measured("outage" + ", with a restart" * restarted, writer.outage(began))
    writer.require_complete()
    expect(restarted or writer.connections == connections, "the connection survives")
    if delay is None and fault in ("daemon", "libvirt", "drain", "migrate"):
        require_no_pause(lab, since)


def check_status(lab):
    vm = lab.wait_state("protected")
    pair = vm["fault_tolerance"]
    expect(pair["checkpoints_per_minute"] > 0 and 0 < pair["paused_percent"] < 100,
           f"the status has the measurements: {pair}")
    wait_until(lambda: view.vms(lab.cluster, "n1")[VM]["health"] == "healthy", DEADLINE,
               "the guest is healthy")
    expect(not vm["definition"]["drift"] and not vm["definition"]["pending"],
           f"the VM runs as declared: {vm['definition']}")
    wait_until(lambda: len(lab.copies()) == 1, DEADLINE, "only the secondary has a copy")
    wait_until(lambda: pairs.ADDRESS in view.vms(lab.cluster, "n1")[VM]["addresses"], DEADLINE,
               "the status has the guest's address")
    print(lab.cluster.ctl_result("n1", "status").stdout, flush=True)


def check_renamed_disk(lab, writer):
    """A takeover that created the declared file again would leave the renamed one outdated. The
    guest runs until that failure, and a reply of it would acknowledge a write that is then lost."""
    primary, secondary = lab.wait_protected()
    since, connections = view.last_event(lab.cluster, secondary), writer.connections
    disk, = lab.storage.glob(f"{VM}*vda*")
    host = lab.cluster.node(secondary)
    host.run(["nft", "-f", "-"], stdin_text=(
        "table bridge guest { counter frames {}; chain in { type filter hook prerouting priority 0;"
        ' iifname "vnet*" counter name frames; }; }'))
    renamed = disk.rename(disk.with_name("renamed"))
    lab.qemu(primary).identity.signal(signal.SIGKILL)
    Faults(lab).wait_event(secondary, since, "takeover_failed", "secondary_voided",
                           "takeover_completed")
    expect(not disk.exists(), "the secondary has not created the file again")
    counter = json.loads(host.run(["nft", "--json", "list", "counters"]).stdout)["nftables"][-1]
    expect(counter["counter"]["packets"] == 0, f"the secondary has sent no frame: {counter}")
    renamed.rename(disk)
    lab.wait_protected()
    writer.reconnect(connections)
    writer.wait_progress(DEADLINE)
    writer.require_complete()


def check_routed_interface(lab):
    """libvirt gives this interface its address only when libvirt itself resumes the guest. The same
    holds for activating a macvtap device, which the lab's nodes cannot open."""
    disk, xml = lab.storage / "vm1.raw", lab.storage / "vm1.xml"
    generated_vms.write_sector_image(disk)
    xml.write_text(bare_guest.domain_xml(
        disk_element(disk) + "<interface type='ethernet'><mac address='52:54:00:00:07:01'/>"
        f"<source><ip address='{ROUTER}' prefix='30'/></source><model type='virtio'/></interface>"))
    generated_vms.require_applied(lab.cluster,
                                  vms={"vm1": {"domain": str(xml), "fault_tolerant": True}})
    vm = lab.wait_state("protected", name="vm1")
    secondary = vm["fault_tolerance"]["secondary"]
    since = view.last_event(lab.cluster, secondary)
    lab.qemu(vm["node"], "vm1").identity.signal(signal.SIGKILL)
    Faults(lab).wait_event(secondary, since, "takeover_completed")
    addresses = lab.cluster.node(secondary).run(["ip", "-brief", "address"]).stdout
    expect(f"{ROUTER}/30" in addresses, f"{secondary} is the guest's router: {addresses}")
    lab.cluster.ctl("n1", "vm", "stop", "vm1", "--force")


def body(scenario):
    seed = int(os.environ.get("SEED", random.randrange(1 << 30)))
    chance = random.Random(seed)
    lab = pairs.PairLab(scenario.cluster)
    faults = Faults(lab)
    with (scenario.witness(data=False) as witness,
          Writer(lab.cluster.topology, pairs.ADDRESS) as writer):
        check_status(lab)
        require_no_pause(lab, 0)
        scenario.step("a drill proves a takeover, because a VM is fault tolerant")
        drills.require_passed(lab.cluster.ctl_json("n1", "drill", timeout=3 * DEADLINE),
                              {("takeover", "")})
        for number, (kind, early) in enumerate(draw_faults(chance), 1):
            delay = chance.uniform(0, 3) if early else None
            scenario.step(f"fault {number} of seed {seed}: {kind}" +
                          (f", {delay:.1f} s into the synchronization" if early else ""))
            inject(scenario, faults, writer, kind, delay)
        check_status(lab)

        scenario.step("a secondary does not take over from a renamed disk file")
        check_renamed_disk(lab, writer)

        scenario.step("a takeover activates an interface that is not on a bridge")
        check_routed_interface(lab)

        scenario.step("without the key, the VM starts from the declared file, which is current")
        lab.declare(False)
        lab.cluster.ctl("n1", "vm", "stop", VM, "--force")
        lab.cluster.ctl("n1", "vm", "start", VM)
        writer.wait_progress(DEADLINE)
        writer.require_complete()
        expect(not lab.copies() and len(lab.cluster.qemu_processes()) == 1, "no secondary remains")
    scenario.require_no_duplicates(witness)
    scenario.step(f"all {len(writer.times)} acknowledged writes are on the disk")


if __name__ == "__main__":
    run(body, **pairs.LAB, programs=pairs.PROGRAMS)
