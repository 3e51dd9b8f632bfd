#!/usr/bin/python3
# ctest: full timeout=900
"""`cluster setup --quorum-node` forms a cluster with a machine that has no libvirt daemon. That
node can be removed and added again. The hosts boot systemd and run a real sshd.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import document  # noqa: E402
from clusterlab.capabilities import HOST_PROGRAMS  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.ssh_setup import DEADLINE, fingerprint, rejected  # noqa: E402
from clusterlab.tutorial import install  # noqa: E402
from clusterlab.view import wait_online  # noqa: E402

REMOVE_LIBVIRT = """
systemctl stop 'libvirt*' 'virt*'
apt-get purge -y libvirt-daemon libvirt-daemon-system libvirt-clients
! getent group libvirt || groupdel libvirt
rm -rf /run/libvirt
mkdir -p /var/log/libvirt  # the lab cannot copy the overlay's marker of a deleted directory
apt-get reinstall -y --no-install-recommends /srv/shared/packages/clusterd_*.deb
"""


def body(scenario):
    cluster = scenario.cluster
    install(cluster.nodes.values())
    block, = document.blocks("install.md", "Use a quorum node")
    setup = block.text.replace("q1", "n3").split()[1:]
    rejected(cluster, "setup_quorum_node_has_libvirt", *setup)
    cluster.node("n3").shell(REMOVE_LIBVIRT, DEADLINE)
    rejected(cluster, "setup_libvirt_missing", "cluster", "setup", "prod", "n1", "n2", "n3")

    scenario.step("the cluster is set up, and a repetition changes nothing")
    print(cluster.ctl("n1", *setup, timeout=DEADLINE))
    before = fingerprint(cluster)
    cluster.ctl("n1", *setup, timeout=DEADLINE)
    expect(fingerprint(cluster) == before, "no file has changed")
    wait_online(cluster)

    scenario.step("the certificates of the hosts are replaced, and n3 is removed and added")
    cluster.ctl("n1", "cluster", "replace-certificates", timeout=DEADLINE)
    cluster.ctl("n1", "node", "remove", "n3", timeout=DEADLINE)
    cluster.ctl("n1", "node", "add", "n3", "--quorum-node", timeout=DEADLINE)
    cluster.ctl("n1", "node", "undrain", "n3")
    wait_online(cluster)


if __name__ == "__main__":
    run(body, node_count=3, tier="containers", full_root=True, programs=HOST_PROGRAMS)
