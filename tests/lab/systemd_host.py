#!/usr/bin/python3
"""The checks that scenarios/systemd_units.py runs inside its emulated host.

  systemd_host.py running     checks the services, then powers the emulated host off
  systemd_host.py stopping    checks that clusterd-drain has reached the daemon during the shutdown

Each stage writes "RESULT STAGE passed", or a traceback, to the console.
"""

import json
import os
import socket
import struct
import subprocess
import sys
import time
import traceback

# WatchdogRequest, and the start of WatchdogReply, in fencing/watchdog/watchdog_protocol.h.
REQUEST = struct.Struct("IIQqqq256s64s")
STATUS = struct.Struct("II")
RESET_REASON = "/var/lib/clusterd/last-reset"


def call(*command, **options):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True,
                          **options).stdout.strip()


def wait_until(condition):
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline, "timeout"
        time.sleep(0.5)


def node_state(**options):
    return json.loads(call("clusterctl", "--json", "status", **options))["nodes"][0]["state"]


def watchdog_is_active():
    with open("/sys/class/watchdog/watchdog0/state", encoding="ascii") as file:
        return file.read().strip() == "active"


def check_watchdog_process():
    """Returns the pid of the watchdog service after checking its priority and locked memory."""
    pid = int(call("systemctl", "show", "--value", "-p", "MainPID", "clusterd-watchdog"))
    assert os.sched_getscheduler(pid) == os.SCHED_RR
    assert os.sched_getparam(pid).sched_priority == 50
    with open(f"/proc/{pid}/status", encoding="ascii") as file:
        status = {line.split(":")[0]: line.split()[1:] for line in file}
    assert int(status["VmLck"][0]) > 0 and status["Seccomp"] == ["2"], status
    return pid


def check_watchdog_device(device):
    """Opens the device with a short lease, lets the lease expire, and closes the device."""
    pid = check_watchdog_process()
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as service:
        service.settimeout(60)
        service.connect("/run/clusterd/watchdog")
        service.recv(4096)
        until = int(time.clock_gettime(time.CLOCK_BOOTTIME) * 1000) + 3000
        service.send(REQUEST.pack(1, 0, 1, until, 3000, 40, device.encode(), b"boot"))
        reply = service.recv(4096)
        assert STATUS.unpack_from(reply)[1] == 1 and watchdog_is_active(), reply
        wait_until(lambda: os.path.exists(RESET_REASON))
        service.send(REQUEST.pack(1, 1, 2, 0, 0, 0, b"", b""))
        wait_until(lambda: not watchdog_is_active())
    os.unlink(RESET_REASON)
    # The service exits after it has closed the device, and systemd starts it again.
    wait_until(lambda: call("systemctl", "show", "--value", "-p", "MainPID", "clusterd-watchdog")
               not in ("0", str(pid)) and is_listening("/run/clusterd/watchdog"))


def is_listening(path):
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as client:
        return client.connect_ex(path) == 0


def running():
    # The driver is loaded after the service has started, as on a host that is being set up.
    call("modprobe", "softdog")
    for device in ("/dev/watchdog", "/dev/watchdog0"):
        check_watchdog_device(device)
    wait_until(lambda: subprocess.run(["clusterctl", "init", "one"], check=False).returncode == 0)
    with open("/root/one.yaml", "w", encoding="ascii") as file:
        file.write("nodes: { node1: { role: worker } }\n")
    call("clusterctl", "apply", "-f", "/root/one.yaml")
    wait_until(lambda: node_state(user=65534) == "online")
    for path in ("/run/libvirt/libvirt-sock", "/run/libvirt/libvirt-sock-ro"):
        assert os.path.exists(path)
        assert subprocess.run(["test", "-w", path], user=65534, group=65534, extra_groups=[],
                              check=False).returncode == 1, path


def stopping():
    # The daemon rejects a drain of the only node, which is exit code 1. The code would be 0 if the
    # unit had not detected the shutdown, and 3 if it had not reached the daemon.
    result = call("systemctl", "show", "--value", "-p", "ExecStop", "clusterd-drain")
    assert "code=exited ; status=1" in result, result


def main():
    stage = sys.argv[1]
    assert socket.gethostname() == "node1" and os.path.exists("/etc/systemd/system/check.service")
    with open("/dev/console", "w", encoding="utf-8", buffering=1) as console:
        try:
            {"running": running, "stopping": stopping}[stage]()
            print(f"RESULT {stage} passed", file=console)
        except Exception:  # the test outside sees the traceback, and the missing result
            traceback.print_exc(file=console)
    if stage == "running":
        call("systemctl", "poweroff")
        time.sleep(600)  # until the shutdown stops this unit, after clusterd-drain


if __name__ == "__main__":
    main()
