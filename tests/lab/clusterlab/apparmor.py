"""Checks of AppArmor on an emulated host."""

import re

from .scenario import expect

# With root_squash, libvirt's helper tries in vain to change its user at every start of a VM.
HARMLESS = re.compile(
    r'profile="virt-aa-helper" (name="/etc/(nsswitch.conf|passwd|group)"|.*capname="set[ug]id")')


def expect_confined(host):
    """Raises Failure unless libvirtd, QEMU and swtpm run, and only under enforced profiles."""
    programs = {"libvirtd", "qemu-system-x86", "swtpm"}
    lines = host.shell(f"ps -o comm=,label= -C {','.join(programs)}").splitlines()
    expect({line.split()[0] for line in lines} == programs
           and all("(enforce)" in line for line in lines), f"the labels on {host.name}: {lines}")


def denials(host):
    """Returns the kernel's messages about denials since the host has booted."""
    return [line for line in host.shell("dmesg").splitlines()
            if "DENIED" in line and not HARMLESS.search(line)]


def expect_no_denials(*hosts):
    """Raises Failure if AppArmor has denied anything on one of the hosts."""
    for host in hosts:
        found = denials(host)
        expect(not found, f"AppArmor has denied on {host.name}:\n" + "\n".join(found))
