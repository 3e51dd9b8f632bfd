#!/usr/bin/python3
# ctest: full timeout=1500
"""A short run of random_faults.py with two sites, whose schedule has every kind of step."""

import sys

sys.dont_write_bytecode = True

import random_faults  # noqa: E402

if __name__ == "__main__":
    sys.argv[1:1] = ["--sites", "2", "--faults", "30", "--seed", "347"]
    random_faults.main()
