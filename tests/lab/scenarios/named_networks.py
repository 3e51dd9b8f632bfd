#!/usr/bin/python3
# ctest: full alone timeout=3000
"""Two teams have 30 VMs on the two VLANs of docs/guide/networks.md, and four of them run.

The uplink also carries a link of Corosync. The cases build on each other, and CASES=REGEX selects
some for a lab that --keep has left. After each one, the hosts' own interfaces are unchanged.
"""

import dataclasses
import json
import os
import pathlib
import re
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import document, hosts, lean_lab, mirrors, relay_guest  # noqa: E402
from clusterlab.relay_guest import Station, announcement, datagram  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import WaitTimeout  # noqa: E402

LINK, UPLINK = "b", "eth1"
OWN_INTERFACES = ("eth0", "eth1", "eth2", "vmbr0")
VLANS = {"shop": 10, "lab": 20}
# shop3 declares no address, and uses this one as if it had a lease.
ADDRESSES = {"shop1": "10.0.10.11", "shop2": "10.0.10.12", "shop3": "10.0.10.200",
             "lab1": "10.0.20.11"}
PROFILE = """\
  {team}:
    labels: {{ team: {team} }}
    state: stopped
    memory: 32MiB
    isos: [{iso}]
    networks: {{ eth0: {{ network: {team}, model: {model} }} }}
"""
RUNNING = """\
  shop1:
    profile: shop
    state: running
    placement: { prefer: [n1] }
    networks: { eth0: { address: [10.0.10.11/24] } }
  shop2:
    profile: shop
    state: running
    placement: { prefer: [n2] }
    networks: { eth0: { address: [10.0.10.12/24] } }
  shop3: { profile: shop, state: running, placement: { prefer: [n2] } }
  lab1:
    profile: lab
    state: running
    placement: { prefer: [n2] }
    networks: { eth0: { port_security: false } }
"""


def fleet():
    networks = next(block.text for block in document.blocks("guide/networks.md")
                    if block.language == "yaml")
    profiles = "".join(PROFILE.format(team=team, iso=f"{hosts.SHARED}/guest.iso",
                                      model=relay_guest.MODEL) for team in VLANS)
    stopped = "".join(f"  {team}{number}: {{ profile: {team} }}\n" for team in VLANS
                      for number in range(1, 16) if f"{team}{number}" not in ADDRESSES)
    storage = f"storage:\n  files: {{ directory: {hosts.SHARED}/files, default: true }}\n"
    return f"{networks}{storage}profiles:\n{profiles}vms:\n{RUNNING}{stopped}"


