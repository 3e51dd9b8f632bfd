#!/usr/bin/python3
"""Generates Alertmanager's inhibit rules from the causes in the table of alarms.

  inhibit.py   rewrites the end of etc/prometheus/alertmanager.yml

check.py fails if that file is outdated. A warning never inhibits a critical alert.
"""

import pathlib
import re

ROOT = pathlib.Path(__file__).resolve().parents[2]
CONFIGURATION = ROOT / "etc/prometheus/alertmanager.yml"
MARKER = "# tests/alerts/inhibit.py generates the rest of this file from the table of alarms.\n"


def read_causes():
    """Returns the rows as (cause, equal label, [effect], LABEL=VALUES of the effect, code of the
    cause), and the severities of each runbook. All but the cause and the effects may be empty."""
    text = (ROOT / "clusterd/notices/alarms.cc").read_text()
    severities = {}
    for severity, runbook in re.findall(r'\{"\w+",\s+(warning|critical),\s+"(\w+)"', text):
        severities.setdefault(runbook, set()).add(severity)
    table = re.search(r"kCauses\[\] = \{\n(.*?)\n\};", text, re.S)[1]
    rows = [[*re.findall(r'"([^"]*)"', row), "", ""]
            for row in re.findall(r"\{(.*?)\}", table, re.S)]
    return [(cause, equal, effects.split("|"), only, code)
            for cause, equal, effects, only, code, *_ in rows], severities


def inhibit_rules():
    """Yields each rule as (source matchers, target matchers, equal labels)."""
    rows, severities = read_causes()
    for cause, equal, effects, only, code in rows:
        # Alertmanager takes a label that both alerts lack for equal.
        source = [f'alertname="Clusterd{cause}"', *([f'{equal}!=""'] if equal else [])]
        target = [f'alertname=~"Clusterd({"|".join(effects)})"']
        if code:
            source.append(f'code="{code}"')
        if only:
            target.append('{}=~"{}"'.format(*only.split("=")))
        labels = ["cluster", *([equal] if equal else [])]
        inhibited = set().union(*(severities.get(one, ()) for one in effects))
        if severities[cause] == {"critical"} or inhibited == {"warning"}:
            yield source, target, labels
            continue
        if "critical" in severities[cause]:
            yield [*source, 'severity="critical"'], target, labels
        if "warning" in inhibited:
            yield source, [*target, 'severity="warning"'], labels


def configuration():
    """Returns the text that the file must have."""
    text = CONFIGURATION.read_text().partition(MARKER)[0] + MARKER + "inhibit_rules:\n"
    for source, target, labels in inhibit_rules():
        text += (f"  - source_matchers: {source}\n    target_matchers: {target}\n"
                 f"    equal: [{', '.join(labels)}]\n")
    return text


def problems(alerts):
    """Yields the reasons why the file would not inhibit these alerting rules as intended."""
    if CONFIGURATION.read_text() != configuration():
        yield f"{CONFIGURATION.name} is outdated; run tests/alerts/inhibit.py"
    for cause, equal, effects, only, _ in read_causes()[0]:
        needed = [(cause, equal), *((one, label) for one in effects
                                    for label in (equal, only.partition("=")[0]))]
        for name, label in needed:
            rules = [alert for alert in alerts if alert["alert"] == f"Clusterd{name}"]
            if not rules:
                yield f"the table of causes names Clusterd{name}, which is no alert"
            removal = rf"without \([^)]*\b{label}\b"
            if label and any(re.search(removal, rule["expr"]) for rule in rules):
                yield f"Clusterd{name} removes the label {label}, which an inhibit rule needs"


if __name__ == "__main__":
    CONFIGURATION.write_text(configuration())
