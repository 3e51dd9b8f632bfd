#!/usr/bin/python3
# ctest: full timeout=3000
"""Under AppArmor, a VM with a TPM is adopted, migrates, and restarts from NFS 4.2 after a watchdog
has reset its isolated host.

The hosts are emulated, so that they have AppArmor, an NFS client and server, and a watchdog device
of their own. One cluster tests all three, because everything is slow there. n3 is the NFS server.
Linux would need many minutes to boot in an emulator inside an emulator, so the VM has no operating
system, and the test writes to the disk through the VM's QEMU.
"""

import concurrent.futures
import os
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import apparmor, bare_guest, firmware, hosts, libvirt_tls, nfs, system  # noqa: E402
from clusterlab.capabilities import HOST_PROGRAMS  # noqa: E402
from clusterlab.guests import disk_element  # noqa: E402
from clusterlab.nfs import DISK  # noqa: E402
from clusterlab.notices import has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import events, last_event, vms, wait_armed, wait_online  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 600.0
NFS_LEASE = 180  # seconds; longer than the watchdog wait, so only a release ends the lock
BLOCK = 4096
DOMAIN = bare_guest.domain_xml(disk_element(DISK) + bare_guest.TPM)
# The unit must allow both names of the device.
WATCHDOGS = {"n1": "/dev/watchdog", "n2": "/dev/watchdog0", "n3": "/dev/watchdog"}
CONFIGURATION = """
cluster:
  name: emulated
  timers: { start_timeout: 300s, destroy_timeout: 120s, hello_timeout: 5s, ack_timeout: 10s }
  on_quorum_loss: self_fence
  fencing: { watchdog: { lease: 45s }, allow_unsafe_watchdog: true }
nodes:
  n1: { host_reserved: { memory: 512MiB, vcpus: 0 } }
  n2: { host_reserved: { memory: 512MiB, vcpus: 0 } }
  n3: { host_reserved: { memory: 512MiB, vcpus: 0 } }
vms:
  vm1: { domain: vm1.xml, shutdown_timeout: 1s, placement: { prefer: [n2, n1] } }
"""


def body(scenario):
    cluster = scenario.cluster
    start_cluster(scenario)
    adopt(scenario)
    check_watchdogs(scenario)
    check_nfs(scenario)
    migrate(scenario)

    scenario.step("n1 is isolated")
    isolated = time.monotonic()
    cluster.partition(["n1"], ["n2", "n3"])
    wait_until(lambda: not cluster.node("n1").powered, DEADLINE, "the watchdog resets n1", 0.5)
    scenario.measured("the watchdog has reset n1 after", time.monotonic() - isolated)
    expect(not select(events(cluster, "n2"), "node_dead"), "the others wait beyond the reset")
    wait_until(lambda: running_on(cluster) in ("n2", "n3"), DEADLINE, "vm1 runs again", 2)
    scenario.measured("vm1 runs again after", time.monotonic() - isolated)
    print(cluster.ctl("n2", "history"))
    expect(has(events(cluster, "n2"), "nfs_owner_released", node="n1")
           and not nfs.refused_starts(cluster.node("n2"), cluster.node("n3")),
           "the lock of n1 was released before the start")

    home = cluster.node(running_on(cluster))
    scenario.step("the disk has the writes from before and after the migration and the failover")
    write_block(home, 2)
    found = home.shell(f"dd if={DISK} iflag=direct bs={BLOCK} count=3 status=none")
    expect(found == "".join(chr(65 + number) * BLOCK for number in range(3)), "the data is intact")
    check_apparmor(scenario, home.name)


def adopt(scenario):
    scenario.step("vm1 is adopted on n2, and the hook saves the TPM state that libvirt deletes")
    cluster = scenario.cluster
    node = cluster.node("n2")
    # The cluster does not replicate this file, so only the hook can bring it back.
    unreplicated = f"{bare_guest.TPM_DIRECTORY}/unreplicated"
    bare_guest.create_tpm(node)
    node.shell(f"touch {unreplicated}; virsh create {hosts.SHARED}/vm1.xml")
    cluster.ctl("n1", "apply", "-f", f"{hosts.SHARED}/cluster.yaml")
    wait_until(lambda: running_on(cluster) == "n2", DEADLINE, "vm1 is adopted", 2)
    firmware.wait_state(cluster, "n2", "vm1", "replicated", DEADLINE)
    cluster.ctl("n2", "vm", "stop", "vm1")
    node.shell(f"[ ! -e {unreplicated} ]")
    cluster.ctl("n2", "vm", "start", "vm1")
    wait_until(lambda: running_on(cluster) == "n2", DEADLINE, "vm1 runs on n2", 2)
    node.shell(f"[ -e {unreplicated} ]")


