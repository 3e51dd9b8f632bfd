"""The schedule of the fault runner (scenarios/random_faults.py), which depends only on a seed.

A round is one line of text, such as

    round 7: 0,snapshot,vm1,host,0 2.5,power_cut,vm1,host,1 0.3,migrate,vm2,n3,0 hold=2

Each step has the seconds since the previous step began, its kind, a VM, a node and a variant. The
node `host` is the node that ran the VM when the round began. The faults are repaired `hold` seconds
after the last step began. A replay repeats the steps and their times, but not the cluster's races.
"""

import dataclasses
import itertools
import random
import re

HOST = "host"
DELAYS = (0, 0.3, 1, 2.5)
HOLDS = (0.5, 2, 4)  # a node is lost after 2.2 s, so some faults end before they are detected
LENGTHS = (2, 3, 3, 3)
VARIANTS = 12


@dataclasses.dataclass(frozen=True)
class Step:
    delay: float
    kind: str
    vm: str
    node: str
    variant: int

    def __str__(self):
        return f"{self.delay:g},{self.kind},{self.vm},{self.node},{self.variant}"


@dataclasses.dataclass(frozen=True)
class Round:
    number: int
    steps: tuple
    hold: float

    def __str__(self):
        return f"round {self.number}: {' '.join(map(str, self.steps))} hold={self.hold:g}"


def generate(seed, faults, actions, vms, nodes, delays=DELAYS, lengths=LENGTHS, holds=HOLDS):
    """Yields Rounds without end. `faults` and `actions` are {kind: weight}. Each round has one of
    `lengths` steps and at least one fault. Most steps of a round concern one VM and its host."""
    draw = random.Random(seed)

    def pick(weights):
        return draw.choices(list(weights), list(weights.values()))[0]
    for number in itertools.count(1):
        focus = draw.choice(vms)
        kinds = [pick(faults)] + [pick(faults | actions) for _ in range(draw.choice(lengths) - 1)]
        draw.shuffle(kinds)
        steps = tuple(Step(draw.choice(delays) if index else 0, kind,
                           focus if draw.random() < 0.75 else draw.choice(vms),
                           HOST if draw.random() < 0.5 else draw.choice(nodes),
                           draw.randrange(VARIANTS))
                      for index, kind in enumerate(kinds))
        yield Round(number, steps, draw.choice(holds))


def parse(text):
    """Returns the Rounds in `text`, which may be the whole output of an earlier run."""
    def step(word):
        delay, kind, vm, node, variant = word.split(",")
        return Step(float(delay), kind, vm, node, int(variant))
    return [Round(int(number), tuple(map(step, words.split())), float(hold))
            for number, words, hold in re.findall(r"round (\d+): (.+) hold=([\d.]+)$", text, re.M)]
