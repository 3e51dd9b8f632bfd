#!/usr/bin/python3
"""Holds together what an operator is woken by: alert rules, metrics, runbooks, dashboards.

  check.py             says what is wrong, exit code 1 if anything is
  check.py --selftest  plants one mistake of each kind and sees it found

- promtool takes the rules, and every alert fires when tests/alerts/cases.yml says so, and not
  before, not otherwise, and not in a calm cluster.
- Every alert has a severity, and a runbook_url into a section of docs/operations.md.
- Metrics, labels and their values in rules and dashboards stand in docs/metrics.md, which a unit
  test (metrics_exporter_test.cc) holds against what the daemon serves.
"""

import glob
import json
import os
import re
import subprocess
import sys
import tempfile

import yaml

ROOT = os.path.realpath(os.path.join(os.path.dirname(__file__), "../.."))
RULES = "etc/prometheus/clusterd.rules.yml"
SEVERITIES = {"critical", "warning", "info"}
RUNBOOKS = "file:///usr/share/doc/clusterd/operations.html#"
STEP = 30  # seconds between two evaluations
LONG = 3 * 3600  # by then every alert has fired that would
# Labels that Prometheus adds, or that belong to a histogram.
FOREIGN_LABELS = {"instance", "job", "cluster", "le"}


def read(path):
    with open(os.path.join(ROOT, path), encoding="utf-8") as file:
        return file.read()


def anchors(manual):
    """The sections of a Markdown file, as a link names them."""
    heads = re.findall(r"^#+ (.+)$", manual, re.M)
    return {re.sub(r"[^a-z0-9 _-]", "", head.lower()).replace(" ", "-") for head in heads}


def documented(manual):
    """metric -> (labels, the text of its row), from the tables of docs/metrics.md."""
    rows = [line.split("|") for line in manual.splitlines() if line.startswith("| `clusterd_")]
    return {row[1].strip(" `"): (set(re.findall(r"`(\w+)`", row[3])), row[4]) for row in rows}


def check_expression(where, expression, metrics):
    """What an expression names that docs/metrics.md does not."""
    for name, selector in re.findall(r"\b(clusterd_\w+)(?:\{([^}]*)\})?", expression):
        known = metrics.get(name) or metrics.get(re.sub("_(bucket|sum|count)$", "", name))
        if known is None:
            yield f"{where}: there is no metric {name}"
            continue
        for label, value in re.findall(r'(\w+)\s*(?:=~|!~|!=|=)\s*"([^"]*)"', selector):
            if label in FOREIGN_LABELS:
                continue
            if label not in known[0]:
                yield f"{where}: {name} has no label {label}"
            for word in value.split("|"):
                if re.fullmatch(r"\w+", word) and f"`{word}`" not in known[1]:
                    yield f"{where}: {name} never has {label}={word}"


def check_rules(rules, cases, metrics, sections):
    """The parts of each alert."""
    alerts = [rule for rule in rules if "alert" in rule]
    for rule in rules:
        yield from check_expression(rule.get("alert", "rule"), rule["expr"], metrics)
    for alert in alerts:
        name = alert["alert"]
        if alert["labels"].get("severity") not in SEVERITIES:
            yield f"{name}: its severity is none of {sorted(SEVERITIES)}"
        link = alert["annotations"].get("runbook_url", "")
        if not link.startswith(RUNBOOKS) or link[len(RUNBOOKS):] not in sections:
            yield f"{name}: {link or 'no runbook_url'} is no section of docs/operations.md"
        if name not in cases:
            yield f"{name}: tests/alerts/cases.yml does not say when it fires"
    for name in cases.keys() - {alert["alert"] for alert in alerts}:
        yield f"tests/alerts/cases.yml: there is no alert {name}"


def seconds(text):
    return int(text[:-1]) * {"s": 1, "m": 60, "h": 3600}[text[-1]] if text else 0


