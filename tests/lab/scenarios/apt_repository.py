#!/usr/bin/python3
# ctest: full timeout=1500
"""Hosts that have only the APT repository follow the installation guide and the first tutorial, and
pass the drill with both kinds of fence. systemd also runs a scheduled drill, and a last one
proves the backups that the hosts then add.

tests/packaging/release sets CLUSTERD_REPOSITORY to the result of packaging/release. Without it, the
test publishes the packages of the build. The hosts have no access to Debian's archive, so their
system already has the dependencies that the packages declare.
"""

import json
import os
import pathlib
import shutil
import sys
import tempfile

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import document, hosts, system, view  # noqa: E402
from clusterlab.capabilities import HOST_PROGRAMS  # noqa: E402
from clusterlab.notices import find  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.topology import REPOSITORY  # noqa: E402
from clusterlab.tutorial import (  # noqa: E402
    DEADLINE, Tutorial, install_with, match_bmc, start_vm)
from clusterlab.wait import wait_until  # noqa: E402
from clusterlab.watchdog import install_watchdog  # noqa: E402

EXAMPLE, ADDRESS = "https://apt.example.com/clusterd", "http://n1:8000"
BACKUPS = f"""
repositories:
  vault:
    location: {hosts.SHARED}/vault
    secrets: {{ password: /etc/clusterd/secrets/bmc }}
"""


def publish(cluster, target):
    """Makes a repository in the directory `target` from the lab's packages, with a new key."""
    suite = cluster.node("n1").shell(". /etc/os-release; echo $VERSION_CODENAME").strip()
    with tempfile.TemporaryDirectory() as work:
        shutil.copytree(f"{cluster.topology.shared_directory}/packages", f"{work}/{suite}")
        gnupg = ["env", f"GNUPGHOME={work}"]
        try:
            system.run([*gnupg, "gpg", "--batch", "--passphrase", "", "--quick-generate-key",
                        "Test <release@example.org>", "ed25519", "sign"])
            system.run([*gnupg, f"{REPOSITORY}/packaging/publish", "release@example.org", ADDRESS,
                        target, f"{work}/{suite}"], timeout=DEADLINE)
        finally:
            system.run([*gnupg, "gpgconf", "--kill", "all"])


def install(scenario):
    cluster = scenario.cluster
    shared, n1 = pathlib.Path(cluster.topology.shared_directory), cluster.node("n1")
    if "CLUSTERD_REPOSITORY" in os.environ:
        shutil.copytree(os.environ["CLUSTERD_REPOSITORY"], shared / "apt")
    else:
        publish(cluster, shared / "apt")
    shutil.rmtree(shared / "packages")
    n1.shell(f"systemd-run busybox httpd -f -p 8000 -h {hosts.SHARED}/apt")
    wait_until(lambda: n1.shell("ss -Hltn sport = 8000"), DEADLINE, "the web server listens")
    guide = document.blocks("install.md", "Install the packages")[0].text
    # The lab reaches neither Debian's archive nor the machine's proxy.
    script = ("rm -f /etc/apt/sources.list /etc/apt/sources.list.d/* /etc/apt/apt.conf.d/*proxy*\n"
              "echo 'APT::Get::Assume-Yes true;' >/etc/apt/apt.conf.d/lab\n"
              + guide.replace(EXAMPLE, ADDRESS).replace("wget ", "busybox wget "))

    scenario.step("APT refuses a repository that was changed after it was signed")
    release, = shared.glob("apt/dists/*/InRelease")
    signed = release.read_text()
    release.write_text(signed.replace("Label: clusterd", "Label: forgery"))
    expect(n1.run(["bash", "-ec", script], check=False).returncode != 0, "the installation fails")
    n1.shell("test -s /etc/apt/sources.list.d/clusterd.sources; test ! -e /usr/sbin/clusterd")
    release.write_text(signed)
    n1.shell("rm -f /var/lib/apt/lists/partial/*")  # this server would let APT resume the old file

    scenario.step("the hosts follow the installation guide")
    install_with(cluster.nodes.values(), script)
    n1.shell("test ! -e /usr/sbin/clusterd-mover")


def run_scheduled(scenario):
    cluster = scenario.cluster
    scenario.step("the service of the timer runs a drill that is due")
    cluster.node("n1").shell("sed -i '/^cluster:/a\\  drill_every: 168h' cluster.yaml;"
                             " clusterctl apply -f cluster.yaml")
    n3 = cluster.node("n3")
    n3.shell("systemctl is-active clusterd-drill.timer")
    n3.shell("systemctl start --wait clusterd-drill.service", 5 * DEADLINE)
    expect(all(node["vm_proof"]["passed"] for node in view.status(cluster, "n1")["nodes"]),
           f"every node is proven: {n3.shell('journalctl -u clusterd-drill.service')}")


def require_proofs(cluster):
    nodes = {node["name"]: node for node in view.status(cluster, "n1")["nodes"]}
    expect(all(node["vm_proof"]["passed"] for node in nodes.values()), f"proofs: {nodes}")
    expect(nodes["n2"]["fence_devices"][0]["proof"]["passed"]
           and nodes["n2"]["watchdog_proof"]["passed"], f"the fencing is proven: {nodes['n2']}")


def add_backups(scenario):
    cluster = scenario.cluster
    n1 = cluster.node("n1")
    scenario.step("a repository needs the package for backups")
    n1.write("/root/backups.yaml", BACKUPS)
    cluster.ctl("n1", "apply", "-f", "/root/backups.yaml")
    reply = cluster.ctl_json("n1", "backup", "init", "vault")
    expect(reply.returncode == 1 and "clusterd-backup" in json.dumps(reply.final),
           f"the error names the package: {reply}")
    n1.shell("apt install clusterd-backup")
    cluster.ctl("n1", "backup", "init", "vault")

    scenario.step("each node that lacks the package raises an alarm before it needs it")
    alarms = find(view.doctor(cluster, "n1")[1], "alarm_repository_unusable")
    expect({alarm["args"]["node"] for alarm in alarms} == {"n2", "n3"}
           and all("clusterd-backup" in alarm["args"]["detail"] for alarm in alarms),
           f"the alarms name the nodes and the package: {alarms}")
    for name in ("n2", "n3"):
        cluster.node(name).shell("apt install clusterd-backup")
    checks = view.doctor(cluster, "n1")[1]
    expect(not find(checks, "alarm_repository_unusable"), f"the alarms end: {checks}")
    print(n1.shell("clusterctl drill --repository vault 2>&1", 5 * DEADLINE))


def body(scenario):
    cluster = scenario.cluster
    tutorial = Tutorial(scenario)
    with scenario.witness(data=False) as witness:
        for name, node in cluster.nodes.items():
            match_bmc(node)
            tutorial.watchdogs[name] = install_watchdog(node)
        start_vm(cluster)
        install(scenario)
        tutorial.follow(until="Test the failover")
        tutorial.skip(until="Run a drill")
        view.wait_armed(cluster, "n1")
        tutorial.follow(until="let the drill migrate")
        run_scheduled(scenario)
        tutorial.follow()
        require_proofs(cluster)
        expect([len(one.resets()) for one in tutorial.watchdogs.values()] == [0, 1, 0],
               "only the watchdog of n2 has fired")
        add_backups(scenario)
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3, token_ms=1000, tier="containers", shared_files=True,
        programs={**HOST_PROGRAMS, "bindfs": "bindfs", "gpg": "gnupg",
                  "apt-ftparchive": "apt-utils"})
