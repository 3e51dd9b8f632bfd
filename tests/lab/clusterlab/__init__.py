"""Runs a cluster on one machine, with namespaces as hosts and real Corosync, libvirt and QEMU.

Start with `Cluster` in cluster.py. ../README.md gives an overview.
"""
