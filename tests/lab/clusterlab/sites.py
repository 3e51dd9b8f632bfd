"""Two labs as the home site and the recovery site of one recovery plan.

    sites = scenario.sites                       # see `recovery_nodes` of scenario.run
    sites.protect({"vm1": "n1"}, rpo="5s")
    sites.power_cut(sites.home)
    sites.require(sites.recovery, "failover", PLAN, "--confirm-down", sites.name(sites.home))
    sites.wait_owner(sites.recovery)

Like a Cluster, a Sites object has nodes and QEMU processes, so the witness, Records and in_guest
accept it. It calls the nodes of the recovery site r1, r2 and so on.
"""

import dataclasses
import datetime
import json
import os
import time

from . import declarations, network, qemu, view
from .cluster import Cluster
from .guest_exec import in_guest
from .guests import share_image
from .records import require_none
from .system import LabError
from .topology import PREFIX_LENGTH
from .wait import WaitTimeout, wait_until
from .wan import Wan

PLAN = "shop"
TIMEOUT = 240.0
POLL_INTERVAL = 0.5
RECOVERY_BRIDGE = "drbr0"
RECOVERY_NETWORK = "10.97.0"  # the guests keep the last byte of their addresses
# The agent can run this before the guest has configured its network. $1 is the name of the site.
READDRESS = ("until [ -e /www/healthz ]; do sleep 0.2; done; case $1 in *-dr)"
             " last=$(sed 's/.*ip4=[0-9]*.[0-9]*.[0-9]*.//; s/ .*//' /proc/cmdline);"
             f" ip addr flush dev eth0; ip addr add {RECOVERY_NETWORK}.$last/24 dev eth0; esac")


def despite_late_replicas(words):
    """Adds --force to a command that moves a plan, because a loaded lab can miss its short RPOs."""
    return [*words, "--force"] if words[0] in ("switchover", "failback") else list(words)


def recovery_name(prefix):
    """Returns the name of the recovery site of the lab `prefix`."""
    return f"{prefix[:PREFIX_LENGTH - 3]}-dr"


