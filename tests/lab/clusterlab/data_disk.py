"""The second disk of an emulated host. A test can make it fail, and read it past the host."""

import json
import socket

from .system import LabError

SIZE = 512 << 20
DEVICE = "/dev/vdb"
NVME = "nvme"  # the name of the disk that plug_4kn_disk() adds
BROKEN = {"node-name": "broken", "driver": "blkdebug", "image": {"driver": "null-co", "size": SIZE},
          "inject-error": [{"event": f"{kind}_aio", "iotype": kind} for kind in ("read", "write")]}


class DataDisk:
    """The disk of the host whose files are in `directory`. Offsets and lengths are in bytes."""

    def __init__(self, directory, name="data"):
        self._directory = directory
        self._path = f"{directory}/{name}.raw"
        self._monitor = f"{directory}/qmp"

    def qemu_arguments(self):
        sound = {"node-name": "sound", "driver": "file", "filename": self._path,
                 "cache": {"no-flush": True}}
        return [*(word for node in (sound, BROKEN, _disk_on("sound"))
                  for word in ("-blockdev", json.dumps(node))),
                # The high slot keeps the name vda for the root disk.
                "-device", "virtio-blk-pci,drive=data,werror=report,addr=0x1f",
                "-qmp", f"unix:{self._monitor},server=on,wait=off"]

    def replace(self, content=b""):
        """Leaves only `content` on the disk. The host must be off, or the disk must have failed."""
        with open(self._path, "wb") as file:
            file.write(content)
            file.truncate(SIZE)

    def fail(self):
        """Fails every read and write until `repair` or the next boot. The data is kept."""
        self._switch_to("broken")

    def repair(self):
        self._switch_to("sound")

    def read(self, offset, length):
        with open(self._path, "rb") as file:
            file.seek(offset)
            return file.read(length)

    def write(self, offset, data):
        with open(self._path, "r+b") as file:
            file.seek(offset)
            file.write(data)

    def plug_4kn_disk(self):
        """Gives the running host an empty NVMe disk with 4096-byte sectors, until it is powered
        off. That disk cannot be made to fail."""
        disk = DataDisk(self._directory, NVME)
        disk.replace()
        self._execute("blockdev-add", {"node-name": "nvme", "driver": "file",
                                       "filename": disk._path, "cache": {"no-flush": True}})
        self._execute("device_add", {"driver": "nvme", "drive": "nvme", "serial": "lab",
                                     "logical_block_size": 4096, "physical_block_size": 4096})

    def _switch_to(self, node):
        self._execute("blockdev-reopen", {"options": [_disk_on(node)]})

    def _execute(self, *request):
        with socket.socket(socket.AF_UNIX) as monitor, monitor.makefile() as lines:
            monitor.settimeout(60)
            monitor.connect(self._monitor)
            replies = (reply for reply in map(json.loads, lines)
                       if "return" in reply or "error" in reply)
            for command, arguments in (("qmp_capabilities", {}), request):
                monitor.sendall(json.dumps({"execute": command, "arguments": arguments}).encode())
                if "error" in (reply := next(replies)):
                    raise LabError(f"{command} has failed for {self._path}: {reply}")


def _disk_on(node):
    return {"node-name": "data", "driver": "raw", "file": node}
