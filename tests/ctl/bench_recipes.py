#!/usr/bin/python3
"""Checks that tests/bench/interfaces.py has a recipe for every command and API path.

  bench_recipes.py BIN_FOLDER
"""

import collections
import json
import pathlib
import re
import sys
import unittest
from unittest import mock

sys.dont_write_bytecode = True
TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path[:0] = [str(TESTS / name) for name in ("bench", "lint")]

from interface_costs import catalog, growth  # noqa: E402
from interface_costs.recipes import STEPS  # noqa: E402
from interface_costs.steps import Cost, Request, name_of  # noqa: E402

CLUSTERCTL = pathlib.Path(sys.argv.pop(1)).resolve() / "clusterctl"
WEB = TESTS.parent / "clusterd/web"
HINT = "add a recipe to tests/bench/interface_costs/recipes.py"


class Recipes(unittest.TestCase):
    def test_every_command_has_a_recipe(self) -> None:
        self.assertEqual(catalog.commands_without_recipe(CLUSTERCTL), [], HINT)

    def test_every_api_path_has_a_recipe(self) -> None:
        """The daemon adds the actions to the document that it serves."""
        document = json.loads((WEB / "assets/openapi.json").read_text("utf-8"))
        actions = re.findall(r'"(/api/v1/[^"]+)"', (WEB / "actions.cc").read_text("utf-8"))
        self.assertIn("/api/v1/vms/{name}/start", actions)
        operations = catalog.operations_of(document["paths"]) | {("POST", one) for one in actions}
        self.assertEqual(catalog.operations_without_recipe(operations), [], HINT)
        unknown = [step.text for step in STEPS
                   if isinstance(step, Request) and step.address.startswith(catalog.API)
                   and not any(catalog.performs(step, one) for one in operations)]
        self.assertEqual(unknown, [])

    def test_steps_have_different_names(self) -> None:
        counts = collections.Counter(map(name_of, STEPS))
        self.assertEqual([name for name, count in counts.items() if count > 1], [])

    def test_a_missing_recipe_is_found(self) -> None:
        with mock.patch.object(catalog, "commands_of", return_value=["vm start", "vm sta"]):
            self.assertEqual(catalog.commands_without_recipe(CLUSTERCTL), ["vm sta"])
        operations = {("GET", "/api/v1/vms/{name}"), ("DELETE", "/api/v1/vms/{name}"),
                      ("GET", "/api/v1/vms/{name}/new")}
        self.assertEqual(catalog.operations_without_recipe(operations),
                         ["DELETE /api/v1/vms/{name}", "GET /api/v1/vms/{name}/new"])
        pages = catalog.linked_pages('<a href="/vms/a#b"></a><a href="/confirm/vms/a/new?b=c"></a>'
                                     '<a href="/api/v1/status"></a><form action="/new"></form>')
        self.assertEqual(catalog.pages_without_recipe(pages), ["/confirm/vms/NAME/new", "/new"])

    def test_only_growth_beyond_the_output_and_the_noise_is_listed(self) -> None:
        def step(name: str, small: float, large: float, output: int) -> growth.Growth:
            return growth.Growth(name, "", Cost(daemons=small, output=100),
                                 Cost(daemons=large, output=output))
        steps = [step("constant", 0.1, 0.12, 100), step("linear", 0.1, 1.1, 1000),
                 step("noise", 0.001, 0.004, 100), step("scans all", 0.01, 0.1, 100),
                 step("quadratic", 0.1, 10, 1000)]
        self.assertEqual([one.name for one in growth.too_fast(steps)], ["quadratic", "scans all"])


if __name__ == "__main__":
    unittest.main()
