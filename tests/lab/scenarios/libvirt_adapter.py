#!/usr/bin/python3
# ctest: full
"""The libvirt adapter works with a real libvirtd and QEMU.

libvirt-probe checks starts, stops, queries, hung starts, and a libvirtd that hangs, dies and
returns. To simulate a hung host, hook scripts before and after that of clusterd block while a
marker file exists.
"""

import os
import re
import signal
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.image import guest_image  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

STALL = """#!/bin/sh
cat >/dev/null
name=${0##*/}
while [ -e "/run/hook-stall.${name%%-*}.$1.$2" ]; do sleep 0.1; done
"""


def body(scenario):
    node = scenario.cluster.node("n1")
    for name in ("aa-stall", "zz-stall"):
        path = node.disk(f"/etc/libvirt/hooks/qemu.d/{name}")
        with open(path, "w", encoding="utf-8") as file:
            file.write(STALL)
        os.chmod(path, 0o755)
    # The probe kills libvirtd, and starts it again itself.
    node.hold_service("libvirtd", signal.SIGTERM)
    wait_until(lambda: node.services()["libvirtd"]["state"] == "held", 20.0, "libvirtd has ended")
    os.makedirs(node.disk("/var/log/libvirt"), exist_ok=True)
    node.run(["libvirtd", "-d"])
    image = guest_image()
    result = node.run(["libvirt-probe", "--kernel", image.kernel, "--initrd", image.initramfs],
                      check=False, timeout=360.0)
    print(result.stdout + result.stderr, flush=True)
    passed = len(re.findall("^ok ", result.stdout, re.M))
    expect(result.returncode == 0 and passed > 50,
           f"{passed} checks passed, exit code {result.returncode}")
    scenario.step(f"all {passed} checks passed")


if __name__ == "__main__":
    run(body, node_count=1, hold_clusterd=True)
