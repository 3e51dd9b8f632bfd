"""A guest for emulated hosts, where Linux would take many minutes to boot.

It boots from its disk and writes two numbered, flushed records a second (boot_sector.s). It also
sends pulses: "@" when it boots, and then the alphabet over and over. Acknowledgements and pulses
leave through the serial ports of the host, into files that all hosts share. A second running copy
therefore breaks the order of the letters, even if its writes are held.
"""

import itertools
import pathlib
import tempfile

from . import bare_guest, hosts
from .guests import disk_element
from .records import SUFFIX, Records
from .scenario import expect
from .system import run

PROGRAMS = {"as": "binutils", "ld": "binutils"}
SOURCE = pathlib.Path(__file__).parents[1] / "boot_sector.s"
SECTOR = 512
RECORDS_END = 8 << 20  # a test may use the rest of the disk
WRITER = hosts.SERIAL_FILES[0].removesuffix(SUFFIX)  # the guest's name in SectorRecords
PORTS = "".join(f"<serial type='dev'><source path='/dev/ttyS{port + 1}'/>"
                f"<target port='{port}'/></serial>" for port in range(2))


def write_image(path, source=SOURCE, **symbols):
    """Writes the boot sector, which needs a disk that is otherwise zero. `symbols` are numbers for
    the assembler."""
    with tempfile.NamedTemporaryFile() as compiled:
        run(["as", "--32", "-o", compiled.name, source,
             *(f"--defsym={name}={value}" for name, value in symbols.items())])
        run(["ld", "-m", "elf_i386", "-Ttext=0x7c00", "-e", "0x7c00", "--oformat=binary",
             "-o", path, compiled.name])


def domain_xml(path, kind="block"):
    """Returns the XML of vm1, whose disk is the block device or, by `kind`, the file `path`."""
    return bare_guest.domain_xml(disk_element(path, kind=kind) + PORTS)


class SectorRecords(Records):
    """The Records of this guest. `read_disk()` returns the content of its disk."""

    def __init__(self, cluster, read_disk):
        super().__init__(cluster.shared_directories, None)
        self._read_disk = read_disk
        self._output, self._pulses = (pathlib.Path(cluster.topology.shared_directory, name)
                                      for name in hosts.SERIAL_FILES)

    def pulses(self):
        """Returns the number of pulses so far. It grows whenever the guest's processor runs."""
        return self._pulses.stat().st_size

    def boots(self):
        return self._pulses.read_bytes().count(b"@")

    def io_errors(self):
        return self._output.read_bytes().count(b"!")

    def has_run_twice(self):
        return any(second not in (ord("@"), ord("A") + (first - ord("@")) % 26)
                   for first, second in itertools.pairwise(self._pulses.read_bytes()))

    def check(self):
        """Fails after a lost record, an I/O error in the guest or a second running copy. Returns
        the number of records."""
        expect(not self.has_run_twice(), f"the VM has never run twice; see {self._pulses}")
        expect(not self.io_errors(), "the guest has had no I/O error")
        return self.verify(WRITER)

    def _missing(self, vm, acks):
        content = self._read_disk()
        return [ack for ack in acks if not content.startswith(
            f"ack vda {ack.number:05d} {ack.boot}\n".encode(), ack.number * SECTOR)]
