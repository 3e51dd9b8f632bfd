"""The parts of production_size.py.

Each module has a function `measure(options)`, which returns a list of Ratio. `options` has `bin`
and `platform`, as the lab takes them. A part raises an exception if its operation fails or gives
wrong data.
"""

import dataclasses


@dataclasses.dataclass
class Ratio:
    name: str
    measured: float  # in `unit`, as is `baseline`
    baseline: float
    unit: str
    target: float  # for measured / baseline
    at_least: bool = False  # otherwise the target is a maximum

    def value(self):
        return self.measured / self.baseline

    def is_met(self):
        return self.value() >= self.target if self.at_least else self.value() <= self.target
