"""Compares the costs of the steps at two sizes."""

import dataclasses
from collections.abc import Iterable, Iterator

from target_rows import number

from .steps import Cost

TOLERANCE = 1.5  # the factor by which the time may grow more than the output
NOISE = 0.005  # seconds


@dataclasses.dataclass(frozen=True)
class Growth:
    name: str
    limit: str
    small: Cost
    large: Cost

    @property
    def output_ratio(self) -> float:
        """It is at least 1, because less output does not call for less time."""
        return max(1.0, self.large.output / max(1, self.small.output))

    @property
    def excess(self) -> float:
        """The seconds at the large size that the growth of the output does not explain."""
        return self.large.total - self.small.total * self.output_ratio

    @property
    def outgrows_output(self) -> bool:
        if self.small.problem or self.large.problem:
            return False
        return (self.excess > NOISE
                and self.large.total > TOLERANCE * self.small.total * self.output_ratio)


def too_fast(growths: Iterable[Growth]) -> list[Growth]:
    """Returns those whose time grows faster than their output, the worst first."""
    return sorted((one for one in growths if one.outgrows_output), key=lambda one: -one.excess)


def table(growths: Iterable[Growth], sizes: tuple[int, int]) -> Iterator[str]:
    """Yields the lines of a Markdown table."""
    yield (f"| Step | {sizes[0]:,} VMs | {sizes[1]:,} VMs | Of that, the client | Time grows |"
           " Output | Output grows | Incomplete |")
    yield "|---" * 8 + "|"
    for one in growths:
        small, large = one.small, one.large
        cells = [f"`{one.name}`",
                 *(number(1e3 * seconds, "ms") for seconds in (small.total, large.total,
                                                               large.client)),
                 number(large.total / small.total if small.total else None),
                 number(large.output / 1e3, "kB"), number(one.output_ratio),
                 "FAILED" if small.problem or large.problem else one.limit]
        yield f"| {' | '.join(cells)} |"
