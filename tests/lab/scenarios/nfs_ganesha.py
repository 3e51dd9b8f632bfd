#!/usr/bin/python3
# ctest: full timeout=2400
"""On nfs-ganesha with `root_squash`, only the locks of a dead boot are released."""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.nfs import Server  # noqa: E402
from clusterlab.nfs_cases import run_cases  # noqa: E402

if __name__ == "__main__":
    run_cases(Server(ganesha=True))
