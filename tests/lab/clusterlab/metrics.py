"""Parses the Prometheus text exposition format."""

import re

_SAMPLE = re.compile(r"^([a-zA-Z_:][a-zA-Z0-9_:]*)(?:\{(.*)\})?\s+(\S+)")
_LABEL = re.compile(r'([a-zA-Z_][a-zA-Z0-9_]*)="((?:[^"\\]|\\.)*)"')


class Metrics:
    """The samples of one scrape."""

    def __init__(self, page):
        self.samples = []  # (name, labels as a dict, value)
        for line in page.splitlines():
            sample = _SAMPLE.match(line)
            if sample:
                labels = dict(_LABEL.findall(sample[2] or ""))
                self.samples.append((sample[1], labels, float(sample[3])))

    def all(self, name, **labels):
        """Returns (labels, value) for each sample with this name and at least these labels."""
        return [(found, value) for sample, found, value in self.samples
                if sample == name and labels.items() <= found.items()]

    def value(self, name, **labels):
        """Returns the sum of the matching samples, or None if none matches."""
        matching = [value for _, value in self.all(name, **labels)]
        return sum(matching) if matching else None
