#!/usr/bin/python3
# ctest: full
"""The package reserves clusterd's ports from its installation to its removal: at boot, during an
upgrade, and after a change of the settings. reserved_ports.py tests the reservation itself.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import configs, hosts, port_user, tutorial  # noqa: E402
from clusterlab.capabilities import HOST_PROGRAMS  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

DEADLINE = 60.0
# The commands of a test are outside the cgroups of the container, unlike those of any real user.
IN_HOST = ["systemd-run", "--quiet", "--wait", "--pipe", "--collect", *port_user.AS_USER]
DEFAULTS = port_user.everywhere("tcp", 9465, 9466, 5404) + port_user.everywhere("udp", 5403, 5404)
# Starts as early as an ordinary service can, and logs each port that it could have taken.
EARLY_USER = """[Service]
User=65534
ExecStart=/bin/sh -ec 'while :; do python3 /opt/bind.py "tcp 127.0.0.1 9466" "tcp :: 1234"; \
  sleep 0.1; done'
StandardOutput=append:/var/log/early-user
[Install]
WantedBy=multi-user.target
"""


def bindable(node, ports):
    return port_user.bindable(node, IN_HOST, ports)


def doctor_warns(node):
    return "doctor_ports_unreserved" in node.shell("clusterctl --json doctor || true")


def body(scenario):
    cluster = scenario.cluster
    node = cluster.node("n1")
    expect(bindable(node, DEFAULTS) == DEFAULTS, "the ports are free at first")
    scenario.step("the installation reserves the ports")
    tutorial.install([node])
    expect(not bindable(node, DEFAULTS), "the user can bind none")

    scenario.step("a user gets no port at boot, in a restart of all services, or in an upgrade")
    node.write("/etc/corosync/corosync.conf", configs.corosync_conf(cluster.topology))
    node.write("/etc/corosync/authkey", configs.corosync_key(cluster.topology))
    node.write("/opt/bind.py", port_user.PROGRAM)
    node.write("/etc/systemd/system/early-user.service", EARLY_USER)
    node.shell("chmod 600 /etc/corosync/authkey; systemctl enable early-user corosync clusterd")
    node.reboot()
    node.shell("systemctl stop clusterd-ports clusterd; sleep 1; systemctl start clusterd")
    node.shell(f"dpkg --force-confold -i {hosts.PACKAGES}/clusterd_*.deb")
    node.shell("systemctl is-active clusterd early-user")
    taken = set(node.shell("cat /var/log/early-user").splitlines())
    expect(taken == {"tcp :: 1234"}, f"the user gets only an unrelated port: {taken}")

    scenario.step("the daemon has the reservation follow its settings")
    node.shell("echo 'web_listen: 127.0.0.1:9000' >>/etc/clusterd/clusterd.yaml;"
               " systemctl restart clusterd")
    wait_until(lambda: bindable(node, ["tcp ::1 9466", "tcp ::1 9000"]) == ["tcp ::1 9466"],
               DEADLINE, "only the new port is reserved", 0.5)

    scenario.step("the daemon starts although the reservation fails, and doctor reports that")
    expect(not doctor_warns(node), "there is no warning so far")
    node.shell("mkdir /run/systemd/system/clusterd-ports.service.d; printf '[Service]\\n"
               "SystemCallFilter=~bpf\\nSystemCallErrorNumber=EPERM\\n'"
               " >/run/systemd/system/clusterd-ports.service.d/no-bpf.conf;"
               " systemctl daemon-reload; systemctl restart clusterd")
    wait_until(lambda: doctor_warns(node), DEADLINE, "doctor warns", 0.5)
    node.shell("systemctl is-active clusterd")

    scenario.step("the removal releases the ports")
    node.run(["systemd-run", "--wait", "--pipe", "dpkg", "--remove", "clusterd-backup", "clusterd"],
             timeout=2 * DEADLINE)
    expect(bindable(node, DEFAULTS) == DEFAULTS, "the ports are free again")


if __name__ == "__main__":
    run(body, node_count=1, tier="containers", programs=HOST_PROGRAMS)
