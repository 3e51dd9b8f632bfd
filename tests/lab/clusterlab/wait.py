"""Polls conditions with a deadline. Use these functions instead of sleeping for a result."""

import time

POLL_INTERVAL = 0.05
MAX_POLL_INTERVAL = 0.25


class WaitTimeout(Exception):
    """A condition did not become true in time, or did not stay true."""


class NoLongerTrue(WaitTimeout):
    """A condition did not stay true. Unlike a timeout, a slow machine does not explain that."""


def wait_until(condition, deadline, what=None, interval=None):
    """Calls `condition()` until it returns a true value. Returns the elapsed seconds.

    After `deadline` seconds, raises WaitTimeout with `what` and the last value. Exceptions from
    `condition` are not caught. Without `interval`, the pause between two calls grows with their
    duration, so that a condition that starts programs leaves the processor to the lab.
    """
    begin = time.monotonic()
    while True:
        called = time.monotonic()
        value = condition()
        waited = time.monotonic() - begin
        if value:
            return waited
        if waited > deadline:
            what = what or getattr(condition, "__doc__", None) or "condition"
            raise WaitTimeout(f"{what}: timed out after {deadline:g} s (last value: {value!r})")
        pause = min(max(POLL_INTERVAL, 5 * (time.monotonic() - called)), MAX_POLL_INTERVAL)
        time.sleep(pause if interval is None else interval)


def holds_for(condition, seconds, what=None, interval=POLL_INTERVAL):
    """Raises NoLongerTrue unless `condition()` stays true for `seconds`."""
    begin = time.monotonic()
    while time.monotonic() - begin < seconds:
        value = condition()
        if not value:
            raise NoLongerTrue(
                f"{what or 'condition'}: no longer true after {time.monotonic() - begin:.1f} s"
                f" (last value: {value!r})"
            )
        time.sleep(interval)