def migrate(scenario):
    scenario.step("vm1 migrates to n1 with TLS")
    cluster = scenario.cluster
    write_block(cluster.node("n2"), 0)
    since = last_event(cluster, "n2")
    cluster.ctl("n2", "vm", "migrate", "vm1", "--to", "n1")
    expect(running_on(cluster) == "n1" and not select(events(cluster, "n2", since), "vm_starting"),
           "vm1 runs on n1 without a restart")
    write_block(cluster.node("n1"), 1)
    check_apparmor(scenario, "n1")
    # The failover must take the TPM from the cluster state.
    cluster.node("n2").shell(f"rm -rf {os.path.dirname(bare_guest.TPM_DIRECTORY)}*")


def running_on(cluster):
    expect(cluster.node("n2").powered, "n2 has not been reset; is the machine overloaded?")
    vm = vms(cluster, "n2").get("vm1", {})
    return vm.get("state") == "running" and vm["node"]


def write_block(node, number):
    """Makes the VM's QEMU fill a block with its own letter."""
    bare_guest.fill(node, ["vda"], 65 + number, number * BLOCK, BLOCK)


def start_cluster(scenario):
    cluster = scenario.cluster
    shared = cluster.topology.shared_directory
    system.write_file(f"{shared}/vm1.xml", DOMAIN)
    system.write_file(f"{shared}/cluster.yaml", CONFIGURATION)
    system.run(["env", "-C", shared, "QEMU_GROUP=libvirt-qemu", libvirt_tls.PROGRAM,
                *cluster.nodes])
    scenario.step("n3 starts the NFS server; all hosts mount it and start the cluster")
    nfs.Server(root_squash=False, lease=NFS_LEASE).start(cluster.node(nfs.SERVER))

    def start(name):
        # The driver is loaded after the service has started, as on a host that is being set up.
        cluster.node(name).shell(
            f"{nfs.MOUNT} echo 'watchdog_device: {WATCHDOGS[name]}' >>/etc/clusterd/clusterd.yaml;"
            f" tar -C / -xf {hosts.SHARED}/migration-certificates/{name}.tar;"
            " systemctl stop libvirtd.service; systemctl start libvirtd-tls.socket;"
            " virsh capabilities; systemctl start clusterd-watchdog; modprobe i6300esb;"
            " systemctl start clusterd")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(start, cluster.nodes))
    wait_until(lambda: cluster.ctl_result("n1", "init", "emulated").returncode == 0, DEADLINE,
               "`clusterctl init` succeeds", 2)


def check_watchdogs(scenario):
    scenario.step("every watchdog is active, and its service cannot be delayed")
    wait_online(scenario.cluster, deadline=DEADLINE)
    wait_armed(scenario.cluster, "n2", DEADLINE)
    for node in scenario.cluster.nodes.values():
        node.shell("""grep -qx active /sys/class/watchdog/watchdog0/state
            pid=$(systemctl show --value -p MainPID clusterd-watchdog)
            [ "$(ps -o class=,rtprio= $pid | xargs)" = 'RR 50' ]
            grep -qE '^VmLck:\\s+[1-9]' /proc/$pid/status
            grep -qE '^Seccomp:\\s+2' /proc/$pid/status""")


def check_apparmor(scenario, home):
    scenario.step(f"vm1 is confined on {home} and has its TPM, and the hook rejects a second copy")
    cluster = scenario.cluster
    apparmor.expect_confined(cluster.node(home))
    expect(bare_guest.has_tpm(cluster.node(home)), "the TPM has its secret")
    other = cluster.node("n3" if home != "n3" else "n2")
    refused = other.run(["virsh", "create", f"{hosts.SHARED}/vm1.xml"], check=False, timeout=60)
    expect(refused.returncode != 0 and "hooks/qemu.d/clusterd" in refused.stderr,
           f"the hook refuses a second copy: {refused.stderr}")
    apparmor.expect_no_denials(*(node for node in cluster.nodes.values() if node.powered))


def check_nfs(scenario):
    scenario.step("a failover need not wait for the NFS lease, and every node could start the VM")

    def reported():
        vm = vms(scenario.cluster, "n2")["vm1"]
        print(vm["disks"], vm["readiness"], flush=True)
        return (has(vm["disks"]["nfs_locks"], "nfs_locks_released_untried")
                and vm["readiness"]["ready"] == ["n1", "n2", "n3"])
    wait_until(reported, DEADLINE, "the status shows the release and three ready nodes", 5)


if __name__ == "__main__":
    run(body, node_count=3, token_ms=5000, tier="emulated",
        programs=HOST_PROGRAMS | firmware.PROGRAMS)