def series(calm, changes):
    """promtool's input: the calm cluster with these changes, all with cluster="prod"."""
    found = []
    for name, value in {**calm, **changes}.items():
        if value is None:
            continue
        values = value if isinstance(value, str) else f"{value}x2000"
        found.append({"series": name.replace("{", '{cluster="prod",', 1), "values": values})
    return found


def expected(alert, case):
    labels = {"cluster": "prod", **case.get("labels", {}), **alert["labels"]}
    return {"exp_labels": {key: value for key, value in labels.items() if value is not None},
            "exp_annotations": {**alert["annotations"], "summary": case["summary"]}}


def promtool_tests(alerts, cases):
    calm = cases["calm"]
    quiet = [{"eval_time": f"{at}s", "alertname": alert["alert"], "exp_alerts": []}
             for alert in alerts for at in (60, 660, LONG)]
    tests = [{"interval": f"{STEP}s", "input_series": series(calm, {}), "alert_rule_test": quiet}]
    for alert in alerts:
        name = alert["alert"]
        case = cases["cases"][name]
        patience = seconds(alert.get("for", ""))
        # Rates need a while before they say anything.
        late = patience + (1200 if "[" in alert["expr"] else STEP)
        checks = [{"eval_time": f"{late}s", "alertname": name,
                   "exp_alerts": [expected(alert, case)]}]
        if patience > STEP:
            checks.append({"eval_time": f"{patience - STEP}s", "alertname": name, "exp_alerts": []})
        tests.append({"interval": f"{STEP}s", "input_series": series(calm, case["when"]),
                      "alert_rule_test": checks})
        tests.append({"interval": f"{STEP}s", "input_series": series(calm, case["not"]),
                      "alert_rule_test": [{"eval_time": f"{late}s", "alertname": name,
                                           "exp_alerts": []}]})
    return tests


def promtool(*words):
    """What it says if it is not content."""
    said = subprocess.run(["promtool", *words], text=True, capture_output=True, check=False)
    return (said.stdout + said.stderr).strip() if said.returncode else ""


def play(rules_text, cases):
    """Plays the cases against these rules."""
    rules = [rule for group in yaml.safe_load(rules_text)["groups"] for rule in group["rules"]]
    with tempfile.TemporaryDirectory() as folder:
        path = os.path.join(folder, "rules.yml")
        tests = os.path.join(folder, "tests.yml")
        with open(path, "w", encoding="utf-8") as file:
            file.write(rules_text)
        with open(tests, "w", encoding="utf-8") as file:
            json.dump({"rule_files": [path], "evaluation_interval": f"{STEP}s",
                       "tests": promtool_tests([r for r in rules if "alert" in r], cases)}, file)
        return promtool("check", "rules", path) or promtool("test", "rules", tests)


def panels(dashboard):
    """All panels, those in rows too."""
    for panel in dashboard.get("panels", []):
        yield panel
        yield from panels(panel)


def check_colours(where, panel, metrics):
    """Yields the reasons why a state timeline could draw a state in the wrong colour."""
    defaults = panel["fieldConfig"]["defaults"]
    # In this mode Grafana's state timeline replaces each value by its threshold step before it
    # applies the value mappings (prepareTimelineFields in Grafana's TimelineChart/utils.ts).
    if defaults["color"]["mode"] == "thresholds":
        yield f"{where}: the colour mode thresholds overrides the value mappings"
    drawn = {option["text"] for mapping in defaults["mappings"]
             for option in mapping["options"].values()}
    for target in panel["targets"]:
        for metric in set(re.findall(r"clusterd_\w+_(?:state|health)\b", target["expr"])):
            states = set(re.findall(r"`(\w+)`", metrics[metric][1])) if metric in metrics else set()
            for state in sorted(states - drawn):
                yield f"{where}: the state {state} of {metric} has no colour"


