#!/usr/bin/python3
# ctest: full timeout=3000
"""The commands of the tutorial "Two hosts without shared storage" lead to a VM that survives the
loss of its host's power cords. The hosts are emulated and run AppArmor.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import apparmor, mirrors  # noqa: E402
from clusterlab.mirror_tutorial import MirrorTutorial  # noqa: E402
from clusterlab.scenario import run  # noqa: E402


def body(scenario):
    tutorial = MirrorTutorial(scenario)
    tutorial.prepare()
    tutorial.use_bios_guest()
    tutorial.follow()
    tutorial.check_result()
    apparmor.expect_no_denials(*tutorial.hosts)


if __name__ == "__main__":
    run(body, node_count=3, tier="emulated", programs=mirrors.PROGRAMS)
