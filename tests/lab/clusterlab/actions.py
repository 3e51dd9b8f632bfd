"""Sends actions to the HTTP API of a node, over its loopback interface."""

import json

from . import configs, view
from .system import LabError, write_file
from .wait import wait_until

TASK_TIMEOUT = 300.0


def configure(node):
    """Sets `web_actions` for the next start of the node's daemon."""
    write_file(node.disk("/etc/clusterd/clusterd.yaml"),
               configs.CLUSTERD_YAML + "web_actions: true\n")


def enable(cluster, name):
    """Restarts the node's daemon with `web_actions`. The cluster must be initialized."""
    configure(cluster.node(name))
    cluster.node(name).kill_service("clusterd")
    view.wait_online(cluster)


class Client:
    """Creates a token, by default named after its role, and uses it on one node."""

    def __init__(self, cluster, name, role, token_name=None, options=()):
        self._node = cluster.node(name)
        self._token = cluster.ctl(name, "token", "create", token_name or role, "--role", role,
                                  *options).strip()

    def _request(self, path, *options):
        output = self._node.run(
            ["curl", "-sS", "--noproxy", "*", "-H", "@-", "-w", "%{http_code}", *options,
             f"http://127.0.0.1:{configs.WEB_PORT}/api/v1/{path}"],
            stdin_text=f"Authorization: Bearer {self._token}", timeout=TASK_TIMEOUT).stdout
        return int(output[-3:]), output[:-3]

    def get(self, path):
        """Returns the status and the text of the response. `path` is relative to /api/v1/."""
        return self._request(path)

    def post(self, path, **body):
        """Returns the status and the text of the response. `path` is relative to /api/v1/."""
        return self._request(path, "-d", json.dumps(body))

    def run(self, path, result="succeeded", **body):
        """Returns the action's task once it has ended. Raises LabError for another `result`."""
        status, text = self.post(path, **body)
        if status != 202 or not json.loads(text)["task"]:
            raise LabError(f"{path} has returned no task: {status} {text}")
        task = {}

        def has_ended():
            found, listed = self._request(f"tasks/{json.loads(text)['task']}")
            if found != 200:
                raise LabError(f"the task of {path} is unknown: {found} {listed}")
            task.update(json.loads(listed)["tasks"][0])
            return task["ended"]
        wait_until(has_ended, TASK_TIMEOUT, f"the task of {path} ends", 0.5)
        if task["result"] != result:
            raise LabError(f"the task of {path} has not {result}: {task}")
        return task
