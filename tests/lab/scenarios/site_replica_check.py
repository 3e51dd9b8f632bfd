#!/usr/bin/python3
# ctest: full
"""A write behind QEMU's back, a write to a replica disk, and a write to the block device of a
stopped VM are found and repaired within compare_every. The guest's own writes raise no alarm."""

import itertools
import os
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import guests, system, view  # noqa: E402
from clusterlab.bare_replica import DEADLINE, BareReplica, is_after  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

MIB = 1 << 20
PERIOD = 30
DIFFERENCE, OVERDUE = "alarm_replica_difference", "alarm_replica_not_compared"


def make_disks(folder):
    """Returns a raw block device and a qcow2 file of 16 MiB, whose first halves have data."""
    data, device, image = (os.path.join(folder, name) for name in ("data", "vda", "vdb"))
    with open(data, "wb") as file:
        file.write(os.urandom(8 * MIB))
        file.truncate(16 * MIB)
    system.run(["qemu-img", "convert", "-f", "raw", "-O", "qcow2", data, image])
    os.symlink(guests.attach_loop(data), device)
    return {"vda": (device, "raw"), "vdb": (image, "qcow2")}


def overwrite_device(path, offset):
    """Acts as another host, which ignores QEMU's lock."""
    system.run(["dd", "if=/dev/urandom", f"of={path}", "bs=4096", "count=1",
                f"seek={offset // 4096}", "oflag=direct", "conv=notrunc"])


def overwrite_image(path, offset):
    """Acts as another program. The recovery site locks a replica disk while it uses it."""
    wait_until(lambda: system.run(["qemu-io", "-c", f"write -P 66 {offset} 4096", path],
                                  check=False).returncode == 0, DEADLINE, f"{path} is written", 0.1)


def alarm(status):
    return (status.get("check_alarm") or {}).get("code")


def watch_sweep(vm, meanwhile=lambda: None):
    """Waits until all data has been compared since this call. Returns the alarms that the recovery
    site has shown meanwhile, with the seconds after which they first appeared."""
    begin, seen = time.time(), {}

    def is_compared():
        meanwhile()
        status = vm.status(vm.sites.recovery)
        if alarm(status):
            seen.setdefault(alarm(status), time.time() - begin)
        return is_after(status.get("compared_time"), begin)
    wait_until(is_compared, DEADLINE, "all data is compared", 0.5)
    return seen


def require_found(scenario, vm, what):
    seen = watch_sweep(vm)
    expect(DIFFERENCE in seen, f"{what} has raised no alarm")
    scenario.measured(f"until {what} is found", seen[DIFFERENCE])
    # An overloaded machine may miss the period, but the status must then show that.
    expect(seen[DIFFERENCE] < PERIOD or OVERDUE in seen, f"the period is not kept: {seen}")
    wait_until(lambda: alarm(vm.status(vm.sites.home)) == DIFFERENCE, DEADLINE,
               "the home site shows the alarm")
    wait_until(lambda: alarm(vm.status(vm.sites.recovery)) != DIFFERENCE, DEADLINE,
               "the alarm ends", 1.0)


def body(scenario):
    home = scenario.sites.home
    disks = make_disks(home.topology.shared_directory)
    vm = BareReplica(scenario.sites, disks, rpo="6s", compare_every=f"{PERIOD}s")

    scenario.step("the guest's writes are no differences")
    numbers = itertools.count()

    def write():
        number = next(numbers)
        for target in disks:
            vm.as_guest(target, [f"write -P {number % 255 + 1} {number * 1237 % 4096 * 4096} 512"])
    expect(DIFFERENCE not in watch_sweep(vm, write), "a false difference was reported")

    scenario.step("another host writes to the device of the idle VM")
    overwrite_device(disks["vda"][0], 12 * MIB)
    require_found(scenario, vm, "a write to the disk")

    scenario.step("another program writes to a hole of the replica, and the sender restarts")
    overwrite_image(vm.replica("vdb"), 13 * MIB + 512 * 1024)
    vm.node.kill_service("clusterd")
    require_found(scenario, vm, "a write to the replica")

    scenario.step("another host writes to the device of the stopped VM")
    view.wait_online(home)
    home.ctl("n1", "vm", "stop", "vm1", "--force")
    wait_until(lambda: not home.qemu_processes(), DEADLINE, "QEMU has exited")
    for _ in range(2):  # the comparison after the stop counts as the first sweep
        expect(DIFFERENCE not in watch_sweep(vm), "the stop has caused a false difference")
    overwrite_device(disks["vda"][0], MIB)
    require_found(scenario, vm, "a write to the stopped VM")

    scenario.step("a failover has all of the data")
    vm.fail_over_and_compare()


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=1)
