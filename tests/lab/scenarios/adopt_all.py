#!/usr/bin/python3
# ctest: full
"""`discover --adopt` declares the VMs of all nodes at once, and no QEMU process changes.

n2 and n3 run Dropbear as their SSH server. The test also checks that nothing is written while one
node is unreachable, or while two nodes run VMs with the same name.
"""

import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab.guests import Guest  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.system import write_file  # noqa: E402
from clusterlab.view import status, wait_online, wait_vms  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

HOMES = {"one": "n1", "two": "n2", "three": "n3"}
# The mount is private to the node.
CLIENT = """mount -t tmpfs -o mode=700 tmpfs /root && mkdir /root/.ssh && cd /root/.ssh &&
echo StrictHostKeyChecking no > config && ssh-keygen -q -t ed25519 -N '' -f id_ed25519 &&
cat id_ed25519.pub"""
SERVER = """mount -t tmpfs -o mode=700 tmpfs /root && mkdir /root/.ssh && cd /root/.ssh &&
cat > authorized_keys && dropbearkey -t ed25519 -f host && dropbear -s -r "$PWD/host" """


def body(scenario):
    cluster = scenario.cluster
    folder = os.path.join(cluster.topology.directory, "adopted")
    adopt = ("discover", "--adopt", "--to", folder)
    cluster.initialize(workers=[])
    wait_online(cluster)
    key = cluster.node("n1").run(["sh", "-c", CLIENT]).stdout
    serve_ssh(cluster.node("n2"), key)
    for number, (name, node) in enumerate(HOMES.items()):
        start(cluster, node, name, number)
    wait_undeclared(cluster, 3)
    before = cluster.qemu_pids()

    scenario.step("nothing is written while n3 has no SSH server")
    reply = cluster.ctl_json("n1", *adopt)
    expect(reply.rejected("ctl_adopt_on_other_node", node="n3"), f"n3 is named: {reply}")
    serve_ssh(cluster.node("n3"), key)

    scenario.step("nothing is written while a name is ambiguous or unknown")
    start(cluster, "n1", "two", 3)
    wait_undeclared(cluster, 4)
    reply = cluster.ctl_json("n1", *adopt, "two", "ten")
    expect(reply.rejected("ctl_adopt_ambiguous", vm="two") and reply.has("ctl_adopt_not_found"),
           f"both problems are reported: {reply}")
    expect(not os.path.exists(folder), "no file was written")
    cluster.node("n1").run(["virsh", "destroy", "two"])
    wait_undeclared(cluster, 3)

    scenario.step("all three VMs are adopted from n1")
    print(cluster.ctl("n1", *adopt))
    cluster.ctl("n1", "apply", "-f", folder)
    wait_vms(cluster, "n1", HOMES)
    expect(cluster.qemu_pids() == before, "no QEMU process changed")
    expect(cluster.ctl_json("n1", *adopt).has("ctl_adopt_nothing"), "no VM is left to adopt")


def serve_ssh(node, key):
    command = f"PATH={node.environment()['PATH']}; eval $SSH_ORIGINAL_COMMAND"
    node.run(["sh", "-c", SERVER], stdin_text=f'command="{command}" {key}')


def start(cluster, node, name, number):
    guest = Guest(f"guest{number}", number, cluster.topology.shared_directory)
    guest.make_disk()
    path = os.path.join(cluster.topology.directory, f"{number}.xml")
    write_file(path, guest.domain_xml().replace(f"<name>{guest.name}<", f"<name>{name}<"))
    cluster.node(node).run(["virsh", "create", path])


def wait_undeclared(cluster, count):
    wait_until(lambda: len(status(cluster, "n1")["undeclared"]) == count, 30.0,
               f"{count} VMs are discovered")


if __name__ == "__main__":
    run(body, node_count=3, programs={"dropbear": "dropbear-bin"})
