#!/usr/bin/python3
# ctest: full
"""Health checks detect guest faults that the hypervisor cannot see.

The faults are a dead application, a hung application with an open port, a dead guest agent, a
kernel panic, a reboot and a frozen guest. Each must be detected after three failed checks, and get
a proportionate response. Guests that freeze together are not restarted. No VM may run twice. The
guests are emulated, so a restart takes 10 to 20 s.
"""

import base64
import os
import signal
import struct
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import guests  # noqa: E402
from clusterlab.guest_exec import in_guest  # noqa: E402
from clusterlab.guest_faults import panic_guest  # noqa: E402
from clusterlab.notices import event_kinds, find, has, select  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.view import events, initialize_and_wait, kinds, last_event, vms  # noqa: E402
from clusterlab.wait import holds_for, wait_until  # noqa: E402

HOMES = {"vm1": "n1", "vm2": "n1", "vm3": "n2", "vm4": "n2"}
DEADLINE = 90.0
FREEZE_SECONDS = 20.0
WEB = ("{ preset: fast, boot_grace: 60s, guest_agent: {},"
       " probes: [ { name: web, http: { port: 80, path: /healthz, body: ok }, required: true } ] }")
REPAIRED = ("{ preset: fast, boot_grace: 60s, guest_agent: {},"
            " repair: { command: [/bin/sh, -c, 'httpd -p 80 -h /www'], timeout: 20s },"
            " probes: [ { name: web, tcp: { port: 80 } },"
            " { name: page, exec: { command: [/bin/wget, -q, -O, /dev/null,"
            " 'http://127.0.0.1/healthz'] } } ] }")
AGENT = "{ preset: fast, boot_grace: 60s, guest_agent: {} }"
DUMPED = "{ preset: fast, boot_grace: 60s, guest_agent: {}, memory_dump: 30s }"


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        initialize_and_wait(cluster, HOMES, workers=["n1", "n2"], backup="n3", vms_per_node=2,
                            health={"vm1": WEB, "vm2": REPAIRED, "vm3": DUMPED, "vm4": AGENT},
                            hardware={"vm1": {"screen": True}}, timers="{ unhealthy_timeout: 5s }")
        scenario.measured("all are healthy after", wait_health(cluster, HOMES, "healthy"))
        application_hangs(scenario, cluster)
        agent_dies_alone(scenario, cluster)
        guest_reboots(scenario, cluster)
        kernel_panics(scenario, cluster)
        guest_freezes(scenario, cluster)
        guests_freeze_together(scenario, cluster)
    scenario.require_no_duplicates(witness)


def application_hangs(scenario, cluster):
    scenario.step("vm1's web server hangs, but its port still accepts connections")
    in_guest(cluster, "vm1", "killall -STOP httpd")
    expect_restart(scenario, cluster, "vm1", "check_probe", name="web")
    diagnostics_are_saved(scenario, cluster)


def diagnostics_are_saved(scenario, cluster):
    scenario.step("the diagnostics of vm1 are saved on its node, and the other nodes refer to them")
    node = cluster.node("n1")
    saved, = cluster.ctl("n1", "vm", "diagnostics", "vm1", "--json")["diagnostics"]
    scenario.step(f"    {saved}")
    names = {file["name"] for file in saved["files"]}
    expect(names == {"reason.txt", "counters.txt", "serial.log", "screen.png", "agent.txt"},
           f"all files were saved: {names}")
    expect({"web", "3"} <= set(saved["reason"].split()),
           f"the reason names the probe and its failures: {saved['reason']}")
    reply = cluster.ctl("n1", "vm", "diagnostics", "vm1", "--to", "/run/saved/vm1", "--json")
    written = find(reply, "ctl_diagnostics_saved")[0]["args"]["files"]
    files = {path.rpartition("-")[2]: node.run(["base64", "-w0", path]).stdout for path in written}
    files = {name: base64.b64decode(text) for name, text in files.items()}
    expect(files["screen.png"].startswith(b"\x89PNG\r\n\x1a\n"), "the screen is a PNG")
    width, height = struct.unpack(">II", files["screen.png"][16:24])
    scenario.step(f"    a screen of {width} x {height}, {len(files['screen.png'])} bytes")
    expect(b"guest up, boot" in files["serial.log"], "the log is that of the guest")
    expect(b"block.0.wr.reqs" in files["counters.txt"], "the counters include the disk")
    expect(b"os.kernel-release" in files["agent.txt"], "the guest agent reported the OS")
    modes = node.run(["sh", "-c", "stat -c %a /var/lib/clusterd/diagnostics"
                      " /var/lib/clusterd/diagnostics/*/*/*"]).stdout.split()
    expect(set(modes) == {"700", "600"}, f"only root may read the files: {modes}")
    on_n2 = cluster.ctl("n2", "vm", "diagnostics", "vm1", "--json")
    expect(not on_n2["diagnostics"] and [event["node"] for event in on_n2["elsewhere"]] == ["n1"],
           f"n2 refers to n1: {on_n2}")


