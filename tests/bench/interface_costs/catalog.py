"""Finds the commands, API paths and pages that have no recipe."""

import html.parser
import pathlib
import re
import urllib.parse
from collections.abc import Collection, Iterable, Mapping

from documented import commands_of

from .recipes import STEPS
from .steps import Command, Request

API = "/api/"
# What follows these is the name of an object.
NAMED = re.compile(r"^(/vms|/nodes|/console|/runbooks|/confirm/\w+)/[^/]+")

Operation = tuple[str, str]  # a method, and a path such as /api/v1/vms/{name}


def commands_without_recipe(clusterctl: pathlib.Path) -> list[str]:
    commands = list(commands_of(clusterctl))
    if not commands:
        raise ValueError(f"the help of {clusterctl} lists no commands")
    texts = [step.text + " " for step in STEPS if isinstance(step, Command)]
    return [command for command in commands
            if not any(text.startswith(command + " ") for text in texts)]


def operations_of(paths: Mapping[str, Iterable[str]]) -> set[Operation]:
    """`paths` is that key of an OpenAPI document."""
    return {(key.upper(), path) for path, keys in paths.items() for key in keys
            if key in ("get", "head", "post", "put", "patch", "delete")}


def performs(request: Request, operation: Operation) -> bool:
    method, path = operation
    pattern = "[^/]+".join(map(re.escape, re.split(r"\{\w+\}", path)))
    return (request.method == method
            and re.fullmatch(pattern, request.address.partition("?")[0]) is not None)


def operations_without_recipe(operations: Collection[Operation]) -> list[str]:
    requests = [step for step in STEPS if isinstance(step, Request)]
    return [" ".join(operation) for operation in sorted(operations)
            if not any(performs(request, operation) for request in requests)]


def page_of(address: str) -> str:
    """Returns "/vms/NAME" for "/vms/web1?a=b"."""
    return NAMED.sub(r"\1/NAME", urllib.parse.urlsplit(address).path)


class _Links(html.parser.HTMLParser):
    def __init__(self) -> None:
        super().__init__()
        self.targets: set[str] = set()

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        target = dict(attrs).get({"a": "href", "form": "action"}.get(tag, ""))
        if target and target.startswith("/") and not target.startswith(API):
            self.targets.add(page_of(target))


def linked_pages(text: str) -> set[str]:
    """Returns the page_of each link and form in an HTML document."""
    links = _Links()
    links.feed(text)
    return links.targets


def pages_without_recipe(pages: set[str]) -> list[str]:
    return sorted(pages - {page_of(step.address) for step in STEPS
                           if isinstance(step, Request) and step.reads})
