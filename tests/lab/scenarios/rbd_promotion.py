#!/usr/bin/python3
# ctest: full
"""The adapter `rbd-mirror` promotes images while Ceph's mirror daemon waits for a lost site, and
each one then has its newest complete data.

The link fails while `idle` is up to date, and while the two others are half copied. `retried` has
also had a promotion that was killed.
"""

import json
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import network, system  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.storage_servers import CEPH_PROGRAMS, POOL, TIMEOUT, Ceph  # noqa: E402
from clusterlab.topology import REPOSITORY  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

ADAPTER = os.path.join(REPOSITORY, "clusterd/site/storage-adapters/rbd-mirror")
IMAGES = ("idle", "torn", "retried")
SIZE = 4 << 20


def call(ceph, action, names, **request):
    """Runs the adapter as a user with `profile rbd`, and returns its result."""
    disks = [{"target": name,
              "rbd": {"pool": POOL, "image": name, "user": "guest", "key": ceph.key("guest")}}
             for name in names]
    return system.run([*ceph.enter(), ADAPTER, action], check=False, timeout=40.0,
                      stdin_text=json.dumps({"disks": disks, **request}))


def require(ceph, action, names, **request):
    result = call(ceph, action, names, **request)
    expect(result.returncode == 0, f"{action} ends with {result.returncode}: {result.stderr}")
    return json.loads(result.stdout)


def fill(ceph, name, byte):
    system.run(
        [*ceph.enter(), "qemu-io", "-f", "raw", "-c", f"write -P {byte} 0 {SIZE}", ceph.url(name)])


def bytes_in(ceph, name):
    return set(ceph.rbd("export", "--no-progress", name, "-").encode())


def replicate(owner, standby, names):
    point = require(owner, "snapshot", names)["point_time_ms"]

    def has_arrived():
        result = call(standby, "status", names, role="standby")
        return result.returncode == 0 and json.loads(result.stdout)["point_time_ms"] == point
    wait_until(has_arrived, 2 * TIMEOUT, "the point has arrived", 1.0)


def body(scenario):
    sites = scenario.sites
    near, far = Ceph(sites.home, "10.98.1.1"), Ceph(sites.recovery, "10.98.2.1")
    for ceph in (near, far):
        ceph.add_user("guest")
    # Otherwise the first copy would fill the link, and end before the second one begins.
    near.rbd("config", "pool", "set", POOL, "rbd_concurrent_management_ops", "1")
    near.mirror_with(far)
    for name in IMAGES:
        near.rbd("create", f"--size={SIZE}B", "--object-size=64K", name)
        fill(near, name, 1)
    replicate(near, far, IMAGES)

    scenario.step("the link fails during a copy")
    sites.wan.limit(1000)
    for name in IMAGES[1:]:
        fill(near, name, 2)
    near.rbd("snap", "create", "torn@golden")
    near.rbd("snap", "protect", "torn@golden")
    near.rbd("mirror", "image", "snapshot", "retried")  # Ceph 16 would crash on a point
    require(near, "snapshot", ["torn"])
    wait_until(lambda: all(2 in bytes_in(far, name) for name in IMAGES[1:]), TIMEOUT,
               "both copies have begun", 0.5)
    switch = sites.recovery.topology.switch_namespace
    network.batch(switch, ["link set wan down"])
    for name in IMAGES[1:]:
        expect(bytes_in(far, name) == {1, 2}, f"{name} is half copied")
    killed = system.run([*far.enter(), "timeout", "-s", "KILL", "5", "rbd", "mirror", "image",
                         "promote", "--force", "retried"], check=False)
    expect(killed.returncode != 0, "Ceph's own promotion waits for the daemon")

    scenario.step("the adapter promotes the newest complete data")
    require(far, "promote", IMAGES, force=True)
    require(far, "status", IMAGES, role="owner")
    for name in IMAGES:
        expect(bytes_in(far, name) == {1}, f"{name} has the data of its point")
        fill(far, name, 3)

    scenario.step("the daemon mirrors again when the link is back, and ends no old copy")
    sites.wan.limit(0)
    network.batch(switch, ["link set wan up", "route add 10.98.1.0/24 via 10.98.0.1"])
    near.rbd("create", f"--size={SIZE}B", "later")
    replicate(near, far, ["later"])
    for name in IMAGES:
        expect(bytes_in(far, name) == {3}, f"{name} has the writes of its new owner")


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=1, guests=False,
        programs=CEPH_PROGRAMS | {"rbd-mirror": "rbd-mirror"})
