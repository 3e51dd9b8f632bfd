"""The alarms that must come first in each row of host_failures.py, and the check of that target.

Whenever a sound node reports alarms, the first must be about the row's fault and have a usable
command, and there must be at most MAX_PROBLEMS groups, so that all show without expanding.
"""

import contextlib
import dataclasses
import re
import threading

from clusterlab.notices import find, has
from clusterlab.system import LabError
from clusterlab.tutorial import VM
from clusterlab.view import status

MAX_PROBLEMS = 3
TIMEOUT = 10.0  # seconds for one query


class Alarm:
    """Matches the alarms with one of `codes` and the arguments `args`. With `because`, the alarm
    must also contain that notice. Its advice must contain the value of the argument `names`."""

    def __init__(self, *codes, names=None, because=None, **args):
        self.codes = codes
        self.names = names
        self._because = because
        self._args = args

    def matches(self, alarm):
        return (alarm in find(alarm, *self.codes, **self._args)
                and (not self._because or has(alarm, self._because)))


@dataclasses.dataclass(frozen=True)
class Fault:
    """The Alarms in `causes` name the fault, and one of them must lead a group at some time.

    Those in `signs` report it less exactly, before the cluster has found it or after it has ended.
    One of them may come first only while none of `causes` is active."""

    causes: list
    signs: list = ()


def node_alarm(node, *states, because=None):
    return Alarm(*(f"alarm_node_{state}" for state in states), names="node", node=node,
                 because=because)


def leaving_or_returning(node):
    """One link can fail before the ring changes, and Corosync starts before the daemon."""
    return [Alarm("alarm_link_down", "alarm_link_degraded", node=node),
            node_alarm(node, "daemon_down", "unavailable")]


def lost(node, *signs):
    return Fault([node_alarm(node, "lost", "fencing", "dead")],
                 [*leaving_or_returning(node), *signs])


def severed(node):
    """The pair is n1 and n2, and `node` leaves the cluster."""
    return Fault([Alarm("alarm_link_severed", names="node", node="n1", peer="n2"),
                  node_alarm(node, "lost", "fencing", because="alarm_link_severed")],
                 leaving_or_returning(node))


def libvirt_hangs(node):
    return Alarm("alarm_node_cannot_start_vms", "alarm_libvirt_unresponsive", names="node",
                 node=node)


SHUT_DOWN = Fault([node_alarm("n1", "unavailable", "offline", "dead")], leaving_or_returning("n1"))
BMC_IS_OFF = Alarm("alarm_device_not_responding", names="node", node="n1")
# A heartbeat is overdue after ten seconds. A check of a file, or the guest's I/O, may be earlier.
STORAGE_HANGS = [Alarm("alarm_vm_readiness_unknown", names="vms", cause="timeout"),
                 Alarm("disk_io_hung", names="vm", vm=VM)]
COPY_IS_LOST = Alarm("alarm_mirror_degraded", "alarm_mirror_suspended", "alarm_mirror_unavailable",
                     names="mirror", vm=VM)

# The faults of each row, or the reason why it raises no alarm.
FAULTS = {
    "crash": [lost("n1")],
    "cords": [lost("n1", BMC_IS_OFF)],
    "poweroff": [SHUT_DOWN],
    "poweroff_no_drain": [SHUT_DOWN],
    # The cluster gives the host up, which then no longer reports its storage.
    "storage_one": [Fault([Alarm("storage_lost", names="node", node="n1")],
                          [*STORAGE_HANGS, *lost("n1").causes, *lost("n1").signs])],
    # The start that has hung in libvirt on n2 ends a moment after the storage has returned.
    "storage_all": [Fault([Alarm("storage_lost", names="node")], [
        *STORAGE_HANGS, libvirt_hangs("n2"), Alarm("alarm_vm_stuck", names="vm")])],
    "full_disks": [lost("n1"), Fault(
        [Alarm("alarm_state_disk_full", names="directory")],
        [Alarm("alarm_config_history_unwritable", "alarm_audit_unwritable"),
         Alarm("alarm_disk_space_low", names="subject")])],
    "blocked_libvirt": [lost("n1"), Fault([libvirt_hangs("n2")])],
    "panic": "The VM is restarted at once, and the history names the panic.",
    "hung_qemu": [Fault([Alarm("alarm_vm_unhealthy", names="vm", because="qemu_hung", vm=VM)],
                        [libvirt_hangs("n1")])],
    "probe_flood": [lost("n1"), Fault([Alarm("alarm_probe_port_flooded", names="port")])],
    "silent_pair": [severed("n2")],
    "migration_ports": "The VM keeps running, and moves to the other target.",
    "late_storage": [lost("n1"), Fault([
        Alarm("alarm_vm_node_not_ready", names="vms", cause="missing"),
        Alarm("alarm_vm_failed", names="vm", because="start_error_storage_unavailable")])],
    "mirror_crash": [lost("n2", COPY_IS_LOST)],
    "mirror_cords": [lost("n1", COPY_IS_LOST, BMC_IS_OFF)],
    "mirror_split": [Fault([COPY_IS_LOST]), severed("n1")],
}


