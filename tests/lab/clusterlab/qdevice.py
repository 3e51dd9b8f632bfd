"""The quorum device: a corosync-qnetd on the switch, which every node reaches on link c.

By default it adds one vote (algorithm ffsplit). Two of four nodes then stay quorate if the others
fail one at a time, and the half with the lowest node id wins an even split. With `last_host`, it
has one vote fewer than there are nodes (algorithm lms), so a single node stays quorate.
"""

import os

from . import network
from .system import load_process, save_process, spawn_detached
from .topology import QNETD_ADDRESS

PORT = 5403


class QuorumDevice:
    """Starts and stops corosync-qnetd."""

    def __init__(self, topology):
        self._topology = topology
        self._directory = os.path.join(topology.directory, "qnetd")

    @property
    def running(self):
        return load_process(self._pid_file) is not None

    def start(self):
        if self.running:
            return
        os.makedirs(self._directory, exist_ok=True)
        # qnetd needs a private /run, because its lock file and socket have fixed paths.
        script = ("mount -t tmpfs tmpfs /run && mkdir /run/corosync-qnetd && exec corosync-qnetd"
                  f" -f -s off -l {QNETD_ADDRESS} -p {PORT}")
        process = spawn_detached(
            [*network.enter(self._topology.switch_namespace), "unshare", "--mount", "sh", "-c",
             script],
            log=os.path.join(self._directory, "qnetd.log"),
        )
        save_process(self._pid_file, process)

    def stop(self):
        process = load_process(self._pid_file)
        if process:
            process.kill()

    @property
    def _pid_file(self):
        return os.path.join(self._directory, "qnetd.pid")
