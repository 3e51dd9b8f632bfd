"""What the benchmark can run, and what one run costs."""

import dataclasses
import shlex
from collections.abc import Mapping


@dataclasses.dataclass(frozen=True, kw_only=True)
class Common:
    """`limit` is why the lab cannot take the step to its end. `expect` has the exit codes or the
    HTTP statuses that show that it got as far as intended."""

    limit: str = ""
    expect: tuple[int, ...]
    note: str = ""  # distinguishes steps with the same text


@dataclasses.dataclass(frozen=True)
class Command(Common):
    """The arguments of clusterctl. `files` are those that it reads or writes, which count as its
    output. Only a command that `reads` may be repeated."""

    text: str
    reads: bool = False
    files: str = ""
    stdin: str = ""

    @property
    def words(self) -> list[str]:
        return shlex.split(self.text)


@dataclasses.dataclass(frozen=True)
class Request(Common):
    """An HTTP request. A POST request sends the header `credential`."""

    method: str
    address: str
    body: Mapping[str, object] = dataclasses.field(default_factory=dict)
    credential: tuple[str, str] = ("Authorization", "Bearer {token}")

    @property
    def text(self) -> str:
        return f"{self.method} {self.address}"

    @property
    def reads(self) -> bool:
        return self.method == "GET"


# Texts may contain placeholders such as {vm}; see Lab.placeholders.
Step = Command | Request
# Steps that depend on the earlier ones.
Recipe = tuple[Step, ...]


def name_of(step: Step) -> str:
    return f"{step.text} ({step.note})" if step.note else step.text


@dataclasses.dataclass(frozen=True)
class Cost:
    """The times are in seconds, and the sizes in bytes."""

    client: float = 0.0  # processor time
    daemons: float = 0.0  # processor time
    elapsed: float = 0.0
    output: int = 0
    client_memory: int = 0  # the peak of resident memory
    daemon_memory: int = 0  # the same during the step, in the daemon with the highest
    problem: str = ""  # set if the step has not ended as expected

    @property
    def total(self) -> float:
        return self.client + self.daemons