class Sites:
    """Two running labs, `home` and `recovery`, and the link `wan` between them."""

    def __init__(self, home, recovery):
        self.home, self.recovery = home, recovery
        self.topology = home.topology
        self.wan = Wan(home.topology, recovery.topology)
        self.nodes = home.nodes | {f"r{node.plan.index}": node for node in recovery.nodes.values()}
        self.vms = []  # those of the plan
        self._protected = None  # the time.monotonic() of the last wait_protected()

    @staticmethod
    def add_recovery_site(home, node_count, **link):
        """Creates a second lab of the same tier, and connects it to the Cluster `home`. For
        `link`, see Wan.build."""
        recovery = Cluster.up(recovery_name(home.topology.prefix), node_count,
                              bin_directory=home.topology.bin_directory, tier=home.topology.tier,
                              platform=home.topology.platform)
        if home.topology.tier == "namespaces":
            recovery.wait_formed()
        sites = Sites(home, recovery)
        sites.wan.build(**link)
        for node in recovery.nodes.values():
            node.configure_network([
                f"link add {RECOVERY_BRIDGE} address 52:54:00:97:00:01 up type bridge",
                f"address add {RECOVERY_NETWORK}.1/24 dev {RECOVERY_BRIDGE}"])
        for site in (home, recovery):
            share_image(site.topology.shared_directory)
        return sites

    @staticmethod
    def open(prefix):
        return Sites(Cluster.open(prefix), Cluster.open(recovery_name(prefix)))

    # --- Both sites as one ---

    def node(self, name):
        return self.nodes[name]

    @property
    def shared_directories(self):
        return self.home.shared_directories + self.recovery.shared_directories

    def node_map(self):
        return self.home.node_map() | {
            inode: "r" + name[1:] for inode, name in self.recovery.node_map().items()}

    def qemu_processes(self):
        return qemu.scan(self.node_map())

    agent_ping = Cluster.agent_ping

    # --- Sites ---

    @staticmethod
    def name(site):
        return site.topology.prefix

    def other(self, site):
        return self.recovery if site is self.home else self.home

    @staticmethod
    def via(site):
        """Returns the name of the node on which commands run: the first one that has power. If none
        has, a command on the result raises LabError."""
        return next((name for name, node in site.nodes.items() if node.powered), "n1")

    @staticmethod
    def power_cut(site):
        """Cuts the power of all nodes. Returns the time.monotonic() before the first cut."""
        begin = time.monotonic()
        for node in site.nodes.values():
            network.unplug(site.topology, node.plan)  # no node lives to fence another
        for node in site.nodes.values():
            node.power_cut()
        return begin

    @staticmethod
    def power_on(site):
        for node in site.nodes.values():
            node.boot()
        site.wait_ready()
        view.wait_online(site)

    # --- Configuration ---

    def site_section(self, site, **keys):
        """Returns the YAML in which `site` declares the other site. `keys` are further keys."""
        other, shared = self.other(site), site.topology.shared_directory
        return "sites: " + json.dumps({self.name(other): {
            "addresses": self.wan.addresses(other.topology),
            "journal_dir": os.path.join(site.topology.directory, "journal"),
            "allow_paths": [shared + "/"],
            "allow_bridges": [network.GUEST_BRIDGE if site is self.home else RECOVERY_BRIDGE],
            **keys}}) + "\n"

    def plan_section(self, **keys):
        """Returns the YAML of the plan PLAN for the VMs in `vms`. `keys` are further keys."""
        home, recovery = self.shared_directories
        return "recovery_plans: " + json.dumps({PLAN: {
            "site": self.name(self.recovery), "vms": self.vms, "rpo": "5s", "history": "10m",
            "disks": {home + "/": recovery + "/"},
            "bridges": {network.GUEST_BRIDGE: RECOVERY_BRIDGE},
            "after_start": {vm: ["/bin/sh", "-c", READDRESS, "readdress"] for vm in self.vms},
            **keys}}) + "\n"

    def home_declaration(self, homes, hardware=None, **declaration):
        """Returns the arguments of declarations.write for portable guests in {vm: node}."""
        workers = sorted(set(homes.values()))
        return {"workers": workers, "vms_per_node": len(homes) // len(workers), "hardware": {
            vm: {"portable": True, **(hardware or {}).get(vm, {})} for vm in homes}, **declaration}

    def protect(self, homes, home=None, recovery=None, deadline=TIMEOUT, **plan):
        """Starts the VMs in {vm: node}, pairs the sites and declares the plan. Returns when the
        recovery site has a point of every VM, for which it gets `deadline` seconds. `home` and
        `recovery` are further arguments of declarations.write for each site, and `plan` are
        further keys of the plan."""
        self.vms = list(homes)
        declaration = self.home_declaration(homes, **(home or {}))
        section = declaration.pop("sections", "") + self.site_section(self.home)
        view.initialize_and_wait(self.home, homes, sections=section, **declaration)
        self.recovery.initialize(**{
            "sections": self.site_section(self.recovery),
            "workers": [], "vm_capacity": dict.fromkeys(self.recovery.nodes, len(homes) + 2),
            **(recovery or {})})
        view.wait_online(self.recovery)
        self.pair()
        self.home.declare(sections=section + self.plan_section(**plan), **declaration)
        self.wait_protected(self.recovery, deadline)

    def pair(self):
        path = os.path.join(self.topology.directory, "pairing")
        self.require(self.home, "pair", self.name(self.recovery), "--output", path)
        self.require(self.recovery, "join", path)
        if os.path.exists(path):
            os.unlink(path)

    def guests(self, site):
        """Returns {vm: Guest} for the VMs of the plan, with the paths of `site`."""
        placed = declarations.plan_guests(site.topology, ["n1"], len(self.vms))
        return {guest.name: dataclasses.replace(guest, portable=True) for _, guest in placed}

    # --- Commands and status ---

    def command(self, site, *words):
        """Runs `clusterctl site WORDS` to its end, and returns the Reply whatever its exit code."""
        return site.ctl_json(self.via(site), "site", *despite_late_replicas(words), timeout=TIMEOUT)

    def require(self, site, *words):
        """Like command(), but raises LabError unless the command succeeds."""
        reply = self.command(site, *words)
        if reply.returncode != 0:
            raise LabError(f"`clusterctl site {' '.join(words)}` failed: {reply}")
        return reply

    def fail_over(self, site, *words):
        return self.require(site, "failover", PLAN, "--confirm-down", self.name(self.other(site)),
                            *words)

    def plan(self, site):
        """Returns the status of the plan at `site`, or {} if the site reports none."""
        reply = self.command(site, "status")
        plans = reply.final.get("plans", ()) if reply.documents else ()
        return next((plan for plan in plans if plan["name"] == PLAN), {})

    def wait_plan(self, site, condition, what, deadline=TIMEOUT):
        """Waits until condition(status of the plan) holds. WaitTimeout has the last status."""
        seen = [{}]

        def holds():
            seen[0] = self.plan(site)
            return seen[0] and condition(seen[0])
        try:
            wait_until(holds, deadline, f"{self.name(site)}: {what}", POLL_INTERVAL)
        except WaitTimeout as error:
            raise WaitTimeout(f"{error}: {json.dumps(seen[0])}") from None
        return seen[0]

    def wait_protected(self, standby, deadline=TIMEOUT):
        """Waits until `standby` has a point of each VM that is younger than this call and within
        the RPO. Returns the time of the newest of these points as RFC 3339, for --point."""
        self._protected = time.monotonic()
        now = datetime.datetime.now(datetime.timezone.utc)
        plan = self.wait_plan(standby, lambda plan: plan["role"] == "standby" and all(
            vm["point_time"] and datetime.datetime.fromisoformat(vm["point_time"]) > now
            and vm["state"] == "ok" for vm in plan["vms"]) and len(plan["vms"]) == len(self.vms),
            "every VM has a new recovery point", deadline)
        return max((vm["point_time"] for vm in plan["vms"]), key=datetime.datetime.fromisoformat)

    def accept_recent_loss(self, records, vm, disaster):
        """Like accept_loss, but raises DataLoss for a write from before the last wait_protected().
        Unlike a limit in seconds, that does not depend on the speed of the machine."""
        require_none([ack for ack in records.lost(vm) if ack.time < self._protected])
        return accept_loss(records, vm, disaster)

    def running(self, site):
        """Returns the names of the plan's VMs that have a QEMU process at `site`."""
        return {process.name for process in site.qemu_processes()} & set(self.vms)

    def wait_reachable(self, wanted):
        """Waits until both sites report that the other one is reachable, or that it is not."""
        def holds():
            return all([peer["reachable"] for peer in self.require(site, "status").final["sites"]]
                       == [wanted] for site in (self.home, self.recovery))
        wait_until(holds, 60.0, f"reachable is {wanted} at both sites", 0.5)

    def wait_owner(self, site):
        """Waits until `site` owns the plan without an operation, and all its guests respond."""
        self.wait_plan(site, lambda plan: plan["role"] == "owner" and plan["cleared"]
                       and not plan["operation"], "it owns the plan")
        wait_until(lambda: self.running(site) == set(self.vms), TIMEOUT,
                   f"the VMs run at {self.name(site)}", POLL_INTERVAL)
        view.wait_agents(site, {process.name: process.node for process in site.qemu_processes()
                                if process.name in self.vms}, TIMEOUT)

    def wait_readdressed(self):
        """Waits until each guest responds to HTTP at its address of the recovery site."""
        for vm, guest in self.guests(self.recovery).items():
            node = next(p.node for p in self.recovery.qemu_processes() if p.name == vm)
            url = f"http://{RECOVERY_NETWORK}.{guest.address.rpartition('.')[2]}/healthz"
            wait_until(lambda node=node, url=url: self.recovery.node(node).run(
                ["busybox", "wget", "-q", "-O", "-", url], check=False, timeout=5).returncode == 0,
                TIMEOUT, f"{vm} responds at {url}", POLL_INTERVAL)


