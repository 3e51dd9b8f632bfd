"""Generates the configuration files of a node from the topology."""

import uuid

from .topology import QNETD_ADDRESS

WATCHDOG_FILE = "/var/lib/clusterd/watchdog-device"  # exists only if a test starts watchdog.py
BOOT_ID_FILE = "/run/clusterd-lab-boot-id"
SECRET_FILE = "/etc/clusterd/secrets/bmc"
METRICS_ADDRESS = "0.0.0.0:9465"  # the lab's networks are isolated
WEB_PORT = 9466  # the browser connects from the switch
BMC_USER = "admin"
SATELLITE_ID_FILE = "/etc/clusterd/satellite-id"
# Real-time scheduling is off. While it forms a membership, each Corosync spins for its whole 100 ms
# time slice. On a machine with few cores, the nodes would starve each other.
COROSYNC_SYSTEM = "system {\n    sched_rr: no\n    priority: max\n}\n"


def corosync_key(topology):
    """Returns the 256 characters of the authkey. It is not secret, since the lab is isolated."""
    return (topology.prefix * 256)[:256]


def corosync_conf(topology, with_satellites=False):
    # Corosync's parser requires a line break after every brace.
    nodes = "".join(_nodelist_entry(node) for node in topology.voters)
    listed = "".join(_nodelist_entry(node) for node in topology.satellites)
    satellites = f"satellites {{\n{listed}}}\n" if with_satellites and listed else ""
    return f"""{COROSYNC_SYSTEM}totem {{
    version: 2
    cluster_name: {topology.prefix}
    transport: knet
    crypto_cipher: aes256
    crypto_hash: sha256
    token: {topology.token_ms}
    token_coefficient: 0
}}
nodelist {{
{nodes}}}
quorum {{
    provider: corosync_votequorum
{_quorum_device(topology) if topology.qdevice else ''}{_quorum_options(topology)}}}
logging {{
    to_stderr: no
    to_syslog: no
    to_logfile: yes
    logfile: /var/log/corosync.log
    timestamp: hires
}}
{satellites}"""


def _quorum_options(topology):
    """If one node alone can stay quorate, all must be present at startup. `two_node` implies
    `wait_for_all`."""
    if topology.last_host:
        return "    wait_for_all: 1\n"
    return "    two_node: 1\n" if topology.node_count == 2 and not topology.qdevice else ""


def _nodelist_entry(node):
    return f"""    node {{
        nodeid: {node.index}
        name: {node.name}
        ring0_addr: {node.address('a')}
        ring1_addr: {node.address('b')}
    }}
"""


LATE_VOTE = """        heuristics {
            mode: sync
            exec_delay: /bin/sleep 2
        }
"""


# As `cluster setup` writes it.
FAVOR_CURRENT_COPY = """        heuristics {
            mode: sync
            exec_mirrors: /usr/bin/test ! -e /run/clusterd/yields-split
        }
"""


def _quorum_device(topology):
    # qnetd votes only when it has the state of every member, and it detects a silent node after 1.2
    # x timeout. The default timeout of 10 s would delay quorum by 12 s. lms requires the default
    # for `votes`, which is the number of nodes minus one.
    votes, algorithm = ("", "lms") if topology.last_host else ("        votes: 1\n", "ffsplit")
    # The last survivor must not mistake a late vote for a stall of its own Corosync (R10).
    # Heuristics delay the vote in every ring change.
    heuristics = LATE_VOTE if topology.last_host else FAVOR_CURRENT_COPY
    return f"""    device {{
        model: net
        timeout: {2 * topology.token_ms}
{votes}{heuristics}        net {{
            tls: off
            host: {QNETD_ADDRESS}
            algorithm: {algorithm}
            tie_breaker: lowest
        }}
    }}
"""


def system_uuid(node):
    """Returns the UUID that both the BMC and the libvirt of a node report."""
    return uuid.UUID(int=node.index)


def libvirtd_conf(node):
    # With the short keepalive, a migration to an unresponsive host fails after 4 s instead of 29 s.
    return f"""auth_unix_rw = "none"
unix_sock_group = "root"
unix_sock_ro_perms = "0770"
unix_sock_rw_perms = "0770"
listen_tls = 0
listen_tcp = 1
auth_tcp = "none"
host_uuid = "{system_uuid(node)}"
keepalive_interval = 1
keepalive_count = 3
"""


QEMU_CONF = """user = "root"
group = "root"
security_driver = "none"
cgroup_controllers = []
namespaces = []
remember_owner = 0
stdio_handler = "file"
keepalive_interval = 1
keepalive_count = 3
"""


# With the default `min_free_space`, the alarms would depend on how full this machine's disk is.
CLUSTERD_YAML = f"""libvirt_uri: qemu:///system
virt_type: qemu
boot_id_file: {BOOT_ID_FILE}
metrics_listen: {METRICS_ADDRESS}
web_listen: 0.0.0.0:{WEB_PORT}
watchdog_device: {WATCHDOG_FILE}
diagnostics_size: 1024MiB
min_free_space: 16MiB
"""


def hosts(topology):
    lines = ["127.0.0.1 localhost"]
    lines += [f"{node.address('c')} {node.name}" for node in topology.nodes]
    return "\n".join(lines) + "\n"


def ipmi_lan(topology, node, address, power_command):
    """Returns ipmi_sim's lan.conf for one BMC whose power is controlled by `power_command`."""
    return f"""name "{node.name}"
set_working_mc 0x20
startlan 1
  addr {address} 623
  priv_limit admin
  allowed_auths_callback none md2 md5 straight
  allowed_auths_user none md2 md5 straight
  allowed_auths_operator none md2 md5 straight
  allowed_auths_admin none md2 md5 straight
  guid {system_uuid(node).hex}
endlan
chassis_control "{power_command}"
user 1 false "" "test" user 10 none md2 md5 straight
user 2 true "{BMC_USER}" "{topology.bmc_password}" admin 10 none md2 md5 straight
"""


IPMI_COMMANDS = """mc_setbmc 0x20
mc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02
mc_enable 0x20
"""
