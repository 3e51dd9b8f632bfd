"""The faults that tests inject into a live migration."""

from .view import status, wait_online


def cut_power(cluster, name):
    cluster.node(name).power_cut()


def kill_daemon(cluster, name):
    if cluster.topology.tier == "namespaces":
        cluster.node(name).kill_service("clusterd")
    else:
        cluster.node(name).shell("kill -KILL $(systemctl show --value -p MainPID clusterd)")


def cut_network(cluster, name):
    cluster.partition([name], [node for node in cluster.nodes if node != name])


# Each entry is a fault and the role of the node that it affects.
FAULTS = ((cut_power, "source"), (cut_power, "target"), (kill_daemon, "source"),
          (kill_daemon, "target"), (cut_network, "source"), (cut_network, "target"),
          (cut_power, "coordinator"))


def node_in_role(cluster, via, role, source, target):
    """Returns the name of the node that has a role of FAULTS."""
    coordinator = status(cluster, via)["cluster"]["coordinator"]
    return {"source": source, "target": target, "coordinator": coordinator}[role]


def repair(cluster):
    """Undoes each of the FAULTS, and waits until all nodes are online."""
    cluster.heal()
    for node in cluster.nodes.values():
        node.boot()
        if cluster.topology.tier != "namespaces":
            node.wait_booted()
    wait_online(cluster)
