"""Runs Pacemaker on lab nodes, with the lab's guests as VirtualDomain resources.

For a fair comparison, avoidable overhead is removed. The libvirt URI is configured, so that the
agent does not query it in each monitor. Load throttling is off, because emulated guests would
trigger it. Fencing is disabled until `fence` is called.
"""

import os
import xml.etree.ElementTree as ElementTree

from .cluster import Cluster
from .configs import BMC_USER
from .system import write_file
from .wait import wait_until

# Creates the directories that the package and systemd would create, and starts Pacemaker.
START = """
install -d -m 750 -o hacluster -g haclient /run/crm /var/log/pacemaker /var/lib/pacemaker/blackbox \
  /var/lib/pacemaker/cib /var/lib/pacemaker/cores /var/lib/pacemaker/pengine
install -d -m 1755 /run/resource-agents
exec pacemakerd
"""
SERVICE = {"name": "pacemaker", "argv": ["sh", "-c", START], "after": ["corosync", "libvirtd"],
           "notifies": False, "log": "/var/log/pacemaker.out"}
NODE_OPTIONS = {"services": [SERVICE], "own_folders": ["/var/lib/pacemaker"]}  # for Cluster.up
NO_CLUSTERD = "/nonexistent"  # a bin_directory without clusterd's daemons and libvirt hook
PROGRAMS = {"pacemakerd": "pacemaker", "cibadmin": "pacemaker-cli-utils"}
TIMEOUT = 600.0  # seconds; operations are slow while many emulated guests boot

SIZES = ("cpu", "host_memory", "hv_memory")
# A load threshold of 0% disables throttling. The migration limit equals clusterd's default.
OPTIONS = {"stonith-enabled": "false", "load-threshold": "0%", "migration-limit": "2"}


def up(name, node_count, **options):
    """Creates a lab that runs Pacemaker instead of clusterd, and waits until it is online."""
    cluster = Cluster.up(name, node_count, bin_directory=NO_CLUSTERD, **NODE_OPTIONS, **options)
    cluster.wait_formed()
    configure(cluster)
    return cluster


def configure(cluster):
    """Waits until Pacemaker is online in a lab with NODE_OPTIONS, and sets OPTIONS."""
    wait_online(cluster)
    for option, value in OPTIONS.items():
        set_option(cluster, option, value)


def take_over(cluster):
    """Configures a new Pacemaker on emulated hosts, with fencing and without failback."""
    configure(cluster)
    cluster.node("n1").shell("crm_attribute -t op_defaults -n timeout -v 600s;"
                             " crm_attribute -t rsc_defaults -n resource-stickiness -v 100")
    fence(cluster)


def wait_online(cluster):
    wait_until(lambda: online(cluster) == set(cluster.nodes), 120.0, "Pacemaker's nodes online",
               0.5)


def add(cluster, scope, xml):
    """Merges `xml` into this section of the CIB."""
    cluster.node("n1").run(["cibadmin", "--modify", "--allow-create", "--scope", scope,
                            "--xml-pipe"], stdin_text=xml)


def online(cluster):
    result = cluster.node("n1").run(["crm_mon", "-1", "--output-as=xml"], check=False)
    if result.returncode != 0:
        return set()
    return {node.get("name") for node in ElementTree.fromstring(result.stdout).iter("node")
            if node.get("online") == "true"}


def declare(cluster, guests, folder, *, home, lean):
    """Creates a resource that prefers `home` for each guest. The XML is in `folder`/domains.

    With `lean`, a monitor only queries the domain state. Otherwise it also checks the guest agent
    and the web server, and updates the VM's utilization, which is the agent's default. A start then
    waits for all of these checks, which takes minutes with many guests.
    """
    for guest in guests:
        write_file(check_path(folder, guest), check(guest), mode=0o755)
    resources = "".join(primitive(guest, folder, lean) for guest in guests)
    configuration = f"""<configuration>
<resources>{resources}</resources>
<constraints>
<rsc_location id="home" rsc-pattern="^vm" node="{home}" score="100"/>
</constraints>
</configuration>"""
    add(cluster, "configuration", configuration)
    settle(cluster)


