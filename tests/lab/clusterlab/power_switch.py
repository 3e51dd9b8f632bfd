#!/usr/bin/python3
"""The chassis control script that ipmi_sim runs for a BMC.

    power_switch.py LAB-DIRECTORY NODE BMC-DIRECTORY COMMAND...

    get power         Prints power:1 or power:0.
    set power 0|1     Cuts the power, or boots the node.
    set reset 1       Power-cycles the node if it is on.
    check ...         Does nothing.

The files `delay` and `lie` in BMC-DIRECTORY inject faults; see bmc.py.
"""

import os
import sys
import time

sys.path[0] = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))

from clusterlab.hosts import node_of  # noqa: E402
from clusterlab.topology import Topology  # noqa: E402


def main():
    directory, name, bmc, verb = sys.argv[1:5]
    arguments = sys.argv[5:]
    node = node_of(Topology.load_from(directory), name)
    time.sleep(float(fault(bmc, "delay") or 0))
    lying = fault(bmc, "lie") is not None
    if verb == "get":
        for control in arguments:
            if control == "power":
                print(f"power:{int(node.powered and not lying)}")
    elif verb == "set" and not lying:
        for control, value in zip(arguments[::2], arguments[1::2]):
            set_control(node, control, value)


def set_control(node, control, value):
    if control == "reset" and node.power_cut():
        node.boot()
    elif control == "power" and value == "0":
        node.power_cut()
    elif control == "power" and value == "1":
        node.boot()


def fault(bmc, kind):
    try:
        with open(os.path.join(bmc, kind), encoding="ascii") as file:
            return file.read()
    except FileNotFoundError:
        return None


if __name__ == "__main__":
    main()