def check_instances(where, expression):
    """Yields a problem if a selector for the node n1 misses its targets or matches others."""
    targets = {"n1": True, "n1:9465": True, "n1.example.org:9465": True,
               "n10:9465": False, "n1-b:9465": False}
    for pattern in re.findall(r'instance=~"([^"]*\$node[^"]*)"', expression):
        for target, wanted in targets.items():
            if bool(re.fullmatch(pattern.replace("$node", "n1"), target)) != wanted:
                yield f"{where}: {pattern} {'misses' if wanted else 'matches'} {target} for n1"


def check_dashboard(name, dashboard, metrics):
    """A dashboard that shows what there is, each panel with a question and a unit of its own."""
    seen = set()
    for panel in panels(dashboard):
        where = f"{name}: {panel.get('title') or 'a panel without a title'}"
        if panel["id"] in seen:
            yield f"{where}: its id {panel['id']} is another one's"
        seen.add(panel["id"])
        if panel["type"] == "row":
            continue
        if not panel.get("description"):
            yield f"{where}: does not say what it answers"
        if not panel.get("targets"):
            yield f"{where}: shows nothing"
        for target in panel.get("targets", []):
            plain = re.sub(r"\$\w+", "*", target["expr"])
            yield from check_expression(where, plain, metrics)
            yield from check_instances(where, target["expr"])
        if panel["type"] == "state-timeline":
            yield from check_colours(where, panel, metrics)
    for variable in dashboard["templating"]["list"]:
        if variable["type"] == "query":
            yield from check_expression(f"{name}: variable {variable['name']}",
                                        variable["definition"], metrics)


def problems(rules_text, cases, operations, dashboards):
    """Everything that is wrong."""
    metrics = documented(read("docs/metrics.md"))
    rules = [rule for group in yaml.safe_load(rules_text)["groups"] for rule in group["rules"]]
    found = list(check_rules(rules, cases["cases"], metrics, anchors(operations)))
    for name, dashboard in dashboards.items():
        found += check_dashboard(name, dashboard, metrics)
    if not found:
        told = play(rules_text, cases)
        found += [told] if told else []
    return found


def selftest(rules_text, cases, operations, dashboards):
    """Each of these must be noticed."""
    first = next(iter(dashboards.values()))
    broken = json.loads(json.dumps(first).replace("clusterd_quorate", "clusterd_accurate"))
    mistakes = {
        "a metric that is not": (rules_text.replace("_armed", "_armored"), operations),
        "a label that is not": (rules_text.replace('{queue="stuck', '{heap="stuck'), operations),
        "a value that is not": (rules_text.replace('"condemned"', '"damned"'), operations),
        "a section that is not": (rules_text, operations.replace("## No quorum", "## Quorum")),
        "an alert for nothing": (rules_text.replace("|failed", "|failed|stopped"), operations),
        "an alert that never fires": (rules_text.replace("> 0.5", "> 50"), operations),
    }
    missed = [what for what, (rules, manual) in mistakes.items()
              if not problems(rules, cases, manual, {})]
    if not problems(rules_text, cases, operations, {"broken": broken}):
        missed.append("a dashboard with a metric that is not")
    return [f"not noticed: {what}" for what in missed]


def main():
    files = sorted(glob.glob(os.path.join(ROOT, "etc/grafana/*.json")))
    cases = yaml.safe_load(read("tests/alerts/cases.yml"))
    dashboards = {os.path.basename(path): json.loads(read(path)) for path in files}
    given = (read(RULES), cases, read("docs/operations.md"), dashboards)
    found = selftest(*given) if "--selftest" in sys.argv else problems(*given)
    if not files:
        found.append("there are no dashboards in etc/grafana")
    configuration = f"{ROOT}/etc/prometheus/prometheus.yml"
    found.append(promtool("check", "config", "--syntax-only", configuration))
    written = subprocess.run([f"{ROOT}/etc/grafana/generate.py", "--check"], text=True,
                             capture_output=True, check=False)
    found.append(written.stdout + written.stderr)
    found = [problem for problem in found if problem]
    print("\n".join(found) or "rules, metrics, runbooks and dashboards agree")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
