"""The processor time and the memory of running daemons."""

import contextlib
import dataclasses
import pathlib
import time
from collections.abc import Iterable

BUSY = 0.1  # the share of a processor, beyond the idle one, at which the daemons still work
LONGEST_AFTERMATH = 30.0


@dataclasses.dataclass(frozen=True)
class Reading:
    """The seconds used by each process, and by each (process, thread) that calls libvirt."""

    time: float
    processes: dict[int, float]
    libvirt: dict[tuple[int, str], float]


class Meter:
    """Sums the processes `pids`, without what they use while idle. It also leaves out their threads
    for libvirt, whose periodic samples of all VMs would fall on arbitrary steps."""

    def __init__(self, pids: Iterable[int]) -> None:
        self._pids = list(pids)
        self._idle = 0.0

    def measure_idle(self) -> None:
        self._idle = 0.0
        self._idle = sorted(self._share_during(0.3) for _ in range(5))[2]

    def read(self) -> Reading:
        processes, libvirt = {}, {}
        for pid in self._pids:
            for thread in pathlib.Path(f"/proc/{pid}/task").glob("*"):
                with contextlib.suppress(OSError):  # it has ended
                    if (thread / "comm").read_text().startswith("libvirt"):
                        used = (thread / "schedstat").read_text().split()[0]
                        libvirt[pid, thread.name] = int(used) / 1e9
            with contextlib.suppress(OSError):  # the node was fenced
                processes[pid] = time.clock_gettime((~pid << 3) | 2)  # clock_getcpuclockid(3)
        return Reading(time.monotonic(), processes, libvirt)

    def since(self, before: Reading) -> float:
        """Returns the seconds of processor time."""
        now = self.read()
        used = sum(seconds - before.processes[pid] for pid, seconds in now.processes.items())
        used -= sum(seconds - before.libvirt.get(key, 0) for key, seconds in now.libvirt.items())
        return max(0.0, used - self._idle * (now.time - before.time))

    def settle(self, quiet_seconds: float) -> None:
        """Waits until the daemons have been idle for that long."""
        deadline = time.monotonic() + LONGEST_AFTERMATH
        while self._share_during(quiet_seconds) > BUSY and time.monotonic() < deadline:
            pass

    def has_lost_a_daemon(self) -> bool:
        return len(self.read().processes) < len(self._pids)

    def reset_peak_memory(self) -> None:
        for pid in self._pids:
            with contextlib.suppress(OSError):
                pathlib.Path(f"/proc/{pid}/clear_refs").write_text("5")

    def peak_memory(self) -> int:
        """Returns the most resident bytes that one process has had since the reset."""
        peaks = [0]
        for pid in self._pids:
            with contextlib.suppress(OSError):
                lines = pathlib.Path(f"/proc/{pid}/status").read_text().splitlines()
                peaks += [int(line.split()[1]) for line in lines if line.startswith("VmHWM:")]
        return 1024 * max(peaks)

    def _share_during(self, seconds: float) -> float:
        before = self.read()
        time.sleep(seconds)
        return self.since(before) / (time.monotonic() - before.time)