def application_is_repaired(scenario, cluster):
    scenario.step("vm2's web server dies, and the repair command starts it without a VM restart")
    since, before = last_event(cluster, "n1"), cluster.qemu_pids()
    in_guest(cluster, "vm2", "killall httpd")
    scenario.measured("it is suspect after", wait_health(cluster, ["vm2"], "suspect"))
    scenario.measured("and healthy after", wait_health(cluster, ["vm2"], "healthy"))
    expect(cluster.qemu_pids() == before, "no QEMU process changed")
    expect(not set(kinds(cluster, "n1", since)) & event_kinds("vm_stopping", "vm_failed",
                                                              "vm_unhealthy"),
           "the VM was not restarted")


def agent_dies_alone(scenario, cluster):
    scenario.step("vm3's guest agent hangs while the guest writes to its disk: it is only degraded")
    since, before = last_event(cluster, "n1"), cluster.qemu_pids()
    in_guest(cluster, "vm3", "kill -STOP $(pidof qemu-ga)", wait=False)
    scenario.measured("it is degraded after", wait_health(cluster, ["vm3"], "degraded"))
    begin = time.monotonic()
    application_is_repaired(scenario, cluster)
    remaining = max(1.0, begin + 20.0 - time.monotonic())
    holds_for(lambda: vms(cluster, "n1")["vm3"]["health"] == "degraded", remaining,
              "vm3 stays degraded", 0.5)
    expect(cluster.qemu_pids() == before, "no QEMU process changed")
    expect(not select(events(cluster, "n1", since), "vm_unhealthy"), "vm3 was never unhealthy")
    cluster.ctl("n1", "vm", "restart", "vm3")  # the only way to revive its guest agent


def guest_reboots(scenario, cluster):
    scenario.step("vm1's guest reboots: it gets time to boot, and is not restarted")
    since, before = last_event(cluster, "n1"), cluster.qemu_pids()
    in_guest(cluster, "vm1", "sleep 0.2; echo b > /proc/sysrq-trigger", wait=False)
    scenario.measured("it boots after", wait_health(cluster, ["vm1"], "booting"))
    scenario.measured("and is healthy after", wait_health(cluster, ["vm1"], "healthy"))
    expect(cluster.qemu_pids() == before, "no QEMU process changed")
    history = events(cluster, "n1", since)
    expect(select(history, "vm_rebooted") and not select(history, "vm_unhealthy"),
           f"the history has a reboot and no failure: {history}")


def kernel_panics(scenario, cluster):
    wait_health(cluster, ["vm3"], "healthy")
    scenario.step("vm3's kernel panics without rebooting, and QEMU keeps running")
    panic_guest(cluster, "vm3", driver=False)
    expect_restart(scenario, cluster, "vm3", "check_guest_agent")
    memory_dump_is_saved(scenario, cluster)


