"""The rows of host_failures.py with their targets, and the tables that show their results.

A result is a mapping with the `date` of its run. Unless the run has failed, it has:

    outage     The seconds in which the guest did not serve, or null if it needed an operator.
    health_ok  The seconds of the outage in which a node reported `health` as OK.
    lost       The sound hosts that were fenced or reset.
    unmet      The further requirements of the row that were not met.
    alarms     The code of the `first` alarm that named a cause, or null; the highest number of
               `problems` at one time; and the requirements of alarms.py that were `unmet`.
    wait       The seconds by which the outage may exceed that of the crash, if the row has a wait.
    pacemaker  The outage with Pacemaker, if the row has one.
"""

import dataclasses

FACTOR = 3  # a fault without a declared wait may take this many times as long as the crash
HEALTH_OK = 30  # seconds
NOT_RUN = "not run"


@dataclasses.dataclass(frozen=True)
class Row:
    """`baseline` names the crash with which the outage is compared."""

    title: str
    baseline: str = "crash"
    emulated: bool = False


ROWS = {
    "crash": Row("A host crashes", baseline=None),
    "cords": Row("Its power cords are pulled"),
    "poweroff": Row("It is shut down with `poweroff`"),
    "poweroff_no_drain": Row("The same, with the automatic drain turned off"),
    "storage_one": Row("The shared storage hangs on one host"),
    "storage_all": Row("It hangs on all hosts, from the repair"),
    "full_disks": Row("The state disks fill, and a host then crashes"),
    "blocked_libvirt": Row("A guest blocks libvirt on the only target, and a host crashes"),
    "panic": Row("The guest's kernel panics"),
    "hung_qemu": Row("QEMU hangs"),
    "probe_flood": Row("The link probes are flooded, the daemons restart, and a host crashes"),
    "silent_pair": Row("Two nodes cannot reach each other"),
    "migration_ports": Row("A host is drained while one target's migration ports are closed"),
    "late_storage": Row("All hosts lose power and the storage returns late, from its return"),
    "mirror_crash": Row("Mirrors: a host crashes", baseline=None, emulated=True),
    "mirror_cords": Row("Mirrors: the cords of the other host are pulled", "mirror_crash", True),
    "mirror_split": Row("Mirrors: the hosts lose each other while one copy is stale",
                        "mirror_crash", True),
}


def limit(name, results):
    """Returns the longest outage that the row `name` may have, in seconds. Returns None for a
    baseline, and if the row's baseline has no outage in {row: result}."""
    crash = results.get(ROWS[name].baseline, {}).get("outage")
    if crash is None:
        return None
    return crash + results[name]["wait"] if "wait" in results[name] else FACTOR * crash


def misses(name, results):
    """Returns a phrase for each target that the row `name` of {row: result} has missed."""
    result = results[name]
    if "outage" not in result:
        return ["the run failed"]
    found = []
    if result["outage"] is None:
        found.append("needs an operator")
    elif ROWS[name].baseline:
        longest = limit(name, results)
        if longest is None:
            found.append("no crash to compare with")
        elif result["outage"] > longest:
            found.append("too slow")
    if result["health_ok"] > HEALTH_OK:
        found.append("`health` was OK for too long")
    if result["lost"]:
        found.append("a sound host was fenced or reset")
    return found + result["unmet"] + result.get("alarms", {}).get("unmet", [])


def table(results):
    """Yields the cells of each line of the table of all rows, beginning with its heading."""
    yield ["Row", "Fault", "Outage", "Pacemaker", "Limit", "Operator needed", "`health` OK",
           "Sound hosts lost", "First alarm", "Problems", "Targets", "Date"]
    for name, row in ROWS.items():
        result = results.get(name, {})
        figures = [""] * 8
        if "outage" in result:
            figures = [_seconds(result["outage"]), _seconds(result.get("pacemaker")),
                       _seconds(limit(name, results)), "yes" if result["outage"] is None else "no",
                       _seconds(result["health_ok"]), str(len(result["lost"])),
                       *_alarm_cells(result.get("alarms"))]
        yield [f"`{name}`", row.title, *figures, _outcome(name, results), result.get("date", "")]


def comparison(results):
    """Returns {first cell: the following cells} for the headline figures in README.md."""
    def cell(name, key="outage"):
        result = results.get(name, {})
        if key not in result:
            return "Run failed" if result else NOT_RUN.capitalize()
        return "Needs an operator" if result[key] is None else f"{result[key]:.0f} s"
    return {"Outage after a host crashes": [cell("crash"), cell("crash", "pacemaker")],
            "Outage after its power cords are pulled": [cell("cords")]}


def _outcome(name: str, results: dict) -> str:
    if not results.get(name):
        return NOT_RUN
    if missed := misses(name, results):
        return f"**missed**: {'; '.join(missed)}"
    return "met" if results[name].get("alarms") else "partly checked"


def _alarm_cells(alarms):
    if alarms is None:
        return ["not checked", ""]
    return [f"`{alarms['first']}`" if alarms["first"] else "none", str(alarms["problems"])]


def _seconds(value):
    return "" if value is None else f"{value:.1f} s"
