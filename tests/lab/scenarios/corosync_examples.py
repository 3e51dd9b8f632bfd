#!/usr/bin/python3
# ctest: full
"""Corosync accepts the example configurations in etc/corosync, and rejects an invalid one.

This test needs no lab, because `corosync -t` only checks a file. Corosync requires an
authentication key, so each example is copied with a `keyfile` that names a temporary one.
"""

import glob
import os
import secrets
import subprocess
import sys
import tempfile

sys.dont_write_bytecode = True
EXAMPLES = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../../etc/corosync/*.conf")


def main():
    failed = 0
    with tempfile.TemporaryDirectory() as folder:
        key = os.path.join(folder, "authkey")
        with open(key, "wb") as file:
            file.write(secrets.token_bytes(256))
        paths = sorted(glob.glob(EXAMPLES))
        if not paths:
            sys.exit("no example was found")
        for path in paths:
            with open(path, encoding="utf-8") as file:
                text = file.read().replace("totem {\n", f"totem {{\n    keyfile: {key}\n", 1)
            valid_accepted = is_accepted(folder, text)
            # Negative control: a duplicate node id must be rejected.
            invalid_accepted = is_accepted(folder, text.replace("nodeid: 2", "nodeid: 1", 1))
            print(f"{os.path.basename(path)}: {'accepted' if valid_accepted else 'REJECTED'}; "
                  f"with a duplicate id: {'ACCEPTED' if invalid_accepted else 'rejected'}")
            failed += not valid_accepted or invalid_accepted
    print("FAILED" if failed else "passed")
    return 1 if failed else 0


def is_accepted(folder, text):
    path = os.path.join(folder, "corosync.conf")
    with open(path, "w", encoding="utf-8") as file:
        file.write(text)
    result = subprocess.run(["corosync", "-t", "-c", path], capture_output=True, text=True,
                            check=False, timeout=30)
    return result.returncode == 0


if __name__ == "__main__":
    sys.exit(main())
