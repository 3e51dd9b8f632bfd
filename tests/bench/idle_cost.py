#!/usr/bin/python3
"""Measures the processor time of an idle clusterd on a node with many running VMs.

  sudo tests/bench/idle_cost.py [--vms 30] [--seconds 300] [--bin DIR]

The VMs run on the coordinator, one of three nodes. Each has its own disk and an interface on a
bridge, and its guest agent and web server are checked every 10 s. The figure for clusterd includes
its other services and all child processes. The period must cover the longest interval of the
daemon's checks. Exits with 1 if clusterd uses 1 % of a core or more.
"""

import argparse
import os
import sys

sys.dont_write_bytecode = True
HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [HERE, os.path.join(HERE, "..", "lab")]

from beside_pacemaker import CLUSTERD, HOME, costs, monitored_lab  # noqa: E402
from clusterlab import capabilities  # noqa: E402
from clusterlab.system import complete_path  # noqa: E402
from clusterlab.topology import DEFAULT_BIN  # noqa: E402

LIMIT = 1.0  # percent of a core


def main():
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--vms", type=int, default=30, help="number of VMs (default: 30)")
    parser.add_argument("--seconds", type=float, default=300.0,
                        help="length of the measurement (default: 300)")
    parser.add_argument("--bin", default=DEFAULT_BIN)
    options = parser.parse_args()
    complete_path()
    capabilities.require()
    with monitored_lab(options) as cluster:
        before = cluster.qemu_pids()
        row = costs(cluster, CLUSTERD, options.seconds)
        if cluster.qemu_pids() != before:
            sys.exit("idle_cost.py: a VM was started or stopped, so the cluster was not idle")
    print(f"{options.vms} VMs on {HOME} for {options.seconds:g} s; % of a core:")
    print(f"  clusterd, with its services and children {row['manager']:6.2f}  (limit {LIMIT:g})")
    print(f"  libvirtd                                 {row['libvirtd']:6.2f}")
    print(f"  corosync                                 {row['corosync']:6.2f}")
    sys.exit(0 if row["manager"] < LIMIT else 1)


if __name__ == "__main__":
    main()