def memory_dump_is_saved(scenario, cluster):
    scenario.step("the memory dump of vm3 contains the panic message")
    node = cluster.node("n2")
    saved, = cluster.ctl("n2", "vm", "diagnostics", "vm3", "--json")["diagnostics"]
    sizes = {file["name"]: file["bytes"] for file in saved["files"]}
    expect(sizes.get("memory.elf", 0) >= guests.MEMORY_MIB << 20, f"the dump is complete: {sizes}")
    path = f"/var/lib/clusterd/diagnostics/{uuid_of(cluster, 'vm3')}/{saved['name']}/memory.elf"
    found = node.run(["grep", "-c", "-a", "Kernel panic - not syncing: sysrq", path]).stdout
    scenario.step(f"    {sizes['memory.elf'] >> 20} MiB, {found.strip()} lines of the panic")
    expect(node.run(["head", "-c4", path]).stdout == "\x7fELF", "the dump is an ELF file")
    expect(node.run(["stat", "-c", "%a %U", path]).stdout.strip() == "600 root",
           "only root may read it")


def guest_freezes(scenario, cluster):
    scenario.step("vm3's QEMU is stopped (SIGSTOP), including its vCPUs and its monitor")
    (_, pid), = cluster.qemu_pids()[uuid_of(cluster, "vm3")]
    os.kill(pid, signal.SIGSTOP)
    expect_restart(scenario, cluster, "vm3", "check_guest_agent")


def guests_freeze_together(scenario, cluster):
    scenario.step(f"all guests of n2 freeze for {FREEZE_SECONDS:g} s, and none is restarted")
    since, before = last_event(cluster, "n1"), cluster.qemu_pids()
    frozen = [before[uuid_of(cluster, name)][0][1] for name in ("vm3", "vm4")]
    for pid in frozen:
        os.kill(pid, signal.SIGSTOP)
    try:
        begin = time.monotonic()
        took = wait_until(lambda: "vm_unhealthy" in kinds(cluster, "n1", since), DEADLINE,
                          "a guest is unhealthy")
        scenario.measured("the first is unhealthy after", took)
        remaining = FREEZE_SECONDS - (time.monotonic() - begin)
        holds_for(lambda: cluster.qemu_pids() == before, remaining, "no QEMU process changes", 0.5)
    finally:
        for pid in frozen:
            os.kill(pid, signal.SIGCONT)
    scenario.measured("all are healthy after", wait_health(cluster, HOMES, "healthy"))
    history = events(cluster, "n1", since)
    alarms = select(history, "alarm")
    expect(has(alarms, "correlated_failure_ongoing", "correlated_failure_serial_restart",
               scope="n2"),
           f"the history records the correlated failure: {alarms}")
    expect(not select(history, "vm_stopping", "vm_starting"), f"no VM was restarted: {history}")
    expect(cluster.qemu_pids() == before, "no QEMU process changed")


def expect_restart(scenario, cluster, vm, check_code, **check_args):
    """Checks that a VM is found unhealthy, and is restarted once on the same node.

    `check_code` and `check_args` are the notice of the health check that must fail three times.
    """
    since, home = last_event(cluster, "n1"), vms(cluster, "n1")[vm]["node"]
    uuid = uuid_of(cluster, vm)
    before = cluster.qemu_pids()
    begin = time.monotonic()

    def detections():
        return select(events(cluster, "n1", since), "vm_unhealthy")
    wait_until(detections, DEADLINE, f"{vm} is unhealthy")
    scenario.measured("unhealthy after", time.monotonic() - begin)
    event = detections()[0]
    scenario.step(f"    {event['message']}")
    expect(has(find(event, "check_failed", count=3), check_code, **check_args),
           f"the event names the failed check: {event}")
    scenario.measured("healthy again after", wait_health(cluster, [vm], "healthy"))
    expect(vms(cluster, "n1")[vm]["node"] == home, f"{vm} runs on {home} again")
    after = cluster.qemu_pids()
    expect(after.pop(uuid) != before.pop(uuid) and after == before,
           "only this VM has a new process")
    starts = select(events(cluster, "n1", since), "vm_starting")
    expect([start["vm"] for start in starts] == [vm], f"one start: {starts}")


def wait_health(cluster, names, health):
    """Waits until these VMs are reported with this health. Returns the elapsed seconds."""
    def reached():
        reported = vms(cluster, "n1")
        return all(reported[name]["health"] == health for name in names)
    return wait_until(reached, DEADLINE, f"{sorted(names)} are {health}", 0.1)


def uuid_of(cluster, name):
    return vms(cluster, "n1")[name]["uuid"]


if __name__ == "__main__":
    run(body, node_count=3)
