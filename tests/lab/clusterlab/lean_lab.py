"""A cluster of lean hosts with fence devices, in which a sector_guest runs on any storage."""

import json
import os
import re
import time

from . import configs, hosts, network, notices, sector_guest, system
from .capabilities import HOST_PROGRAMS
from .sector_guest import WRITER
from .view import BLANK
from .wait import wait_until

VM = "vm1"
MIGRATION_LINK = "b"
DEADLINE = 400.0
PROGRAMS = HOST_PROGRAMS | sector_guest.PROGRAMS
IMAGE = f"{hosts.SHARED}/guest.img"
TIMERS = {"start_timeout": "300s", "destroy_timeout": "120s", "hello_timeout": "5s",
          "ack_timeout": "10s"}
LISTEN = f"""printf 'web_listen: 0.0.0.0:{configs.WEB_PORT}
metrics_listen: {configs.METRICS_ADDRESS}\\n' >>/etc/clusterd/clusterd.yaml"""
PREPARE = f"""
echo 'auth_tcp = "none"' >>/etc/libvirt/libvirtd.conf
{LISTEN}
# The first run of the agent can exceed the time that `apply` allows it.
fence_ipmilan -o metadata >/dev/null
(umask 077; echo $password >{configs.SECRET_FILE})
systemctl stop libvirtd.service
systemctl enable --no-reload libvirtd-tcp.socket corosync.service $device clusterd.service
systemctl start libvirtd-tcp.socket
sync
"""


class LeanLab:
    """The cluster of a Scenario, with the VM `vm` and its SectorRecords. The hosts find the guest's
    boot sector in IMAGE. Methods that take or return a node use a hosts.EmulatedHost."""

    def __init__(self, test, records, vm=VM):
        self.scenario = test
        self.cluster = test.cluster
        self.vm = vm
        self.records = records
        self.cluster_keys = {}  # further ones for start_cluster
        sector_guest.write_image(f"{self.cluster.topology.shared_directory}/guest.img")

    # --- Setup ---

    def start_cluster(self, script, node_keys):
        """Runs `script` on each host, and starts and declares the nodes. `node_keys(plan)` returns
        further keys of a node."""
        self.scenario.step("the cluster starts")
        cluster, topology = self.cluster, self.cluster.topology
        device = "corosync-qdevice.service" * topology.qdevice
        cluster.each_node(lambda name: cluster.node(name).shell(
            f"export SYSTEMCTL_SKIP_SYSV=1 password={topology.bmc_password} device={device}"
            f"{script}{PREPARE} systemctl start clusterd $device"))
        self.wait(lambda: cluster.ctl_result("n1", "init", topology.prefix).returncode == 0,
                  "`clusterctl init` succeeds")
        self.apply(
            cluster={"name": topology.prefix, "timers": TIMERS, "migration": {"transport": "tcp"},
                     "fencing": {"after_fence": "stay_off", "startup_wait": "15m"},
                     **self.cluster_keys},
            fence_devices={f"bmc-{plan.name}": {
                "agent": "fence_ipmilan", "timeout": "120s",
                "options": {"ip": plan.bmc_address, "username": configs.BMC_USER, "lanplus": 1,
                            "cipher": 3, "power_wait": 0},
                "secrets": {"password": configs.SECRET_FILE}} for plan in topology.nodes},
            nodes={plan.name: {
                "address": plan.address(MIGRATION_LINK), "fencing": [[f"bmc-{plan.name}"]],
                "host_reserved": {"memory": "512MiB", "vcpus": 0}, **node_keys(plan),
            } for plan in topology.nodes})

    def apply(self, **sections):
        path = self.share(f"applied-{time.monotonic_ns()}.yaml", json.dumps(sections))
        self.ctl("apply", "--yes", "-f", path)

    def share(self, name, text):
        """Writes a file for all hosts, and returns its path there."""
        system.write_file(f"{self.cluster.topology.shared_directory}/{name}", text)
        return f"{hosts.SHARED}/{name}"

    # --- What clusterd reports. A request from outside costs the emulator less than clusterctl. ---

    def status(self):
        """Returns the status of the first daemon that is quorate and synced, or view.BLANK."""
        for node in self._powered():
            report = json.loads(self._get(node, f"{configs.WEB_PORT}/api/v1/status") or "null")
            if report and report["cluster"]["quorate"] and report["cluster"]["synced"]:
                return report
        return BLANK

    def vm_status(self):
        return named(self.status()["vms"], self.vm)

    @property
    def home(self):
        """The node of the VM. Waits until it runs."""
        return self.cluster.node(self.wait(
            lambda: (vm := self.vm_status()).get("state") == "running" and vm["node"],
            f"{self.vm} runs"))

    # --- Actions ---

    def run_cases(self, cases, check):
        """Calls case(self) and check() for each case whose name matches the variable CASES. The
        first line of a case's docstring is its title."""
        for case in cases:
            if re.search(os.environ.get("CASES", ""), case.__name__):
                self.scenario.step(f"{case.__name__}: {case.__doc__.splitlines()[0]}")
                case(self)
                check()

    def ctl(self, *words):
        return self.cluster.ctl(self._powered()[0].name, *words)

    def ctl_json(self, *words):
        return self.cluster.ctl_json(self._powered()[0].name, *words)

    def stop_clusterd(self):
        """Stops the VM, and leaves the hosts to another cluster manager. All must be running."""
        self.scenario.step("clusterd leaves the hosts")
        self.ctl("vm", "stop", self.vm)
        self.cluster.each_node(lambda name: self.cluster.node(name).shell(
            "systemctl disable --now clusterd clusterd-watchdog clusterd-heartbeat;"
            " rm /etc/libvirt/hooks/qemu.d/clusterd; sync"))

    # --- Checks ---

    def wait(self, condition, what, deadline=DEADLINE):
        """Like wait_until, but returns the value of `condition`."""
        values = []
        wait_until(lambda: values.append(condition()) or values[-1], deadline, what, 2.0)
        return values[-1]

    def wait_dead(self, node):
        self.wait(lambda: named(self.status()["nodes"], node.name).get("state") == "dead",
                  f"{node.name} is confirmed dead")

    def wait_alarm(self, *codes, **args):
        """Waits until an alarm contains such a notice. Prints and returns the notice."""
        notice, *_ = self.wait(lambda: notices.find(self.status()["alarms"], *codes, **args),
                               f"an alarm has {codes} with {args}")
        self.scenario.step(f"    {notice['message']}")
        return notice

    def wait_write(self):
        """Waits for a write that begins after this call. Returns the elapsed seconds."""
        begin = time.monotonic()
        for _ in range(2):
            self.records.wait_write(WRITER, deadline=DEADLINE)
        return time.monotonic() - begin

    def _powered(self):
        return [node for node in self.cluster.nodes.values() if node.powered]

    def _get(self, node, port_and_path):
        reply = system.run(
            [*network.enter(self.cluster.topology.switch_namespace), "timeout", "20", "busybox",
             "wget", "-qO-", f"http://{node.plan.address('c')}:{port_and_path}"], check=False)
        return "" if reply.returncode else reply.stdout


def named(reports, name):
    """Returns the report with this name, or {}."""
    return next((report for report in reports if report["name"] == name), {})
