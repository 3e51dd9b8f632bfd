"""Loads a library of the fence agents that a module in this directory hides.

clusterd puts this directory first into the PYTHONPATH of every agent.
"""

import importlib.machinery
import importlib.util
import os
import sys
from typing import Any


def load_library(name: str) -> Any:
    """Returns the agents' own module `name`. Raises ImportError if it is not installed."""
    here = os.path.dirname(os.path.realpath(__file__))
    others = [folder for folder in sys.path if os.path.realpath(folder) != here]
    spec = importlib.machinery.PathFinder.find_spec(name, others)
    if spec is None or spec.loader is None:
        raise ImportError(f"the fence agents' library {name} is not installed")
    library = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(library)
    return library
