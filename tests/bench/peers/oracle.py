"""An exhaustive placement search for small clusters. It shares no code with any scheduler."""


def recoverable(cluster, lost):
    """Returns whether all VMs of the node `lost` can be placed without moving any other VM."""
    homes = {vm.name: vm.node for vm in cluster.vms if vm.node != lost}
    free = {node.name: node.memory for node in cluster.nodes if node.name != lost}
    for vm in cluster.vms:
        if vm.node != lost:
            free[vm.node] -= vm.memory
    displaced = sorted(cluster.on(lost), key=lambda vm: -vm.memory)
    return search(displaced, free, homes, set())


def search(displaced, free, homes, dead_ends):
    """Backtracks over `displaced`. `dead_ends` caches the search states that have no solution."""
    if not displaced:
        return True
    vm, rest = displaced[0], displaced[1:]
    known = (len(rest), tuple(free.values()),
             tuple(homes.get(name) for left in displaced for name in left.anti_affinity))
    if known in dead_ends:
        return False
    for node in free:
        if free[node] < vm.memory or any(homes.get(name) == node for name in vm.anti_affinity):
            continue
        free[node] -= vm.memory
        homes[vm.name] = node
        found = search(rest, free, homes, dead_ends)
        del homes[vm.name]
        free[node] += vm.memory
        if found:
            return True
    dead_ends.add(known)
    return False


def tolerates_any_loss(cluster):
    return all(recoverable(cluster, node.name) for node in cluster.nodes)
