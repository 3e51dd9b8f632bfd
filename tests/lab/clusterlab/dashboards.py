"""Runs the queries of the dashboards in etc/grafana, for tests/web/dashboards.mjs to draw."""

import glob
import json
import os
import re

from .topology import REPOSITORY

STEP = 1.0  # seconds between two points


def filled(monitoring, begin, end, chosen):
    """Returns every dashboard with the series of its panels between two Unix times. `chosen` maps
    the names of dashboard variables to values."""
    dashboards = []
    for path in sorted(glob.glob(os.path.join(REPOSITORY, "etc/grafana/*.json"))):
        with open(path, encoding="utf-8") as file:
            dashboard = json.load(file)
        dashboards.append({
            "name": os.path.basename(path).removesuffix(".json"),
            "title": dashboard["title"],
            "begin": begin, "end": end,
            "panels": [dict(panel, series=_series(monitoring, panel, begin, end, chosen))
                       for panel in dashboard["panels"]]})
    return dashboards


def _series(monitoring, panel, begin, end, chosen):
    found = []
    for target in panel["targets"]:
        expression = re.sub(r"\$(\w+)", lambda name: chosen[name[1]], target["expr"])
        for labels, points in monitoring.points(expression, begin, end,
                                                None if target["instant"] else STEP):
            name = re.sub(r"{{(\w+)}}", lambda label, of=labels: of.get(label[1], ""),
                          target.get("legendFormat", ""))
            found.append({"name": name,
                          # Ratios are NaN while there are no observations.
                          "points": [[at, float(value) if value != "NaN" else None]
                                     for at, value in points]})
    return found
