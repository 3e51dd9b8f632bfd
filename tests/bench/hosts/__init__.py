"""The rows and the targets of host_failures.py."""
