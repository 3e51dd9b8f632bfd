"""The BMC of a node, implemented by pyghmi instead of ipmi_sim; see Bmc.replace_with_pyghmi.

    pyghmi_bmc.py LAB-DIRECTORY NODE ADDRESS LOSSY-FILE
"""

import collections
import os
import sys

import pyghmi.ipmi.bmc

sys.path[0] = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))

from clusterlab.configs import BMC_USER  # noqa: E402
from clusterlab.hosts import node_of  # noqa: E402
from clusterlab.topology import Topology  # noqa: E402

LOST_PACKETS = 2


class NodeBmc(pyghmi.ipmi.bmc.Bmc):
    def __init__(self, directory, name, address, lossy_file):
        topology = Topology.load_from(directory)
        super().__init__({BMC_USER: topology.bmc_password}, address=address)
        self._node = node_of(topology, name)
        self._lossy_file = lossy_file
        self._packets = collections.Counter()

    def sessionless_data(self, data, sockaddr):
        self._packets[sockaddr] += 1
        if self._packets[sockaddr] > LOST_PACKETS or not os.path.exists(self._lossy_file):
            super().sessionless_data(data, sockaddr)

    def get_power_state(self):
        return "on" if self._node.powered else "off"

    def power_off(self):
        self._node.power_cut()

    def power_on(self):
        self._node.boot()


if __name__ == "__main__":
    NodeBmc(*sys.argv[1:]).listen()
