"""The names, addresses and directories of a lab, which are saved as lab.json.

Each lab has its own directory, and its prefix is part of the names of its namespaces and control
groups. All labs use the same addresses, because their networks are isolated.
"""

import dataclasses
import os
import re

from .system import LabError, read_json, write_json

BASE_VARIABLE = "CLUSTERD_LAB_DIR"
DEFAULT_BASE = "/var/tmp/clusterd-lab"
REPOSITORY = os.path.realpath(os.path.join(os.path.dirname(__file__), "../../.."))
DEFAULT_BIN = os.path.join(REPOSITORY, "build/release/bin")
MAX_VOTERS = 32
MAX_NODES = 244  # the addresses of a link
MAX_NODES_WITH_GUESTS = 40  # further nodes and BMCs take the addresses of PDUs and guests
MAX_NODES_ON_LINK_C = 51  # further nodes cannot migrate VMs, and have their BMCs in MORE_BMCS
MORE_BMCS = "10.99.3"

# Links a and b carry Corosync. Link c carries guests, migrations, BMCs and the quorum device.
LINKS = ("a", "b", "c")
RING_LINKS = LINKS[:2]  # in the order of Corosync's link numbers
PREFIX_LENGTH = 24


@dataclasses.dataclass(frozen=True)
class NodePlan:
    """The names and addresses of one node. `index` starts at 1 and is its node id."""

    index: int

    @property
    def name(self):
        return f"n{self.index}"

    def port(self, link):
        """Returns the name of the link's interface in the switch."""
        return f"{self.name}{link}"

    @staticmethod
    def interface(link):
        """Returns the name of the link's interface in the node."""
        return f"eth{LINKS.index(link)}"

    def address(self, link):
        if link == "c" and self.index > MAX_NODES_ON_LINK_C:
            return f"10.99.4.{self.index}"
        return f"10.99.{LINKS.index(link)}.{10 + self.index}"

    def mac(self, link):
        return f"52:54:00:98:{LINKS.index(link):02x}:{self.index:02x}"

    @property
    def bmc_address(self):
        if self.index > MAX_NODES_ON_LINK_C:
            return f"{MORE_BMCS}.{self.index}"
        return f"10.99.2.{100 + self.index}"

    @property
    def pdu_address(self):
        return f"10.99.2.{50 + self.index}"


QNETD_ADDRESS = "10.99.2.1"
GUEST_NETWORK = "10.99.2"  # guests use link c, with addresses from .150


@dataclasses.dataclass(frozen=True)
class Topology:
    """The parameters of one lab; see Cluster.up."""

    prefix: str
    node_count: int
    directory: str
    bin_directory: str
    guests: bool = True
    qdevice: bool = False
    last_host: bool = False
    token_ms: int = 1000
    bmc_password: str = ""
    own_folders: tuple = ()  # in addition to node.OWN_FOLDERS
    services: tuple = ()  # additional services, as fields of supervisor.Service
    tier: str = "namespaces"  # see hosts.node_of
    platform: str = ""  # see Cluster.up
    platform_roots: dict = None  # the Debian system of each platform
    root: str = ""  # the Debian system of the other tiers
    satellite_count: int = 0  # the last nodes are satellites

    @property
    def nodes(self):
        return [NodePlan(index) for index in range(1, self.node_count + 1)]

    @property
    def voters(self):
        return self.nodes[:self.node_count - self.satellite_count]

    @property
    def satellites(self):
        return self.nodes[self.node_count - self.satellite_count:]

    def plan(self, name):
        for node in self.nodes:
            if node.name == name:
                return node
        known = ", ".join(node.name for node in self.nodes)
        raise LabError(f"lab {self.prefix!r} has no node {name!r} (its nodes are {known})")

    def platform_of(self, name):
        """Returns the platform of a node, or "" if it runs the machine's own software."""
        listed = self.platform.split("+")
        return listed[(self.plan(name).index - 1) % len(listed)]

    @property
    def switch_namespace(self):
        return f"{self.prefix}-sw"

    def namespace(self, node_name):
        return f"{self.prefix}-{node_name}"

    @property
    def shared_directory(self):
        """The shared storage, which has the same path on the machine and in every node."""
        return os.path.join(self.directory, "shared")

    def node_directory(self, name):
        return os.path.join(self.directory, "nodes", name)

    def bmc_directory(self, name):
        return os.path.join(self.directory, "bmc", name)

    @property
    def token(self):
        """Corosync's token timeout in seconds; the lab sets token_coefficient to 0."""
        return self.token_ms / 1000.0

    @property
    def detection_bound(self):
        """The maximum seconds until Corosync removes a silent node: the token and consensus
        timeouts (2.2 x token), plus a margin for a busy machine."""
        return 2.2 * self.token + 2.0

    def save(self):
        write_json(_lab_file(self.directory), dataclasses.asdict(self))

    @staticmethod
    def load(prefix):
        """Returns the topology of the running lab `prefix`. Raises LabError if there is none."""
        return Topology.load_from(directory_of(prefix))

    @staticmethod
    def load_from(directory):
        saved = read_json(_lab_file(directory))
        if saved is None:
            raise LabError(f"no lab is running in {directory}")
        return Topology(**saved)


def directory_of(prefix):
    """Returns the directory of the lab `prefix`. Raises LabError for an invalid name."""
    if not re.fullmatch(rf"[a-z][a-z0-9-]{{0,{PREFIX_LENGTH - 1}}}", prefix):
        raise LabError(f"invalid lab name {prefix!r}: expected a lower-case letter followed by"
                       f" letters, digits or dashes, at most {PREFIX_LENGTH} characters in total")
    base = os.environ.get(BASE_VARIABLE) or DEFAULT_BASE
    return os.path.join(os.path.abspath(base), prefix)


def _lab_file(directory):
    return os.path.join(directory, "lab.json")
