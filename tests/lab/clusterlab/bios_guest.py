"""A guest for emulated hosts that runs on generated hardware (bios_sector.s).

It has no port for acknowledgements. However, it begins a write only after the previous one has
completed, so a record on any copy of its disk acknowledges the previous record of the same boot.
"""

import itertools

from . import sector_guest
from .scenario import expect
from .sector_guest import SECTOR
from .wait import wait_until

SOURCE = sector_guest.SOURCE.with_name("bios_sector.s")
EMPTY = bytes(4)


def write_image(path):
    """Writes the boot sector, which needs a disk that is otherwise zero."""
    sector_guest.write_image(path, SOURCE)


class BiosRecords:
    """Takes the place of SectorRecords. `copies()` returns a drbd.Volume for each copy of the disk.
    Call wait_write() while a failed host is off, to learn what the guest had completed on it."""

    def __init__(self, copies):
        self._copies = copies
        self._acks = set()  # (sector, boot id)

    def wait_write(self, _vm, deadline):
        """Waits until a further record is acknowledged. Raises WaitTimeout."""
        self._read()
        known = set(self._acks)
        wait_until(lambda: self._read() and self._acks - known, deadline, "the guest writes", 1.0)

    def boots(self):
        return len({boot for _, boot in self._acks})

    def check(self):
        """Fails if a copy lacks an acknowledged record, or if two boots have written alternately.
        Returns the number of records. The mirror must be healthy."""
        acks = sorted(self._acks)
        for records in self._read():
            lost = [sector for sector, boot in acks if records[sector] != boot]
            expect(not lost, f"acknowledged writes are lost in the sectors {lost}")
        runs = [boot for boot, _ in itertools.groupby(boot for _, boot in acks)]
        expect(len(runs) == len(set(runs)), f"the VM has never run twice: {runs}")
        return len(acks)

    def _read(self):
        """Returns the boot id in each sector, for each copy."""
        copies = [[content[start:start + len(EMPTY)] for start in range(0, len(content), SECTOR)]
                  for content in (volume.read() for volume in self._copies())]
        for records in copies:
            self._acks.update((sector, boot) for sector, (boot, following)
                              in enumerate(itertools.pairwise(records))
                              if boot == following != EMPTY)
        return copies
