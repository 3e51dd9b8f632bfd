#!/usr/bin/python3
# ctest: full timeout=1500
"""A VM with the default `virt_type` and hardware runs on KVM, where the machine has one that works.

It migrates while its guest changes its memory, also under faults, is backed up and restored,
survives a drill, and moves to a second site. clusterlab/kvm_cases.py has the cases.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import drills, kvm, kvm_cases  # noqa: E402
from clusterlab.scenario import run  # noqa: E402

if __name__ == "__main__":
    kvm.require()
    run(kvm_cases.body, node_count=3, recovery_nodes=1, shared_files=True,
        programs=drills.PROGRAMS)
