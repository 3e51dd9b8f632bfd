"""Keeps the SNMP fence agents from mistaking an unknown outlet for one that is off (R17).

These agents report every reply other than "on" as "off", including "unknown" and "no such
instance", and then skip the command to switch off. clusterd puts this directory first into the
PYTHONPATH of every agent, so they import this module instead of the library of the same name. It
extends that library's client, which is the last place that has the device's reply.

The agents' `verbose` would show the reply too, but it also sends the credentials to syslog.
"""

from typing import Any

from agent_library import load_library

__all__ = ["FencingSnmp"]

# The tables of power states below iso.org.dod.internet.private.enterprises, each with the value for
# "on" and those for "off".
ENTERPRISES = ".1.3.6.1.4.1."
POWER_STATES = {
    "2.3.51.2.22.1.5.1.1.4.": ("1", {"0"}),  # IBM BladeCenter
    "2.6.223.8.2.2.1.11.": ("1", {"0"}),  # IBM iPDU
    "318.1.1.4.4.2.1.3.": ("1", {"2"}),  # APC MasterSwitch
    "318.1.1.6.7.1.1.5.": ("1", {"2"}),  # APC MasterSwitch Plus
    "318.1.1.12.3.5.1.1.4.": ("1", {"2"}),  # APC rack PDU
    "343.2.19.1.2.10.202.1.1.6.": ("2", {"0", "1"}),  # Intel Modular Server; 1 is standby
    "476.1.42.3.8.50.20.1.95.": ("2", {"1"}),  # Emerson
    "850.1.1.3.2.3.3.1.1.4.": ("2", {"1"}),  # Tripp Lite LX
    "850.10.2.3.5.1.2.": ("2", {"1"}),  # Tripp Lite
}

LIBRARY = load_library(__name__)


def __getattr__(name: str) -> Any:
    return getattr(LIBRARY, name)


class FencingSnmp(LIBRARY.FencingSnmp):  # type: ignore[misc,name-defined]
    """An SNMP client that passes on only definite power states."""

    def get(self, oid: str, *arguments: Any, **keywords: Any) -> Any:
        """Returns the OID and its value. Ends the agent if `status` finds an unknown state."""
        reply = super().get(oid, *arguments, **keywords)
        value = reply[-1].strip()
        for table, (on, off) in POWER_STATES.items():
            if not oid.startswith(ENTERPRISES + table) or value == on or value in off:
                continue
            # A command is sent, and awaited, as long as the outlet seems to be in the other state.
            if self.options["--action"] == "off":
                return [oid, on]
            if self.options["--action"] != "on":
                LIBRARY.fail_usage(
                    f"Failed: the state of plug {self.options['--plug']} is unknown: {value}")
        return reply
