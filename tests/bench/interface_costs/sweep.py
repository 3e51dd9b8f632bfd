"""Runs recipes in a lab, and measures each of their steps."""

import dataclasses
import functools
import http.client
import json
import pathlib
import statistics
import sys
import time
from collections.abc import Callable, Mapping

from clusterlab.system import LabError
from clusterlab.wait import wait_until

from . import catalog, launcher
from .lab import Lab
from .steps import Command, Cost, Recipe, Request, Step, name_of
from .web_client import Response

REPEATS = 3
CHEAP = 0.05  # the seconds up to which a read is repeated
QUIET_AFTER_CHANGE = 0.1
EDITOR = "sed -i 's/priority: 400/priority: 401/'"


def median(costs: list[Cost]) -> Cost:
    """Returns the run with the median processor time, or the first one with a problem."""
    middle = statistics.median_low(cost.total for cost in costs)
    return next((cost for cost in costs if cost.problem),
                next(cost for cost in costs if cost.total == middle))


def _size_of(path: pathlib.Path) -> int:
    return sum(one.stat().st_size for one in (path, *path.rglob("*")) if one.is_file())


def _problem(step: Step, code: int, output: str) -> str:
    return "" if code in step.expect else f"ended with {code}: {' '.join(output.split())[-300:]}"


class Sweep:
    """Has the `costs` of the steps that have run, by their names, and the `pages` that their
    responses link to."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.costs: dict[str, Cost] = {}
        self.pages: set[str] = set()
        self.operations = catalog.operations_of(lab.web.get("/api/v1/openapi.json").json()["paths"])

    def run(self, recipe: Recipe) -> None:
        """Omits the steps that have run already. Raises LabError if the lab is unusable."""
        if self.lab.meter.has_lost_a_daemon():
            raise LabError("a daemon has ended")
        values = self.lab.placeholders()
        for step in recipe:
            if name_of(step) not in self.costs and self._is_served(step):
                self.costs[name_of(step)] = self._repeated(step, values)

    def once(self, step: Step, values: Mapping[str, str]) -> Cost:
        """Measures one run, without any precaution against caches."""
        try:
            if isinstance(step, Command):
                return self._metered(step, self._prepare_command(step, values))
            return self._metered(step, self._prepare_request(step, values))
        except (LabError, OSError, http.client.HTTPException) as error:
            return Cost(problem=str(error) or repr(error))

    def _is_served(self, step: Step) -> bool:
        """Older programs may lack an action, and therefore its confirmation."""
        if isinstance(step, Command) or "/{vm}/" not in step.address:
            return True
        action = dataclasses.replace(step, method="POST",
                                     address=step.address.replace("/confirm/", "/api/v1/"))
        return any(catalog.performs(one, operation) for one in (step, action)
                   for operation in self.operations)

    def _repeated(self, step: Step, values: Mapping[str, str]) -> Cost:
        costs: list[Cost] = []
        while not costs or (step.reads and len(costs) < REPEATS and costs[-1].total < CHEAP
                            and costs[-1].elapsed < 4 * CHEAP):
            if isinstance(step, Request) and step.reads:
                self.lab.change()
            costs.append(self.once(step, values))
        return median(costs)

    def _metered(self, step: Step, action: Callable[[], Cost]) -> Cost:
        meter = self.lab.meter
        meter.reset_peak_memory()
        before = meter.read()
        cost = action()
        if not step.reads:
            meter.settle(QUIET_AFTER_CHANGE)
        return dataclasses.replace(cost, daemons=meter.since(before),
                                   daemon_memory=meter.peak_memory())

    # These fill in the placeholders, whose queries must not be measured.

    def _prepare_command(self, step: Command, values: Mapping[str, str]) -> Callable[[], Cost]:
        words = [word.format_map(values) for word in step.words]
        return functools.partial(self._run_command, step, words, step.stdin.format_map(values))

    def _prepare_request(self, step: Request, values: Mapping[str, str]) -> Callable[[], Cost]:
        web, address = self.lab.web, step.address.format_map(values)
        if step.reads:
            return functools.partial(self._run_request, step, lambda: web.get(address))
        body = json.dumps({key: value.format_map(values) if isinstance(value, str) else value
                           for key, value in step.body.items()})
        headers = {step.credential[0]: step.credential[1].format_map(values)}
        return functools.partial(self._run_request, step, lambda: web.post(address, body, headers))

    def _run_command(self, step: Command, words: list[str], stdin: str) -> Cost:
        lab = self.lab
        used = json.loads(lab.node.run(
            ["env", f"VISUAL={EDITOR}", sys.executable, "-IS", launcher.__file__, lab.deadline,
             lab.work, "clusterctl", *words], timeout=lab.deadline + 10, stdin_text=stdin).stdout)
        files = _size_of(lab.work / step.files) if step.files else 0
        return Cost(client=used["processor"], elapsed=used["elapsed"],
                    output=used["output"] + files, client_memory=used["memory"],
                    problem=_problem(step, used["code"], used["tail"]))

    def _run_request(self, step: Request, send: Callable[[], Response]) -> Cost:
        begin = time.monotonic()
        response = send()
        elapsed = time.monotonic() - begin
        text = response.body.decode(errors="replace")
        if not step.address.startswith(catalog.API):
            self.pages |= catalog.linked_pages(text)
        elif response.status == 202 and (task := response.json()["task"]):
            self._wait_for_task(task)
        return Cost(elapsed=elapsed, output=len(response.body),
                    problem=_problem(step, response.status, text))

    def _wait_for_task(self, task: str) -> None:
        """The work belongs to the action, as it does to a command that waits."""
        def has_ended() -> bool:
            response = self.lab.web.get(f"/api/v1/tasks/{task}")
            return response.status != 200 or bool(response.json()["tasks"][0]["ended"])
        wait_until(has_ended, self.lab.deadline, f"the task {task} ends", 0.1)