@dataclasses.dataclass(frozen=True)
class Payload:
    """Random data that a guest has written behind its records."""

    disk: str
    blocks: str  # the operands of dd that read it
    size: int  # bytes
    digest: str

    @staticmethod
    def write(sites, vm, kibibytes=64, *, disk="vda", offset_mib=1):
        """Makes the guest write and flush a multiple of 64 KiB."""
        count = f"bs=65536 count={kibibytes // 64}"
        digest = in_guest(sites, vm, f"dd if=/dev/urandom of=/run/payload {count} iflag=fullblock"
                          f" && dd if=/run/payload of=/dev/{disk} {count} seek={16 * offset_mib}"
                          " conv=notrunc,fsync && md5sum < /run/payload")
        return Payload(disk, f"{count} skip={16 * offset_mib}", kibibytes << 10, digest)

    def is_in(self, sites, vm):
        """Returns whether the running guest `vm` reads this data from its disk."""
        return self.digest == in_guest(
            sites, vm, f"dd if=/dev/{self.disk} iflag=direct {self.blocks} | md5sum")


def accept_loss(records, vm, disaster):
    """Stops expecting the records that the running `vm` has lost in a failover. Returns the seconds
    from the first of them to the time.monotonic() `disaster`, or 0 if none is lost."""
    lost = records.lost(vm)
    records.forget(vm, lost)
    return max((disaster - ack.time for ack in lost), default=0.0)
