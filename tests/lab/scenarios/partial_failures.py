#!/usr/bin/python3
# ctest: full timeout=3000
"""A client reaches the guest again although a host or a network has only half failed.

The cases are in clusterlab/partial_failures.py. CASES='loss_both$' selects some of them.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.partial_failures import CASES, run_tests  # noqa: E402

if __name__ == "__main__":
    run_tests(CASES)
