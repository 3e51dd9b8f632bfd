"""Reads membership changes, with millisecond timestamps, from Corosync's log.

Polling with corosync-quorumtool would distort measurements: each call costs Corosync 18 ms of CPU.
"""

import dataclasses
import datetime
import re
import time

_LINE = re.compile(r"^(\w{3} \d{2} \d{2}:\d{2}:\d{2}\.\d{3}) .*\[QUORUM\] (.*)$")
_MEMBERS = re.compile(r"^Members\[\d+\]:((?: \d+)*)")


@dataclasses.dataclass(frozen=True)
class Ring:
    """A membership that one node logged. `time` is a Unix time, and `members` are node names."""

    time: float
    members: frozenset


def rings(node):
    """Returns all memberships in the node's log, including earlier boots, oldest first."""
    found = []
    for when, message in _messages(node):
        members = _MEMBERS.match(message)
        if members:
            found.append(Ring(when, frozenset(f"n{i}" for i in members[1].split())))
    return found


def ring_without(node, lost, since):
    """Returns the first Ring since the Unix time `since` without the node `lost`, or None."""
    for ring in rings(node):
        if ring.time >= since and lost not in ring.members:
            return ring
    return None


def primary_changes(node, since):
    """Returns (time, quorate) for each gain or loss of quorum since the Unix time `since`."""
    return [(when, "non-primary" not in message) for when, message in _messages(node)
            if when >= since and "primary component" in message]


def _messages(node):
    year = datetime.datetime.now().year  # the log omits the year
    try:
        with open(node.disk("/var/log/corosync.log"), encoding="utf-8", errors="replace") as file:
            for line in file:
                match = _LINE.match(line)
                if match:
                    stamp = datetime.datetime.strptime(f"{year} {match[1]}", "%Y %b %d %H:%M:%S.%f")
                    yield time.mktime(stamp.timetuple()) + stamp.microsecond / 1e6, match[2]
    except FileNotFoundError:
        return
