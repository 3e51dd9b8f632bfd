"""A client outside the nodes, which reaches them with the real ssh."""

import json
import os
import shlex
import subprocess

from .cluster import Reply
from .system import write_file
from .wait import wait_until

PROGRAMS = {"dropbear": "dropbear-bin", "ssh": "openssh-client"}


class Workstation:
    """A machine without a daemon, from which ssh reaches n2 under that name."""

    def __init__(self, cluster, folder):
        self.folder, node = folder, cluster.node("n2")
        self.home = f"{cluster.topology.directory}/ssh-home"
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", f"{folder}/key"],
                       check=True)
        with open(f"{folder}/key.pub", encoding="utf-8") as key:
            write_file(f"{self.home}/.ssh/authorized_keys", key.read())
        write_file(f"{self.home}/passwd", f"root:x:0:0::{self.home}:/bin/bash\n")
        node.run(["dropbearkey", "-t", "ed25519", "-f", f"{self.home}/host_key"])
        self._proxies = dict.fromkeys(["down", *cluster.nodes], "false")
        self._servers = set()
        write_file(f"{folder}/ssh", f'#!/bin/sh\nexec /usr/bin/ssh -F {folder}/ssh_config "$@"\n')
        os.chmod(f"{folder}/ssh", 0o755)
        self.bin = cluster.topology.bin_directory
        self.login_script(f"PATH={self.bin}:/usr/sbin:/usr/bin")
        self.environment = {"PATH": f"{folder}:{self.bin}:/usr/bin", "HOME": folder,
                            "LC_ALL": "C.UTF-8", "ANSIBLE_REMOTE_TMP": folder, "TERM": "xterm"}
        self.connect("n2", node)

    def connect(self, name, node):
        """Makes ssh reach `node` under `name`."""
        if node.name not in self._servers:
            self._servers.add(node.name)
            node.popen(
                ["env", f"BASH_ENV={self.home}/.bashrc", "unshare", "-m", "sh", "-c",
                 f"mount --bind {self.home}/passwd /etc/passwd && exec "
                 f"dropbear -F -E -e -s -p 127.0.0.1:2222 -r {self.home}/host_key"],
                stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self._proxies[name] = shlex.join([*node.enter(), "busybox", "nc", "127.0.0.1", "2222"])
        hosts = "".join(f"Host {host}\nProxyCommand {proxy}\n"
                        for host, proxy in self._proxies.items())
        write_file(f"{self.folder}/ssh_config",
                   f"{hosts}Host *\nIdentityFile {self.folder}/key\nStrictHostKeyChecking no\n"
                   "UserKnownHostsFile /dev/null\n")
        wait_until(lambda: self.run("ssh", name, "true").returncode == 0, 20.0, "ssh logs in")

    def login_script(self, text):
        write_file(f"{self.home}/.bashrc", text + "\n")

    def run(self, *argv, stdin_text=""):
        return subprocess.run(argv, env=self.environment, cwd=self.folder, input=stdin_text,
                              capture_output=True, text=True, timeout=240, check=False)

    def ctl(self, *words, host="n2"):
        result = self.run("clusterctl", "--json", f"--host={host}", *words)
        documents = [json.loads(line) for line in result.stdout.splitlines()]
        return Reply(result.returncode, documents, result.stderr)
