#!/usr/bin/python3
# ctest: full timeout=1800
"""The cases of kvm_guest.py pass on hosts that boot systemd and install the packages.

QEMU runs as its own user, the daemon in its sandbox, and migrations use TLS.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import drills, kvm, kvm_cases  # noqa: E402
from clusterlab.capabilities import HOST_PROGRAMS  # noqa: E402
from clusterlab.scenario import run  # noqa: E402

if __name__ == "__main__":
    kvm.require()
    run(kvm_cases.body, node_count=3, recovery_nodes=1, shared_files=True,
        tier="containers", programs=drills.PROGRAMS | HOST_PROGRAMS)
