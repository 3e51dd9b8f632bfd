#!/usr/bin/python3
"""Generates the index and the alert tables of docs/runbooks from the alarms and the alert rules.

  runbook_tables.py   rewrites the table that follows the marker on each page

check.py fails if a page is outdated. A page's table has the alerts that have a section there.
"""

import dataclasses
import pathlib
import re
from collections.abc import Iterator
from typing import Any

import yaml

ROOT = pathlib.Path(__file__).resolve().parents[2]
ALARMS = ROOT / "clusterd/notices/alarms.cc"
RULES = ROOT / "etc/prometheus/clusterd.rules.yml"
FOLDER = ROOT / "docs/runbooks"
INDEX = "README"
MARKER = "<!-- tests/alerts/runbook_tables.py generates this table. -->\n"
TABLE = re.compile(re.escape(MARKER) + r"(?:\n?(?:\|.*\n)+)?")
STRING = r'"([^"]*)"'
UNITS = {"s": "s", "m": "min", "h": "h"}

Rule = dict[str, Any]


@dataclasses.dataclass(frozen=True)
class Alarm:
    code: str
    severity: str
    alert: str
    step: str


def read_alarms() -> list[Alarm]:
    """Returns the alarms that a daemon can raise. Raises ValueError for a row of another form."""
    table = ALARMS.read_text("utf-8").split("kAlarms[] = {")[1].split("that the page derives")[0]
    table = re.sub(r'"\s+"', "", table)  # joins adjacent string literals
    rows = re.findall(rf"\{{{STRING},\s+(\w+),\s+{STRING},\s+{STRING},\s+{STRING}\}}", table)
    if len(rows) != table.count('{"'):
        raise ValueError(f"{ALARMS}: a row of kAlarms does not consist of five literals")
    return [Alarm(code, severity, "Clusterd" + runbook,
                  re.sub(r"\{(\w+)\}", lambda name: name[1].upper(), f"{when}: `{command}`"))
            for code, severity, runbook, when, command in rows]


def sections(page: str) -> list[str]:
    """Returns the alerts that have a section in the text of a page."""
    return re.findall(r"^## (Clusterd\w+)$", page, re.M)


def title(page: str) -> str:
    return page.partition("\n")[0].removeprefix("# ")


def with_delay(severity: str, rule: Rule) -> str:
    delay = rule.get("for")
    return f"{severity} after {delay[:-1]} {UNITS[delay[-1]]}" if delay else severity


def alert_rows(alert: str, rules: list[Rule], alarms: list[Alarm]) -> Iterator[str]:
    """Yields a row for each first step of an alert's alarms, and one for each further rule."""
    link = f"[{alert}](#{alert.lower()})"
    own = [rule for rule in rules if rule.get("alert") == alert]
    # The rule on the alarms comes first. An alert without one has its delay in its only rule.
    own.sort(key=lambda rule: "clusterd:alarm" not in rule["expr"])
    codes: dict[tuple[str, str], list[str]] = {}
    for alarm in alarms:
        if own and alarm.alert == alert:
            codes.setdefault((alarm.severity, alarm.step), []).append(f"`{alarm.code}`")
    for (severity, step), names in codes.items():
        yield f"| {link} | {with_delay(severity, own[0])} | {step} ({', '.join(names)}) |"
    for rule in own[1:] if codes else own:
        severity = with_delay(rule.get("labels", {}).get("severity", ""), rule)
        yield f"| {link} | {severity} | See the section. This rule uses metrics, not an alarm. |"


def index_rows(pages: dict[str, str]) -> Iterator[str]:
    for name in sorted(pages.keys() - {INDEX}, key=lambda name: title(pages[name]).lower()):
        links = [f"[{alert}]({name}.md#{alert.lower()})" for alert in sections(pages[name])]
        yield f"| [{title(pages[name])}]({name}.md) | {', '.join(links)} |"


def generated(pages: dict[str, str], rules: list[Rule]) -> dict[str, str]:
    """Returns the text that each page must have. A page without the marker is unchanged."""
    alarms = read_alarms()
    texts = {}
    for name, page in pages.items():
        if name == INDEX:
            lines = ["| Page | Alerts |", "|---|---|", *index_rows(pages)]
        else:
            lines = ["| Alert | Severity | First step (alarm) |", "|---|---|---|"]
            lines += [row for alert in sections(page) for row in alert_rows(alert, rules, alarms)]
        table = MARKER + "\n" + "\n".join(lines) + "\n"
        texts[name] = table.join(TABLE.split(page))
    return texts


def problems(pages: dict[str, str], rules: list[Rule]) -> Iterator[str]:
    """Yields a problem for each page whose table is missing or outdated."""
    for name, text in sorted(generated(pages, rules).items()):
        if MARKER not in text:
            yield f"docs/runbooks/{name}.md needs the line {MARKER.strip()}"
        elif text != pages[name]:
            yield f"docs/runbooks/{name}.md is outdated; run tests/alerts/runbook_tables.py"


def main() -> None:
    pages = {path.stem: path.read_text("utf-8") for path in FOLDER.glob("*.md")}
    groups = yaml.safe_load(RULES.read_text("utf-8"))["groups"]
    rules = [rule for group in groups for rule in group["rules"]]
    for name, text in generated(pages, rules).items():
        if text != pages[name]:  # a new modification time would reconfigure the build
            (FOLDER / f"{name}.md").write_text(text, "utf-8")


if __name__ == "__main__":
    main()
