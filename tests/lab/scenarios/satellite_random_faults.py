#!/usr/bin/python3
# ctest: full timeout=3600
"""random_faults.py with three voters and three satellites. `--faults COUNT` shortens the run."""

import sys

sys.dont_write_bytecode = True

import random_faults  # noqa: E402

if __name__ == "__main__":
    sys.argv[1:1] = ["--satellites", "3", "--faults", "200"]
    random_faults.main()
