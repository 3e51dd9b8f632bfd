"""A cluster with one fault-tolerant VM, whose guest serves the clients of write_client.py."""

import pathlib

from . import declarations, generated_vms, network, view
from .topology import GUEST_NETWORK
from .wait import wait_until
from .write_client import DISK_SIZE

VM = "web"
ADDRESS = f"{GUEST_NETWORK}.203"
LAB = {"node_count": 3, "shared_files": True, "platform": "debian13-backports"}
PROGRAMS = {"bindfs": "bindfs", "gcc": "gcc", "syslinux": "syslinux", "mcopy": "mtools"}
DEADLINE = 180.0


class PairLab:
    """Initializes a lab with the options LAB, and starts the VM on n1."""

    def __init__(self, cluster, fault_tolerant=True):
        self.cluster = cluster
        self.storage = pathlib.Path(cluster.topology.shared_directory, "vms")
        self.storage.mkdir()
        # Faults follow each other so closely that each one would double the delay of a secondary.
        cluster.initialize(workers=[], vm_capacity=dict.fromkeys(cluster.nodes, 6), bmcs=True,
                           migration=declarations.MIGRATION, timers="{ restart_backoff_max: 2s }")
        view.wait_online(cluster)
        generated_vms.require_applied(cluster, storage={"shared": {"directory": str(self.storage)}})
        self.declare(fault_tolerant)
        view.wait_vms(cluster, "n1", {VM: "n1"})

    def declare(self, fault_tolerant):
        """Applies the declaration of the VM. Raises Failure if that is rejected."""
        image = generated_vms.busybox_disk(with_address=True, write_server=True)
        generated_vms.require_applied(self.cluster, vms={VM: {
            "memory": "256MiB", "vcpus": 1, "fault_tolerant": fault_tolerant,
            "placement": {"prefer": ["n1"]}, "restart": {"window": "1s"},
            "disks": {"vda": {"image": image, "size": DISK_SIZE}},
            "networks": {"eth0": {"bridge": network.GUEST_BRIDGE, "address": f"{ADDRESS}/24"}},
            "cloud_init": {"user_data": "#cloud-config\n"}}})

    def wait_state(self, *states, via="n1", interval=0.5, name=VM):
        """Waits until the running VM has a secondary and one of these states of fault tolerance.
        Returns its status. Raises WaitTimeout, and prints the last status then."""
        vm = {}

        def reached():
            vm.update(view.vms(self.cluster, via).get(name, {"state": None}))
            pair = vm.get("fault_tolerance")
            return vm["state"] == "running" and pair["secondary"] and pair["state"] in states
        try:
            wait_until(reached, DEADLINE, f"{name} is {' or '.join(states)}", interval)
        except Exception:
            print(vm.get("reason"), vm.get("fault_tolerance"), flush=True)
            raise
        return vm

    def wait_protected(self, via="n1"):
        """Returns the nodes of the primary and of the secondary. See wait_state()."""
        vm = self.wait_state("protected", via=via)
        return vm["node"], vm["fault_tolerance"]["secondary"]

    def qemu(self, node, name=VM):
        """Returns the QemuProcess of the VM on a node, or None."""
        return next((one for one in self.cluster.qemu_processes()
                     if one.node == node and one.name == name), None)

    def copies(self):
        """Returns the disk copies of secondaries."""
        return list(self.storage.glob(".clusterd-secondary-*"))
