#!/usr/bin/python3
"""A cluster that runs only packaged files is installed, upgraded under running VMs, and fails over.

Every node installs the previous version with dpkg, and then the current one. Lab nodes have no
systemd, so a stub records the `systemctl` calls of the maintainer scripts, and the test carries out
the restarts. tests/packaging/install checks the unit files.

Set CLUSTERD_OLD_PACKAGES to a folder with the packages of a real previous version. By default, the
test uses the current packages with a lower version number.
"""

import glob
import os
import re
import signal
import subprocess
import sys
import tempfile

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.cluster import DEFAULT_BIN  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.topology import PACKAGED_BIN  # noqa: E402
from clusterlab.view import (  # noqa: E402
    disruptions, initialize_and_wait, is_settled, last_event, wait_vms)
from clusterlab.wait import wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n2"}
SERVICES = ("watchdog", "heartbeat", "clusterd")
LIMIT = 5.0
DEADLINE = 60.0
SYSTEMCTL_LOG = "/run/systemctl-calls"
SYSTEMCTL = f"""#!/bin/sh
echo "$*" >>{SYSTEMCTL_LOG}
"""


def body(scenario):
    cluster = scenario.cluster
    install_all(scenario, cluster)
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, workers=["n1", "n2"], backup="n3", vms_per_node=1)
        expect(completions(cluster, "vm", "stop") == ["vm1", "vm2"], "the shell completes VM names")
        expect(completions(cluster, "node", "fence") == ["n1", "n2", "n3"],
               "the shell completes node names")
        upgrade_all(scenario, cluster)
        scenario.step("n1 loses power")
        cluster.node("n1").power_cut()
        scenario.measured("vm1 runs on n3 after", wait_vms(cluster, "n2", {"vm1": "n3"}))
    scenario.require_no_duplicates(witness)


def install_all(scenario, cluster):
    scenario.step(f"every node installs {version_of(OLD)}; then clusterd is enabled and started")
    for node in cluster.nodes.values():
        for service in SERVICES:
            node.hold_service(service)
        # policy-rc.d would keep the maintainer scripts from starting services.
        node.run(["sh", "-ec", "rm -f /usr/sbin/policy-rc.d; mkdir -p /run/systemd/system;"
                               " cd /usr/local/sbin; cat >systemctl; chmod 755 systemctl"],
                 stdin_text=SYSTEMCTL)
        install(scenario, node, OLD)
    for node in cluster.nodes.values():
        for service in SERVICES:
            node.release_service(service)


def upgrade_all(scenario, cluster):
    before, since = cluster.qemu_pids(), last_event(cluster, "n1")
    versions = dict.fromkeys(cluster.nodes, version_of(OLD))
    expect(reports_versions(cluster, versions), f"all run {version_of(OLD)}")
    for name, node in cluster.nodes.items():
        scenario.step(f"{name} is upgraded to {version_of(NEW)}")
        cluster.ctl(name, "cluster", "upgrade-check", name)
        install(scenario, node, NEW)
        versions[name] = version_of(NEW)
        took = wait_until(lambda: reports_versions(cluster, versions), DEADLINE,
                          f"every node reports {versions}")
        scenario.measured("the status is correct on every node after", took, LIMIT)
        expect(cluster.qemu_pids() == before, "every guest keeps its process")
        found = disruptions(cluster, "n1", since)
        expect(not found, f"nothing was lost, fenced, started or stopped: {found}")


def reports_versions(cluster, versions):
    """Returns whether every node reports the correct status and these versions."""
    return all(is_settled(cluster, via, HOMES) and versions == {
        node["name"]: node["version"]
        for node in cluster.ctl(via, "cluster", "upgrade-check", "--json")["nodes"]
    } for via in cluster.nodes)


def install(scenario, node, folder):
    """Installs the packages in a folder, and restarts the services that their scripts request."""
    # Keep existing configuration files. Skip the triggers, which only index manuals and are slow.
    node.run(["sh", "-c", "dpkg --force-confold --no-triggers -i"
                          f" {folder}/clusterd_*.deb {folder}/clusterctl_*.deb"], timeout=60.0)
    commands = node.run(["sh", "-ec",
                         f"cat {SYSTEMCTL_LOG}; rm {SYSTEMCTL_LOG}"]).stdout.splitlines()
    scenario.step(f"    {node.name}: systemctl {'; '.join(commands)}")
    for command in commands:
        verb, unit = command.split()[-2:]
        if verb == "try-restart":
            restart(node, unit.removesuffix(".service").removeprefix("clusterd-"))


def restart(node, service):
    node.hold_service(service, signal.SIGTERM)
    wait_until(lambda: node.services()[service]["state"] == "held", DEADLINE,
               f"{service} of {node.name} has ended")
    node.release_service(service)


def completions(cluster, *line):
    """Returns the shell completions on n2 for the word that follows `line`."""
    words = ["sh", "/usr/share/clusterctl/words", "clusterctl", *line, ""]
    return cluster.node("n2").run(words).stdout.split()


def make_packages(folder):
    """Makes the packages of this build."""
    os.mkdir(folder)
    config = os.path.join(os.path.dirname(os.path.abspath(DEFAULT_BIN)), "CPackConfig.cmake")
    call("cpack", "--config", config, "-B", folder, "-D", "CPACK_DEBIAN_COMPRESSION_TYPE=gzip")
    return folder


def make_older(packages, folder):
    """Rebuilds the packages with a lower version number."""
    os.mkdir(folder)
    current = version_of(packages)
    older = re.sub("[0-9]", "0", current)  # the same length, because it is patched into the binary
    for package in ("clusterd", "clusterctl"):
        root = f"{folder}/{package}"
        call("dpkg-deb", "-R", *glob.glob(f"{packages}/{package}_*.deb"), root)
        replace(f"{root}/DEBIAN/control", f"\nVersion: {current}", f"\nVersion: {older}")
        if package == "clusterd":
            replace(f"{root}/usr/sbin/clusterd", f"\0{current}\0", f"\0{older}\0")
        call("dpkg-deb", "-Znone", "-b", root, folder)
    return folder


def replace(path, old, new):
    with open(path, "rb") as file:
        content = file.read()
    with open(path, "wb") as file:
        file.write(content.replace(old.encode(), new.encode()))


def version_of(folder):
    """Returns the version that the packaged daemon reports, which has no Debian revision."""
    package, = glob.glob(f"{folder}/clusterd_*.deb")
    return call("dpkg-deb", "-f", package, "Version").strip().rpartition("-")[0]


def call(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="clusterd-packages-") as FOLDER:
        NEW = make_packages(f"{FOLDER}/new")
        OLD = os.environ.get("CLUSTERD_OLD_PACKAGES") or make_older(NEW, f"{FOLDER}/old")
        run(body, node_count=3, bin_directory=PACKAGED_BIN)