class NetworkLab(lean_lab.LeanLab):
    def __init__(self, test):
        super().__init__(test, None, "shop1")
        self.shared = pathlib.Path(self.cluster.topology.shared_directory)
        self.client = relay_guest.Client(self.cluster.topology.switch_namespace, f"br{LINK}")
        self.recorded = self.shared / "interfaces.json"
        self.cluster_keys = {"overcommit": {"vcpus": 8}}

    def start(self):
        relay_guest.write_iso(str(self.shared / "guest.iso"))
        (self.shared / "files").mkdir()
        self.start_cluster("", lambda plan: {"uplinks": {"bond0": UPLINK}})
        # The defaults of new VMs come from these reports.
        self.wait(lambda: (nodes := self.status()["nodes"]) and all(
            node["cpu_vendor"] for node in nodes), "each node has reported its processor")
        self.recorded.write_text(json.dumps(
            {node.name: self.own_interfaces(node) for node in self._powered()}))

    def ctl(self, *words):
        return self.cluster.ctl(self._powered()[0].name, "--timeout", "900", *words, timeout=900)

    def wait(self, condition, what, deadline=lean_lab.DEADLINE):
        """Prints the state of the hosts before it fails."""
        try:
            return super().wait(condition, what, deadline)
        except WaitTimeout:
            for node in self._powered():
                self.scenario.step(f"{node.name}:\n" + node.shell(
                    "set +e; exec 2>&1; clusterctl status; ip -brief address; bridge link;"
                    " virsh nwfilter-binding-list; nft list ruleset; true"))
            raise

    def links(self, node):
        return {link["ifname"]: link
                for link in json.loads(node.shell("ip -json -details address"))}

    def own_interfaces(self, node):
        """A link-local address may appear late, and is left out."""
        links = self.links(node)
        return {name: [*(links[name].get(key) for key in ("master", "group", "mtu", "address")),
                       "UP" in links[name]["flags"],
                       [one["local"] for one in links[name]["addr_info"] if one["scope"] != "link"]]
                for name in OWN_INTERFACES}

    def wait_devices(self, node, network, vlan):
        def are_up():
            links = self.links(node)
            pair = [links.get(f"{prefix}-{network}") for prefix in ("clbr", "clvl")]
            return all(link and "UP" in link["flags"] for link in pair) and pair
        bridge, device = self.wait(are_up, f"{node.name} has the devices of {network}")
        found = (device["link"], device["linkinfo"]["info_data"]["id"], device.get("master"))
        expect(found == (UPLINK, vlan, bridge["ifname"]), f"{node.name} has VLAN {vlan}: {found}")
        addresses = bridge["addr_info"] + device["addr_info"]
        expect(not addresses, f"{node.name} has no address on {network}: {addresses}")

    def faults(self):
        """Returns the cause for each node and bridge that has a condition."""
        report = self.wait(lambda: self.status()["nodes"], "a daemon reports the nodes")
        return {(node["name"], one["subject"]): one["detail"] for node in report
                for one in node["conditions"]
                if one["kind"] == "guest_network" and one["phase"] == "active"}

    def node_of(self, vm):
        report = lean_lab.named(self.status()["vms"], vm)
        return report.get("state") == "running" and report["node"]

    def reach(self, vm):
        """Waits until the guest announces its address in its VLAN, and returns its Station."""
        node = self.cluster.node(self.wait(lambda: self.node_of(vm), f"{vm} runs"))
        mac = re.search(r"(\w\w:){5}\w\w", node.shell(f"virsh domiflist {vm}"))[0]
        guest = Station(VLANS[vm.rstrip("0123456789")], bytes.fromhex(mac.replace(":", "")),
                        ADDRESSES[vm])
        # The guest is silent at boot, so after a failover the bridges still know its former port.
        self.wait(lambda: self.client.responds(guest, announcement, broadcast=True),
                  f"{vm} ({mac}) on {node.name} responds to ARP orders in VLAN {guest.vlan}")
        self.finish_orders(guest)
        return guest

    def finish_orders(self, guest):
        self.wait(lambda: self.client.responds(guest), f"{guest.address} sends a datagram")

    def escaped_claims(self, thief, victim):
        """Makes a guest use the victim's addresses, and returns the frames that left its host."""
        with_address = dataclasses.replace(thief, address=victim.address)
        with_mac = dataclasses.replace(thief, mac=victim.mac)
        tokens = {kind: self.client.order(thief, frame) for kind, frame in {
            "ARP for the address": announcement(with_address),
            "IPv4 from the address": datagram(with_address),
            "ARP from the MAC address": announcement(with_mac),
            "IPv4 from the MAC address": datagram(with_mac)}.items()}
        self.finish_orders(thief)
        return {kind: (thief.vlan, thief.mac) in self.client.senders(token)
                for kind, token in tokens.items()}

    def require_no_theft(self, thief_name, victim_name):
        thief, victim = self.reach(thief_name), self.reach(victim_name)
        escaped = self.escaped_claims(thief, victim)
        expect(not any(escaped.values()), f"no claim of {thief_name} leaves its host: {escaped}")
        resolved = self.client.neighbors[victim.vlan, victim.address]
        expect(resolved == victim.mac, f"ARP leads to {victim_name}, not to {resolved.hex(':')}")
        # The thief's port would let this frame out, if the order reached the thief.
        token = self.client.order(victim, datagram(thief))
        for guest in (victim, thief):
            self.finish_orders(guest)
        expect(not self.client.senders(token), f"{thief_name} gets no packet of {victim_name}")

    def check(self):
        recorded = json.loads(self.recorded.read_text())
        for node in self._powered():
            found = self.own_interfaces(node)
            expect(found == recorded[node.name],
                   f"{node.name} has kept its interfaces {recorded[node.name]}, and has {found}")


def declaration(lab):
    """One short file declares the networks and the VMs, and no start fails."""
    text = fleet()
    expect(len(text.splitlines()) < 100, f"the file has under 100 lines:\n{text}")
    lab.ctl("apply", "--yes", "-f", lab.share("fleet.yaml", text))
    for node in lab.cluster.nodes.values():
        for network, vlan in VLANS.items():
            lab.wait_devices(node, network, vlan)
    for vm in ADDRESSES:
        lab.wait(lambda: lab.node_of(vm), f"{vm} runs")
    teams = [vm["labels"]["team"] for vm in lab.wait(lambda: lab.status()["vms"], "VMs are listed")]
    expect(sorted(teams) == 15 * ["lab"] + 15 * ["shop"], f"each team has 15 VMs: {teams}")
    failures = [event for event in lab.ctl("history", "--after", "0", "--json")["events"]
                if event["kind"] == "vm_failed"]
    expect(not failures, f"no start has failed: {failures}")
    expect(not lab.faults(), f"no network has a fault: {lab.faults()}")


