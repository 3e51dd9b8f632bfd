"""Detects two writers on one disk from the heartbeats that the guests write.

Once a second, a guest writes `counter, boot id, uptime, counter` to a region that its random boot
id selects (guest_init.sh). It alternates between the region's two blocks, so the disk holds the
last two records of each boot.

Each of these observations proves that there were two writers:
  - A boot writes again after a newer boot has written.
  - One boot writes the same counter with two uptimes, or its counter decreases by more than one.
    The same guest memory is then running twice, as after a faulty migration.

A torn read loses one record, because its two counters differ. A decrease by one is thus harmless.
"""

import dataclasses

REGIONS = 64
BLOCK = 512
MARK = b"clusterd-lab "


@dataclasses.dataclass(frozen=True)
class Record:
    boot: str
    uptime: float
    counter: int


def read_disk(path):
    """Returns {boot id: Records, newest last}, or {} if the disk is missing or empty."""
    try:
        with open(path, "rb", buffering=0) as file:
            content = file.read(REGIONS * 2 * BLOCK)
    except OSError:
        return {}
    if MARK not in content:
        return {}
    found = {}
    for offset in range(0, len(content), BLOCK):
        record = _parse(content[offset:offset + BLOCK])
        if record:
            found.setdefault(record.boot, []).append(record)
    return {boot: sorted(records, key=lambda r: r.counter) for boot, records in found.items()}


def _parse(block):
    if not block.startswith(MARK):
        return None
    words = block.partition(b"\n")[0].decode("ascii", errors="replace").split()
    try:
        record = Record(words[2], float(words[3]), int(words[4]))
        return record if int(words[1]) == record.counter else None
    except (IndexError, ValueError):
        return None


@dataclasses.dataclass
class _Boot:
    """The known state of one guest boot."""

    newest: Record
    superseded_at: int = None  # its counter when a newer boot first wrote


class DiskHistory:
    """Compares successive reads of one disk."""

    def __init__(self):
        self._boots = {}

    def update(self, records):
        """Takes a result of read_disk. Returns (new boot ids, descriptions of write conflicts)."""
        conflicts = []
        for boot in set(records) & set(self._boots):
            conflicts += self._conflicts(self._boots[boot], records[boot])
        new = sorted(set(records) - set(self._boots))
        if new:
            # Boots that appear in the same read have no known order, so they do not supersede each
            # other.
            for older in self._boots.values():
                if older.superseded_at is None:
                    older.superseded_at = older.newest.counter
            self._boots.update((boot, _Boot(records[boot][-1])) for boot in new)
        return new, conflicts

    @staticmethod
    def _conflicts(known, records):
        """Yields the conflicts between a boot's records and `known`, and updates `known`."""
        newest, before = records[-1], known.newest
        name = f"boot {newest.boot}"
        if known.superseded_at is not None and newest.counter > known.superseded_at:
            yield (f"{name} wrote counter {newest.counter} after a newer boot had written"
                   f" (previous counter: {known.superseded_at})")
            known.superseded_at = newest.counter  # report each further write once
        for record in records:
            if record.counter == before.counter and record.uptime != before.uptime:
                yield (f"{name} wrote counter {record.counter} twice, at uptime"
                       f" {before.uptime} and {record.uptime}")
        if newest.counter < before.counter - 1:
            yield f"{name}: the counter went back from {before.counter} to {newest.counter}"
        if newest.counter >= before.counter:
            known.newest = newest
