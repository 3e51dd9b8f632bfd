"""`launcher.py SECONDS FOLDER PROGRAM...` runs a program inside a node, and prints a JSON object
with what it has used.

The usage of nsenter would include its own processor time, and the peak memory of the benchmark
from which it was forked.
"""

import json
import os
import resource
import select
import subprocess
import sys
import tempfile
import time

TIMED_OUT = 124  # as in timeout(1)
TAIL = 600


def main(seconds: str, folder: str, *argv: str) -> None:
    with tempfile.TemporaryFile() as output:
        begin = time.monotonic()
        with subprocess.Popen(argv, cwd=folder, stdout=output, stderr=output) as process:
            # Popen.wait() with a timeout polls, which would blur the elapsed time.
            ended, _, _ = select.select([os.pidfd_open(process.pid)], [], [], float(seconds))
            elapsed = time.monotonic() - begin
            if not ended:
                process.kill()
        size = output.seek(0, os.SEEK_END)
        output.seek(max(0, size - TAIL))
        tail = output.read().decode(errors="replace")
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    print(json.dumps({"code": process.returncode if ended else TIMED_OUT, "elapsed": elapsed,
                      "processor": usage.ru_utime + usage.ru_stime, "output": size, "tail": tail,
                      "memory": 1024 * usage.ru_maxrss}))


if __name__ == "__main__":
    main(*sys.argv[1:])