def tagged_traffic(lab):
    """Each guest is reachable with the tag of its network, and with no other."""
    for vm in ADDRESSES:
        guest = lab.reach(vm)
        tokens = {vlan: lab.client.order(dataclasses.replace(guest, vlan=vlan), datagram(guest))
                  for vlan in VLANS.values()}
        lab.finish_orders(guest)
        found = {vlan: (guest.vlan, guest.mac) in lab.client.senders(token)
                 for vlan, token in tokens.items()}
        expect(found == {vlan: vlan == guest.vlan for vlan in tokens},
               f"{vm} receives only VLAN {guest.vlan}: {found}")


def claimed_address(lab):
    """Guests with and without a declared address cannot take that of their neighbor."""
    guest = lab.reach("lab1")
    escaped = lab.escaped_claims(guest, Station(20, bytes.fromhex("020000000002"), "10.0.20.12"))
    expect(all(escaped.values()), f"without port security, all claims are seen: {escaped}")
    for thief in ("shop2", "shop3"):
        lab.require_no_theft(thief, "shop1")


def foreign_vlan(lab):
    """A VLAN of the host is left alone and reported. A deleted network leaves no device."""
    first, second = lab.cluster.nodes.values()
    second.shell(f"ip link add own30 link {UPLINK} up type vlan id 30;"
                 " ip address add 10.0.30.2/24 dev own30")
    lab.apply(networks={"spare": {"uplink": "bond0", "vlan": 30}})
    lab.wait_devices(first, "spare", 30)
    faults = lab.wait(lab.faults, "the conflict is reported")
    expect(list(faults) == [(second.name, "clbr-spare")] and "own30" in str(faults),
           f"the condition of {second.name} names own30: {faults}")
    links = lab.links(second)
    expect("master" not in links["own30"] and links["own30"]["addr_info"],
           f"the host has kept its VLAN: {links['own30']}")
    expect("clbr-spare" not in links, "no bridge exists without its VLAN device")
    second.shell("ip link delete own30")
    lab.wait_devices(second, "spare", 30)
    lab.wait(lambda: not lab.faults(), "the condition ends")
    lab.ctl("delete", "network", "spare", "--yes")
    for node in (first, second):
        lab.wait(lambda: "spare" not in node.shell("ip -brief link"),
                 f"{node.name} has removed the devices")


def repair(lab):
    """A deleted VLAN device comes back."""
    home = lab.home
    home.shell("ip link delete clvl-shop")
    lab.wait_devices(home, "shop", VLANS["shop"])
    lab.reach("shop1")


def flushed_rules(lab):
    """The filters come back after a restart of the firewall, also one that the daemon missed."""
    node = lab.cluster.node(lab.node_of("shop2"))
    libvirt = node.shell("systemctl show --property=MainPID libvirtd")

    def count_rules():
        return node.shell("nft list ruleset bridge").count("\n")
    complete = count_rules()
    for script in ("systemctl restart nftables",
                   "systemctl stop clusterd; nft flush ruleset; systemctl start clusterd"):
        node.shell(f"nft add table bridge marker; {script}")
        expect("marker" not in node.shell("nft list tables"), f"the rules are flushed: {script}")
        # Chains named libvirt-J-* or libvirt-P-* exist only while libvirt rebuilds a port's rules.
        lab.wait(lambda: count_rules() == complete and not re.search(
            "libvirt-[JP]-", node.shell("nft list ruleset bridge")), "all rules are restored")
        for thief in ("shop2", "shop3"):
            lab.require_no_theft(thief, "shop1")
    expect(libvirt == node.shell("systemctl show --property=MainPID libvirtd"),
           "libvirtd has not been restarted")


def failover(lab):
    """The VM fails over to the host of its neighbors, where its VLAN and the filters work too."""
    home = lab.home
    home.power_cut()
    lab.wait(lambda: lab.node_of("shop1") not in (False, home.name), "shop1 fails over")
    for thief, victim in (("shop2", "shop1"), ("shop3", "shop1"), ("shop1", "shop2")):
        lab.require_no_theft(thief, victim)


def returning_host(lab):
    """The failed host boots, creates the devices again, and is ready for the VM."""
    for node in lab.cluster.nodes.values():
        if node.boot():
            node.wait_booted()
            for network, vlan in VLANS.items():
                lab.wait_devices(node, network, vlan)
            lab.wait(lambda: node.name in lab.vm_status().get("readiness", {}).get("ready", ()),
                     f"{node.name} can run shop1 again")


def body(scenario):
    lab = NetworkLab(scenario)
    if not lab.recorded.exists():
        lab.start()
    lab.run_cases((declaration, tagged_traffic, claimed_address, foreign_vlan, repair,
                   flushed_rules, failover, returning_host), lab.check)


if __name__ == "__main__":
    run(body, programs={**lean_lab.PROGRAMS, **relay_guest.PROGRAMS},
        **{**mirrors.LAB, "tier": "filtering"})
