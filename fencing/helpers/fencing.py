"""Keeps the secrets of fence agents out of process arguments, which every local user can read.

The agents import this module instead of their library of the same name (agent_library.py), and get
that library with two functions replaced: those with which they run ipmitool and Net-SNMP. There the
secrets are final, whichever option, alias or script has provided them.
"""

import os
import re
import shlex
import sys
from typing import Any

from agent_library import load_library

LIBRARY = load_library(__name__)
RUN_COMMAND = LIBRARY.run_command
FRUN = LIBRARY.frun

IPMITOOL = "/usr/bin/ipmitool"
SNMP_DIRECTIVES = {"-c": "defCommunity", "-u": "defSecurityName", "-A": "defAuthPassphrase",
                   "-X": "defPrivPassphrase"}
# SNMPCONFPATH replaces Net-SNMP's own directories. The last one takes precedence.
SNMP_DIRECTORIES = ["/etc/snmp", "/usr/share/snmp", os.path.expanduser("~/.snmp"),
                    os.path.dirname(os.path.realpath(__file__))]
SNMP_LACKS_CREDENTIALS = re.compile(r"^(\w+: )?No (community name|securityName) specified", re.M)


def replace_input(content: bytes) -> None:
    """Makes an anonymous file with `content` the standard input of this process."""
    with open(os.memfd_create("input"), "w+b") as file:
        file.write(content)
        file.seek(0)
        os.dup2(file.fileno(), 0)


def last_index(words: list[str], flag: str) -> int:
    """Returns the position of an option that has a value, or -1. Earlier words may be values."""
    return max((at for at, word in enumerate(words[:-1]) if word == flag), default=-1)


def run_command(options: dict[str, Any], command: str, timeout: Any = None,
                env: dict[str, str] | None = None, log_command: str | None = None) -> Any:
    """Runs a command. ipmitool gets its secrets both at its prompts and in its environment,
    because sudo discards the environment, and a wrapper script may consume the input."""
    if "--ipmitool-path" not in options:
        return RUN_COMMAND(options, command, timeout, env, log_command)
    words = shlex.split(command)
    environment = dict(os.environ if env is None else env)
    answers = []
    # The key follows the password, both in the agent's command and at the prompts.
    at = last_index(words, "-y") if "--hexadecimal-kg" in options else -1
    if at >= 0:
        if not re.fullmatch(r"([0-9a-fA-F]{2}){1,20}", words[at + 1]):
            LIBRARY.fail_usage("Failed: hexadecimal_kg must have 1 to 20 pairs of hex digits")
        key = bytes.fromhex(words[at + 1]).rstrip(b"\0")  # ipmitool pads it again
        prompts = b"\n" not in key
        # Only the argument can have a zero byte, or take a line feed through another program.
        if b"\0" not in key and (prompts or words[0] == IPMITOOL):
            words[at:at + 2] = ["-Y", "-K"] if prompts else ["-K"]
            environment["IPMI_KGKEY"] = os.fsdecode(key)
            answers = [key] if prompts else []
    password = options.get("--password", "")
    for at in range(len(words) - 1):
        if password and words[at:at + 2] == ["-P", password]:
            words[at:at + 2] = ["-a", "-E"]
            environment["IPMI_PASSWORD"] = password
            answers.insert(0, os.fsencode(password))
            break
    if answers:
        replace_input(b"".join(answer + b"\n" for answer in answers))
    return RUN_COMMAND(options, shlex.join(words), timeout, environment, log_command)


def split_snmp_command(command: str) -> tuple[list[str], str]:
    """Returns the words without the credentials, and these as lines of snmp.conf."""
    words = LIBRARY.pexpect.split_command_line(command)
    at = words.index("-Oeqn") + 1
    settings = ""
    while re.fullmatch(r"-[A-Za-z]", words[at]):
        flag, value = words[at:at + 2]
        if flag not in SNMP_DIRECTIVES or not value:
            at += 2
            continue
        if "\n" in value:
            LIBRARY.fail_usage("Failed: an SNMP password has more than one line")
        escaped = value.replace("\\", "\\\\").replace('"', '\\"')
        settings += f'{SNMP_DIRECTIVES[flag]} "{escaped}"\n'
        del words[at:at + 2]
    return words, settings


def frun(command: str, timeout: Any = 30, withexitstatus: bool = False, *arguments: Any,
         **keywords: Any) -> Any:
    """Runs a command on a terminal. Net-SNMP gets its credentials through snmp.conf."""
    if " -m '' -Oeqn " not in command or not withexitstatus:
        return FRUN(command, timeout, withexitstatus, *arguments, **keywords)
    words, settings = split_snmp_command(command)
    output, status = FRUN(shlex.join(words), timeout, True,
                          env={**os.environ, "SNMPCONFPATH": ":".join(SNMP_DIRECTORIES)},
                          preexec_fn=lambda: replace_input(os.fsencode(settings)))
    # A declared wrapper has discarded the environment or the input. Its fence must still work.
    if status and settings and SNMP_LACKS_CREDENTIALS.search(output):
        return FRUN(command, timeout, True)
    return output, status


LIBRARY.run_command = run_command
LIBRARY.frun = frun
sys.modules[__name__] = LIBRARY