def declare_again(cluster, guests, folder, *, home, lean):
    """Like `declare`, but for running guests. Maintenance mode prevents their restart."""
    set_option(cluster, "maintenance-mode", "true")
    declare(cluster, guests, folder, home=home, lean=lean)
    cluster.node("n1").run(["crm_resource", "--refresh", "--force"], timeout=TIMEOUT)
    settle(cluster)
    set_option(cluster, "maintenance-mode", "false")
    settle(cluster)


def fence(cluster):
    """Enables fencing, with the same devices and options that the lab gives clusterd."""
    add_fence_devices(cluster, power_wait="0")
    set_option(cluster, "stonith-action", "off")
    set_option(cluster, "stonith-enabled", "true")
    settle(cluster)


def add_fence_devices(cluster, **options):
    """Declares the BMC of each node, with these additional options of the agent."""
    devices = []
    for node in cluster.nodes.values():
        attributes = {"ip": node.plan.bmc_address, "username": BMC_USER,
                      "password": cluster.topology.bmc_password, "lanplus": "1", "cipher": "3",
                      "pcmk_host_list": node.name, **options}
        name = f"bmc-{node.name}"
        devices.append(f"""<primitive id="{name}" class="stonith" type="fence_ipmilan">
<instance_attributes id="{name}-a">{pairs(f"{name}-a", attributes)}</instance_attributes>
</primitive>""")
    add(cluster, "resources", f"<resources>{''.join(devices)}</resources>")


def set_option(cluster, name, value):
    """Uses crm_attribute, because throttling stayed active when cibadmin set the options."""
    cluster.node("n1").run(["crm_attribute", "--name", name, "--update", value])


def primitive(guest, folder, lean):
    name = guest.name
    attributes = {"config": os.path.join(folder, "domains", f"{name}.xml"),
                  "hypervisor": "qemu:///system", "migration_transport": "tcp",
                  "monitor_scripts": "" if lean else check_path(folder, guest)}
    attributes |= {f"autoset_utilization_{size}": str(not lean).lower() for size in SIZES}
    operations = "".join(
        f'<op id="{name}-{action}" name="{action}" interval="{interval}" timeout="{TIMEOUT:g}s"/>'
        for action, interval in (("monitor", "10s"), ("start", 0), ("stop", 0), ("migrate_to", 0),
                                 ("migrate_from", 0)))
    return f"""
<primitive id="{name}" class="ocf" provider="heartbeat" type="VirtualDomain">
<instance_attributes id="{name}-a">{pairs(f"{name}-a", attributes)}</instance_attributes>
<meta_attributes id="{name}-m">{pairs(f"{name}-m", {"allow-migrate": "true"})}</meta_attributes>
<operations>{operations}</operations>
</primitive>"""


def pairs(identity, values):
    return "".join(f'<nvpair id="{identity}-{name}" name="{name}" value="{value}"/>'
                   for name, value in values.items())


def check_path(folder, guest):
    return os.path.join(folder, "checks", guest.name)


def check(guest):
    ping = '{"execute":"guest-ping"}'
    return f"""#!/bin/sh
virsh -q -c qemu:///system qemu-agent-command {guest.name} '{ping}' &&
  exec busybox wget -q -O - http://{guest.address}/healthz
"""


def settle(cluster):
    """Waits until Pacemaker has nothing left to do."""
    cluster.node("n1").run(["crm_resource", "--wait", f"--timeout={TIMEOUT:g}"],
                           timeout=TIMEOUT + 5.0)


def standby(node, value):
    """Returns the command that sets a node's standby mode to "on" or "off"."""
    return ["crm_attribute", "--node", node, "--name", "standby", "--update", value]
