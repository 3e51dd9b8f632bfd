"""Runs the queries of the dashboards in etc/grafana against a real Prometheus."""

import glob
import json
import os
import re

from .topology import REPOSITORY

STEP = 1.0  # seconds between two points


def filled(monitoring, begin, end, chosen):
    """Returns the name and the panels of every dashboard. The key `series` of a panel has a list of
    values for each series between two Unix times. `chosen` maps dashboard variables to values."""
    dashboards = []
    for path in sorted(glob.glob(os.path.join(REPOSITORY, "etc/grafana/*.json"))):
        with open(path, encoding="utf-8") as file:
            dashboard = json.load(file)
        dashboards.append({
            "name": os.path.basename(path).removesuffix(".json"),
            "panels": [dict(panel, series=_series(monitoring, panel, begin, end, chosen))
                       for panel in dashboard["panels"]]})
    return dashboards


def _series(monitoring, panel, begin, end, chosen):
    found = []
    for target in panel["targets"]:
        expression = re.sub(r"\$(\w+)", lambda name: chosen[name[1]], target["expr"])
        step = None if target["instant"] else STEP
        found += [[float(value) for _, value in points]
                  for _, points in monitoring.points(expression, begin, end, step)]
    return found
