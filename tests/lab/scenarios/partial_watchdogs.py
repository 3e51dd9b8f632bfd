#!/usr/bin/python3
# ctest: full timeout=3000
"""A node with bad links does not make the watchdogs of the sound nodes reset them.

The faults last through the whole failover, which takes longer than any reset (protocol rule R20).
The cases are in clusterlab/partial_failures.py. CASES='loss_both$' selects some of them.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.partial_failures import LINK_CASES, run_tests  # noqa: E402

if __name__ == "__main__":
    run_tests(LINK_CASES, watchdogs=True)
