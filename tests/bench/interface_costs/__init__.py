"""The parts of tests/bench/interfaces.py."""
