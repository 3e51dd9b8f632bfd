#!/usr/bin/python3
"""Tests fencing/contract/fence-contract with a fake fence agent. The agent either meets the
contract or has one fault, and exactly the expected clauses must be reported as broken.
"""

import os
import re
import subprocess
import sys
import tempfile

HERE = os.path.dirname(os.path.abspath(__file__))
PROGRAM = os.path.join(HERE, "../../fencing/contract/fence-contract")

AGENT = """#!/bin/sh
cd "$(dirname "$0")" || exit 1
read -r fault <fault
if [ "$1" = -o ]; then
  [ "$fault" = no_metadata ] || cat metadata
  exit 0
fi
while IFS== read -r key value; do
  case $key in
    action) action=$value ;;
    ip) ip=$value ;;
    plug) plug=$value ;;
    password) password=$value ;;
  esac
done
[ "$fault" != slow ] || sleep 60
if [ "$password" != right ] && [ "$fault" != ignores_password ]; then echo "denied"; exit 1; fi
if [ "$ip" != here ]; then
  [ "$fault" != off_if_unreachable ] || { echo "Status: OFF"; exit 2; }
  exit 1
fi
if [ "$plug" != 1 ]; then
  [ "$fault" != off_if_missing ] || { echo "Status: OFF"; exit 2; }
  exit 1
fi
case $action in
  status)
    if [ -e power ]; then echo "Status: ON"; exit 0; fi
    echo "Status: OFF"
    exit 2 ;;
  off)
    if [ ! -e power ] && [ "$fault" = not_idempotent ]; then exit 1; fi
    [ "$fault" = ignores_off ] || rm -f power ;;
  on) touch power ;;
esac
"""

METADATA = """<resource-agent name="fence_fake">
  <parameters>
    <parameter name="ip"/><parameter name="plug"/><parameter name="password"/>
  </parameters>
  <actions><action name="on"/><action name="off"/><action name="status"/></actions>
</resource-agent>
"""

# The checks that must fail for each fault of the agent.
FAILURES = {
    "none": [],
    "no_metadata": ["the metadata lists the required options and actions"],
    "slow": ["a running host is reported as on"],
    "ignores_password": ["a wrong password gives no status", "`off` with a wrong password fails",
                         "the host is still reported as on"],
    "off_if_unreachable": ["an unused address gives no status"],
    "off_if_missing": ["a missing plug is not reported as off"],
    "ignores_off": ["the host is then reported as off"],
    "not_idempotent": ["`off` succeeds if the host is already off"],
}


def write(folder, name, text):
    with open(os.path.join(folder, name), "w", encoding="ascii") as file:
        file.write(text)


def run_contract(folder, fault):
    """Returns the exit code and the checks that failed."""
    write(folder, "fault", fault + "\n")
    write(folder, "power", "")
    agent = os.path.join(folder, "fence_fake")
    run = subprocess.run([PROGRAM, "--switch-off", "--timeout", "5", agent, "ip=here", "plug=1"],
                         input="password=right\n", capture_output=True, text=True, timeout=60,
                         check=False)
    print(f"--- {fault}\n{run.stdout}{run.stderr}", end="")
    return run.returncode, re.findall(r"^FAILED (.*?): ", run.stdout, re.M)


def main():
    failed = False
    with tempfile.TemporaryDirectory(prefix="fence-contract-") as folder:
        write(folder, "fence_fake", AGENT)
        os.chmod(os.path.join(folder, "fence_fake"), 0o755)
        write(folder, "metadata", METADATA)
        for fault, failures in FAILURES.items():
            expected = (1 if failures else 0, failures)
            actual = run_contract(folder, fault)
            if actual != expected:
                print(f"FAILED: {fault}: got {actual}, expected {expected}")
                failed = True
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
