#!/usr/bin/python3
# ctest: full
"""A restore test passes for a sound point and fails for a broken one, in isolation.

The guest's "application" is a word on its disk. Another check asks for a page that exists only in
the memory of the production VM, so it would pass if a probe could reach that VM.
"""

import concurrent.futures
import json
import os
import sys
from xml.etree import ElementTree

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, firmware, view  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.records import Records  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

COPY = "clusterd-test-vm1"
NVRAM = "/var/lib/libvirt/qemu/nvram"


def in_shell(name, command):
    return {"name": name, "exec": {"command": ["/bin/sh", "-c", command]}, "timeout": "20s"}


WEB = {"name": "web", "http": {"port": 80, "path": "/healthz", "body": "ok"}}
APPLICATION = in_shell("application", "dd if=/dev/vda bs=512 skip=2048 count=1 | grep -q sound")
DHCP = in_shell("dhcp", "udhcpc -i eth0 -n -q -s /bin/true")
PRODUCTION = {"name": "production", "http": {"port": 80, "path": "/production"}}
SCRIPT = {"name": "script", "script": {"command": ["/bin/true"]}}


def declare(cluster, vault, probes, **policy):
    health = json.dumps({"on_unhealthy": "alert", "probes": probes})
    cluster.declare(workers=["n1"], vms_per_node=1, vm_capacity={"n1": 8}, health={"vm1": health},
                    keys={"vm1": vault.policy(**policy)}, sections=backups.section([vault]))


def set_application(cluster, word):
    in_guest(cluster, "vm1", f"echo {word} | dd of=/dev/vda bs=512 seek=2048 conv=notrunc,fsync")


def expect_test(cluster, words, returncode, error, checks):
    """Runs a restore test, and returns its result."""
    reply = backups.command(cluster, "n1", "test", *words)
    result = reply.final["job"]["result"]
    found = {check["name"]: check["result"] for check in result["checks"]}
    expect((reply.returncode, result["error"], found) == (returncode, error, checks), f"{reply}")
    backups.wait_clean(cluster)
    return result


def begin_test(cluster):
    """Starts a test that cannot pass, and waits until its guest runs."""
    backups.require(cluster, "n1", "test", "vm1", "broken", "--no-wait")
    state = ["virsh", "domstate", COPY]
    wait_until(lambda: "running" in cluster.node("n1").run(state, check=False).stdout, 60.0,
               "the copy runs", 0.5)


def interrupt_tests(scenario):
    cluster = scenario.cluster
    node = cluster.node("n1")
    scenario.step("the copy is hidden from the inventory and the host, and ends with clusterd")
    begin_test(cluster)
    expect(view.status(cluster, "n1")["undeclared"] == [], "the copy is reported as undeclared")
    expect("cdt" not in node.run(["ip", "link"]).stdout, "the copy has a device on the host")
    node.kill_service("clusterd")
    backups.wait_clean(cluster)
    view.wait_online(cluster)

    scenario.step("the death of libvirtd leaves no copy, and does not count against the point")
    wait_until(lambda: not cluster.ctl("n1", "backup", "status", "--json")["jobs"], 30.0, "no job")
    begin_test(cluster)
    before = view.last_event(cluster, "n1")
    node.kill_service("libvirtd")
    backups.wait_clean(cluster, 60.0)
    events = view.events(cluster, "n1", before)
    expect("test_failed" not in json.dumps(events), f"{events}")


def variables_of_copy(node):
    """Waits for the copy of the VM `uefi`, and returns the path of its UEFI variables."""
    def dump():
        return node.run(["virsh", "dumpxml", "clusterd-test-uefi"], check=False).stdout.strip()
    wait_until(dump, 120.0, "the copy exists", 0.5)
    return ElementTree.fromstring(dump()).findtext("os/nvram")


def test_firmware(scenario, vault):
    cluster = scenario.cluster
    scenario.step("the copy has the point's UEFI variables and TPM, but not the VM's files")
    guest = firmware.FirmwareGuest("uefi", 5, cluster.topology.shared_directory)
    probe = in_shell("variable", firmware.MOUNT + "grep -q stored /sys/firmware/efi/efivars/Lab*"
                     " && [ -c /dev/tpm0 ]")
    firmware.declare(cluster, "n1", guest, f", {vault.policy()}")
    view.wait_agents(cluster, {"uefi": "n1"}, firmware.BOOT_DEADLINE)
    firmware.write(cluster, "uefi", "stored")
    backups.require(cluster, "n1", "now", "uefi")
    firmware.write(cluster, "uefi", "later")
    firmware.declare(cluster, "n1", guest,
                     f", {vault.policy()}, health: {json.dumps({'probes': [probe]})}")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        seen = pool.submit(variables_of_copy, cluster.node("n1"))
        expect_test(cluster, ["uefi"], 0, None, {"variable": "passed"})
    variables = seen.result()
    expect(os.path.dirname(variables) == NVRAM, f"the copy's variables were in {variables}")
    expect(not os.path.exists(cluster.node("n1").disk(variables)), f"{variables} is removed")
    expect(firmware.read(cluster, "uefi") == ({"stored", "later"}, "later"), "the VM has changed")
    states = os.listdir(cluster.node("n1").disk("/var/lib/libvirt/swtpm"))
    expect(states == [guest.uuid], f"TPM states: {states}")


def body(scenario):
    cluster = scenario.cluster
    vault = backups.Repository(cluster)
    backups.initialize(cluster, {"vm1": "n1"}, [vault], workers=["n1"], vms_per_node=1,
                       keys={"vm1": vault.policy()})
    with Records.of(cluster) as records:
        records.wait_write("vm1")
        in_guest(cluster, "vm1", "echo here > /www/production")
        for word in ("broken", "sound"):
            set_application(cluster, word)
            backups.require(cluster, "n1", "now", "vm1", "--name", word)

        scenario.step("the checks of a sound point pass, but a script is not run")
        declare(cluster, vault, [WEB, APPLICATION, DHCP, SCRIPT])
        result = expect_test(cluster, ["vm1"], 1, None, {
            "web": "passed", "application": "passed", "dhcp": "passed", "script": "not_run"})
        scenario.measured("until the copy was healthy", result["healthy_after_ms"] / 1000)

        scenario.step("a broken point fails, and no probe reaches the production VM")
        declare(cluster, vault, [WEB, APPLICATION, PRODUCTION],
                test_timeout=f"{result['healthy_after_ms'] * 2 // 1000 + 5}s")
        expect_test(cluster, ["vm1", "broken"], 1, "test_failed",
                    {"web": "passed", "application": "failed", "production": "failed"})

        declare(cluster, vault, [APPLICATION])
        interrupt_tests(scenario)
        records.verify("vm1")
        boots = {ack.boot for ack in records.acks("vm1")}
        expect(len(boots) == 1, f"the VM has restarted, or a copy has written its file: {boots}")
    cluster.ctl("n1", "vm", "stop", "vm1")
    test_firmware(scenario, vault)


if __name__ == "__main__":
    run(body, node_count=1, programs={"restic": "restic", "nbdkit": "nbdkit",
                                      "dnsmasq": "dnsmasq-base", **firmware.PROGRAMS})
