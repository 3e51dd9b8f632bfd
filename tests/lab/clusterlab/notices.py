"""Matches notices (rejections, alarms, reasons and history events) by code instead of by text.

    has(status(cluster, "n1")["alarms"], "some_code", node="n2")
    find(events(cluster, "n1"), "some_code")
    has(cluster.ctl_json("n1", "vm", "start", "web").documents, "some_code")

Every function raises LabError for a code, an argument or an event kind that the C++ source does not
declare. A check that a notice is absent therefore cannot pass merely because it was renamed.
"""

import functools
import glob
import os
import re

from .system import LabError
from .topology import REPOSITORY


def find(value, *codes, **args):
    """Returns the notices in `value` that have one of `codes` and the given arguments.

    `value` is a JSON object or list, or None. The search is recursive and finds nested notices. A
    history event is a notice with further keys. Durations are in milliseconds and sizes in bytes.
    """
    if not codes:
        raise LabError("no notice code given")
    if not isinstance(value, (dict, list, tuple, type(None))):
        raise LabError(f"cannot search a {type(value).__name__} for notices: expected parsed JSON")
    for code in codes:
        _require_declared(code, args)
    return [notice for notice in _notices_in(value)
            if notice["code"] in codes and args.items() <= notice["args"].items()]


def has(value, *codes, **args):
    """Returns whether `find` has a result."""
    return bool(find(value, *codes, **args))


def log_lines(log, code):
    """Returns the lines of a daemon's log whose top-level notice has `code`."""
    _require_declared(code)
    return [line for line in log.splitlines() if line.endswith(f" [{code}]")]


def event_kinds(*kinds):
    """Returns `kinds` as a set, after checking that each one is a kind of history event."""
    unknown = set(kinds) - _declared_kinds()
    if unknown:
        raise LabError(f"clusterd/model/api/names.cc has no event kind {sorted(unknown)}")
    return set(kinds)


def select(events, *kinds, code=None, **fields):
    """Returns the history events that have one of `kinds` (default: any), contain the notice
    `code`, and have the given top-level fields, such as vm="web" or node="n1"."""
    event_kinds(*kinds)
    if code:
        _require_declared(code)
    return [event for event in events if (not kinds or event["kind"] in kinds)
            and all(event[key] == value for key, value in fields.items())
            and (not code or has(event, code))]


def _notices_in(value):
    if isinstance(value, dict):
        if "code" in value and "args" in value:
            yield value
        value = list(value.values())
    if isinstance(value, (list, tuple)):
        for element in value:
            yield from _notices_in(element)


def _require_declared(code, args=()):
    if code not in _declared_notices():
        raise LabError(f"clusterd/notices does not declare the code {code!r}")
    unknown = set(args) - _declared_notices()[code]
    if unknown:
        raise LabError(f"the notice {code} has no argument {sorted(unknown)}")


@functools.cache
def _declared_notices():
    """Returns {code: parameter names}."""
    declarations = re.findall(r"^CLUSTERD_NOTICE\(\s*(\w+),\s*\(([^)]*)\)",
                              _read_source("clusterd/notices/*.h"), re.M)
    return {code: set(re.findall(r"\w+", parameters)) for code, parameters in declarations}


@functools.cache
def _declared_kinds():
    table = re.search(r"name_of\(EventKind \w+\) \{(.*?)\}",
                      _read_source("clusterd/model/api/names.cc"), re.S)
    return set(re.findall(r'"(\w+)"', table[1]))


def _read_source(pattern):
    text = ""
    for path in glob.glob(os.path.join(REPOSITORY, pattern)):
        with open(path, encoding="utf-8") as file:
            text += file.read()
    return text