class AlarmSamples:
    """A context manager that queries the status of each sound node every `interval` seconds. The
    set `faulty` has the names of the other nodes, and may grow. `samples` are (node, its alarms).
    """

    def __init__(self, scenario, faulty, interval):
        self.samples = []
        self._scenario = scenario
        self._faulty = faulty
        self._interval = interval
        self._end = threading.Event()
        # A query of a node that fails meanwhile must not delay the others.
        self._threads = [threading.Thread(target=self._watch, args=(name,))
                         for name in scenario.cluster.nodes]

    def __enter__(self):
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, failure, *_):
        was_running = all(thread.is_alive() for thread in self._threads)
        self._end.set()
        for thread in self._threads:
            thread.join()
        if failure is None and not (was_running and self.samples):
            raise LabError("the sampling of the alarms has ended early, or no node has responded")

    def _watch(self, name):
        cluster, shown = self._scenario.cluster, []
        while not self._end.wait(self._interval):
            if name in self._faulty:
                continue
            with contextlib.suppress(LabError):  # the node is off, so it reports nothing
                report = status(cluster, name, TIMEOUT)
                if not report["nodes"] or name in self._faulty:
                    continue
                self.samples.append((name, report["alarms"]))
                codes = [alarm["code"] for alarm in problems(report["alarms"])]
                if codes != shown:
                    self._scenario.step(f"    {name} reports {', '.join(codes) or 'no alarm'}")
                shown = codes


def problems(alarms):
    """Returns the first alarm of each group of `status --json`."""
    first = {}
    for alarm in alarms:
        first.setdefault(alarm["group"], alarm)
    return list(first.values())


def assess(name, samples):
    """Returns the field `alarms` of results.py for the row `name` and its AlarmSamples.samples."""
    faults = () if isinstance(FAULTS[name], str) else FAULTS[name]
    causes = [one for fault in faults for one in fault.causes]
    reports = [alarms for _, alarms in samples if alarms]
    unmet = [_flaw(alarms, faults) for alarms in reports]
    unmet += [f"`{fault.causes[0].codes[0]}` or the like was never shown" for fault in faults
              if not any(_match(fault.causes, *problems(alarms)) for alarms in reports)]
    most = max((len(problems(alarms)) for alarms in reports), default=0)
    if most > MAX_PROBLEMS:
        unmet.append(f"{most} problems were shown")
    named = (alarms[0]["code"] for alarms in reports if _match(causes, alarms[0]))
    return {"first": next(named, None), "problems": most, "unmet": sorted(set(filter(None, unmet)))}


def _match(candidates, *alarms):
    return next((one for one in candidates if any(map(one.matches, alarms))), None)


def _flaw(alarms, faults):
    """Returns a phrase if the first of these alarms does not name the cause and the action."""
    first = alarms[0]
    allowed = [one for fault in faults
               for one in (fault.causes if _match(fault.causes, *alarms) else fault.signs)]
    match = _match(allowed, first)
    if not match:
        return f"`{first['code']}` came first"
    if not first["advice"]:
        return f"`{first['code']}` has no advice"
    when, command = first["advice"]["when"], first["advice"]["command"]
    # The command names the object, or is to be run on it. A word in capitals is a placeholder.
    value = first["args"][match.names] if match.names else None
    subject = value[0] if isinstance(value, list) else value
    words = re.findall(r"[\w/-]+", f"{when} {command}")
    if re.search(r"\b[A-Z]{2,}\b", command) or (match.names and str(subject) not in words):
        return f"the advice of `{first['code']}` names no real object"
    # Every row ends without an operator, so this risk is never necessary.
    if "confirm-dead" in command.split():
        return f"`{first['code']}` advised `confirm-dead`"
    return None
