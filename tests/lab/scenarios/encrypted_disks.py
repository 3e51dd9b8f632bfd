#!/usr/bin/python3
# ctest: full timeout=1500
# capability: LUKS disks
"""A guest with a raw and a qcow2 LUKS disk passes a failover, every kind of restore and every
change of site. After each step it has its data, and no file of either site has that data in the
clear, nor has any temporary file had it. CASES=REGEX selects some of the cases; `restores` needs
`captures`, and `changes_of_site` needs `replication`."""

import concurrent.futures
import contextlib
import fcntl
import glob
import os
import re
import secrets
import signal
import stat
import sys
import threading
import uuid

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import backups, declarations, system, view  # noqa: E402
from clusterlab.guest_exec import run_in_guest, virsh_of  # noqa: E402
from clusterlab.guests import DISK_BYTES, disk_element  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.sites import PLAN, TIMEOUT, accept_loss  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

IMAGES = {"vda": "vm1.img", "vdb": "vm1.qcow2"}
VIA = "n2"
RECORD = b"record 000000"  # begins each record of a guest
WRITE_LOCK_BYTE = 201  # QEMU locks it to keep other writers from an image


def define_secret(site, usage):
    """Defines a private secret on all nodes. Returns its UUID and the file with its passphrase."""
    name = str(uuid.uuid4())
    path = os.path.join(site.topology.directory, name)
    system.write_file(path, secrets.token_hex(16), mode=0o600)
    for node in site.nodes.values():
        node.run(["virsh", "secret-define", "/dev/stdin"], stdin_text=(
            f"<secret private='yes'><uuid>{name}</uuid>"
            f"<usage type='volume'><volume>{usage}</volume></usage></secret>"))
        node.run(["virsh", "secret-set-value", name, "--file", path, "--plain"])
    return name, path


def encrypted_disk(site, target):
    """Creates an image of zeros with its own secret, and returns its <disk>. libvirt accepts
    <encryption> in two places, and each of the two disks uses one."""
    path = os.path.join(site.topology.shared_directory, IMAGES[target])
    secret, passphrase = define_secret(site, path)
    is_qcow2 = path.endswith(".qcow2")
    options = ["key-secret=key", "hash-alg=sha512", "iter-time=10"]
    output = (["qcow2", "-o", ",encrypt.".join(["encrypt.format=luks", *options])] if is_qcow2
              else ["luks", "-o", ",".join(options)])
    system.run(["qemu-img", "convert", f"--object=secret,id=key,file={passphrase}", "-O", *output,
                "--image-opts", f"driver=null-co,read-zeroes=on,size={DISK_BYTES}", path],
               timeout=TIMEOUT)
    key = f"<encryption format='luks'><secret type='passphrase' uuid='{secret}'/></encryption>"
    if is_qcow2:
        return disk_element(path, target, image_format="qcow2", extra=key)
    return disk_element(path, target).replace(f"{path}'/>", f"{path}'>{key}</source>")


class ScratchWatch:
    """Reads the temporary files of all nodes whenever they change, and after their removal."""

    def __init__(self, nodes):
        self._patterns = [f"{node.disk(backups.SCRATCH)}/job-*/{name}"
                          for node in nodes for name in ("parts", "*.qcow2")]
        self._ended = threading.Event()
        self._pool = concurrent.futures.ThreadPoolExecutor()
        self._contents = {}  # by path, the longest one; the end of a capture empties its files
        self._watching = None

    def __enter__(self):
        self._watching = self._pool.submit(self._watch)
        return self

    def __exit__(self, *_):
        self._ended.set()
        self._watching.result()

    def take(self):
        """Returns {path: content} for the files that have changed since the last call."""
        return {path: self._contents.pop(path) for path in list(self._contents)}

    def _watch(self):
        files = {}  # by path, the descriptor and the last time of modification
        while not self._ended.wait(0.02):
            for path in (path for pattern in self._patterns for path in glob.glob(pattern)):
                with contextlib.suppress(FileNotFoundError):
                    files[path] = files.get(path) or (os.open(path, os.O_RDONLY), None)
            for path, (file, modified) in list(files.items()):
                status = os.fstat(file)
                if status.st_mtime_ns != modified or status.st_nlink == 0:
                    self._contents[path] = max(os.pread(file, status.st_size, 0),
                                               self._contents.get(path, b""), key=len)
                    files[path] = (file, status.st_mtime_ns)
                if status.st_nlink == 0:
                    os.close(files.pop(path)[0])


class Test:
    def __init__(self, scenario, records, watch):
        self.step, self.sites, self.home = scenario.step, scenario.sites, scenario.cluster
        self.records, self.watch = records, watch
        self.vault = backups.Repository(self.home)
        self.markers = [RECORD]
        self.leaks = set()  # reported at the end, so that one run shows all of them
        self.named = self.newest = None  # the data of the two backups
        disks = {"disk_xml": encrypted_disk(self.home, "vda"),
                 "devices": encrypted_disk(self.home, "vdb")}
        self.declaration = self.sites.home_declaration(
            {"vm1": "n1"}, {"vm1": disks}, backup=VIA, vm_capacity={"n1": 3, VIA: 3})

    def write(self):
        """Writes random data, which compression leaves as it is. Returns {target: data}."""
        data = {disk: backups.write_payload(self.sites, "vm1", 64, disk=disk) for disk in IMAGES}
        self.markers += [payload[4096:4128] for payload in data.values()]
        return data

    def decrypted_files(self):
        found = []
        for site in (self.home, self.sites.recovery):
            for folder, _, names in os.walk(site.topology.directory):
                for path in (os.path.join(folder, name) for name in names):
                    with contextlib.suppress(FileNotFoundError):  # jobs remove their files
                        if stat.S_ISREG(os.lstat(path).st_mode) and self.has_marker(path):
                            found.append(path)
        return found

    def has_marker(self, path):
        with open(path, "rb") as file:
            return self.shows_marker(file.read())

    def shows_marker(self, content):
        return any(marker in content for marker in self.markers)

    def search(self):
        """Notes the files that have decrypted data. Returns the sizes of the temporary ones."""
        temporary = self.watch.take()
        found = {*self.decrypted_files(),
                 *(path for path, content in temporary.items() if self.shows_marker(content))}
        if found - self.leaks:
            self.step(f"decrypted data is in {sorted(found - self.leaks)}")
        self.leaks |= found
        return {path: len(content) for path, content in temporary.items()}

    def require_data(self, data, vm="vm1"):
        for disk, payload in data.items():
            # A block that was never written to a raw LUKS image does not read as zeros.
            found = run_in_guest(virsh_of(self.sites), vm,
                                 f"dd if=/dev/{disk} iflag=direct bs=65536 skip=16 count=2")
            expect(found == payload + bytes(65536), f"{disk} of {vm} has other data")

    def check(self, data, vm="vm1"):
        """Requires that the guest has `data` and its records, and searches for both."""
        if vm == "vm1":
            self.records.wait_write(vm, disk="vdb", deadline=TIMEOUT)
            self.records.verify(vm)
        self.require_data(data, vm)
        self.search()

    def apply(self, sections=""):
        path = declarations.write(
            self.home.topology, os.path.join(self.home.topology.directory, "declarations"),
            sections=backups.section([self.vault]) + "\n" + sections,
            keys={"vm1": self.vault.policy()}, **self.declaration)
        reply = self.home.ctl_json(VIA, "apply", "-f", path, confirm=True)
        expect(reply.returncode == 0, f"`apply` has failed: {reply}")

    def restore(self, *words):
        """Restores vm1 in place, and stops expecting the records of its earlier boots."""
        boots = {ack.boot for ack in self.records.acks("vm1")}
        reply = self.home.ctl_json(VIA, "backup", "restore", "vm1", *words, "--overwrite",
                                   timeout=2 * TIMEOUT)
        self.records.forget("vm1", [ack for ack in self.records.acks("vm1") if ack.boot in boots])
        expect(reply.returncode == 0, f"the restore has failed: {reply}")

    def start(self):
        if self.home.topology.tier == "namespaces":  # for full_scratch()
            for node in self.home.nodes.values():
                with open(node.disk("/etc/clusterd/clusterd.yaml"), "a", encoding="utf-8") as file:
                    file.write("scratch_reserve: 1MiB\n")
                node.kill_service("clusterd", signal.SIGTERM)
        view.initialize_and_wait(self.home, {"vm1": "n1"}, **self.declaration)
        self.records.wait_write("vm1", disk="vdb", deadline=TIMEOUT)
        self.vault.create(VIA)
        self.apply()

    def failover(self):
        self.step("the guest fails over")
        data = self.write()
        self.home.node("n1").power_cut()
        view.wait_vms(self.home, VIA, {"vm1": VIA}, TIMEOUT)
        self.check(data)

    def host(self):
        return self.home.node(view.vms(self.home, VIA)["vm1"]["node"])

    def ask_qemu(self, command):
        return virsh_of(self.home)("vm1", "qemu-monitor-command", "vm1", command)

    @contextlib.contextmanager
    def stalled_backup(self, *words):
        """Suspends the mover while the capture is open. Yields the future of the Reply."""
        host = self.host()

        def pids(program):
            return host.run(["pgrep", "--runstates", "R,S,D,T", "--exact", program],
                            check=False).stdout.split()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            reply = pool.submit(backups.command, self.home, VIA, "now", "vm1", *words)
            wait_until(lambda: pids("restic"), TIMEOUT, "restic runs", 0.02)
            movers = pids("clusterd-mover")
            host.run(["kill", "-STOP", *movers])
            try:
                expect("backup" in self.ask_qemu('{"execute":"query-jobs"}'), "no capture is open")
                yield reply
            finally:
                host.run(["kill", "-CONT", *movers], check=False)

    def captures(self):
        self.step("the guest overwrites its data during a backup")
        self.named = self.write()
        with self.stalled_backup("--name", "first") as reply:
            self.newest = self.write()
            self.search()
        expect(reply.result().returncode == 0, f"the backup has failed: {reply.result()}")
        stored = self.vault.read_newest()
        expect(all(backups.payload_of(stored[disk], len(data)) == data
                   for disk, data in self.named.items()), "the point lacks the overwritten data")

        self.step("an incremental backup and a restore test")
        result = backups.require(self.home, VIA, "now", "vm1").final["job"]["result"]
        expect(result["full_read"] is None, f"the second backup is not incremental: {result}")
        backups.wait_clean(self.home)
        self.search()
        backups.require(self.home, VIA, "test", "vm1")
        backups.wait_clean(self.home)
        expect(self.search(), "the overlays of the copy were not searched")
        objects = self.ask_qemu('{"execute":"qom-list","arguments":{"path":"/objects"}}')
        expect("clusterd-" not in objects, f"QEMU keeps the secret of a capture: {objects}")
        for node in filter(lambda node: node.powered, self.home.nodes.values()):
            left = node.run(["virsh", "-q", "secret-list", "--ephemeral"]).stdout.strip()
            expect(not left, f"libvirt keeps the secret of a copy: {left}")
        self.check(self.newest)

    def full_scratch(self):
        """The other tiers share neither the daemon's mounts nor its settings with the test."""
        if self.home.topology.tier != "namespaces":
            return
        self.step("the scratch space fills up while the daemon is frozen, and the guest writes on")
        host = self.host()
        overwrite = "dd if=/dev/urandom of=/dev/vdb bs=64k seek=32 count=32 iflag=fullblock"
        run_in_guest(virsh_of(self.home), "vm1", overwrite + " oflag=direct")
        host.run(["mount", "-t", "tmpfs", "-o", "size=6M,mode=711", "scratch", backups.SCRATCH])
        with self.stalled_backup() as reply:
            host.kill_service("clusterd", signal.SIGSTOP)
            try:
                filled = host.run(["cp", "/dev/zero", backups.SCRATCH + "/filler"], check=False)
                expect(filled.returncode != 0, "the file system has not filled up")
                run_in_guest(virsh_of(self.home), "vm1", overwrite + " oflag=direct")
            finally:
                host.kill_service("clusterd", signal.SIGCONT)
        expect(reply.result().rejected("backup_job_failed", error="scratch_full"),
               f"the backup must fail for lack of space: {reply.result()}")
        backups.wait_clean(self.home)
        host.run(["umount", "--lazy", backups.SCRATCH])
        self.records.wait_write("vm1", disk="vdb", deadline=TIMEOUT)

    def restores(self):
        named, newest = self.named, self.newest
        self.step("a rollback")
        self.restore("first")
        self.check(named)

        self.step("a restore in place")
        self.restore()
        self.check(newest)

        self.step("a backup of the stopped VM is restored as a copy")
        last = self.write()
        self.home.ctl(VIA, "vm", "stop", "vm1", timeout=TIMEOUT)
        backups.require(self.home, VIA, "now", "vm1")
        backups.require(self.home, VIA, "restore", "vm1", "--as", "twin")
        self.home.ctl(VIA, "vm", "start", "twin", timeout=TIMEOUT)
        view.wait_agents(self.home, {"twin": view.vms(self.home, VIA)["twin"]["node"]}, TIMEOUT)
        wait_until(lambda: b"vdb" in run_in_guest(virsh_of(self.home), "twin", "ls /dev"), TIMEOUT,
                   "the copy has found its disks", 0.5)
        self.check(last, "twin")
        self.home.ctl(VIA, "vm", "stop", "twin", "--force", timeout=TIMEOUT)
        self.restore_instantly(named)

    def restore_instantly(self, saved):
        self.step("an instant restore of disks without headers writes to encrypted overlays")
        shared = self.home.topology.shared_directory
        overlays = f"{shared}/*.clusterd-overlay"
        with contextlib.ExitStack() as stack:  # the locks postpone the merge
            for name in IMAGES.values():
                image = stack.enter_context(open(os.path.join(shared, name), "r+b", buffering=0))
                fcntl.lockf(image, fcntl.LOCK_SH, 1, WRITE_LOCK_BYTE)
                image.write(bytes(4096))
            self.records.forget("vm1")
            backups.command(self.home, VIA, "restore", "vm1", "first", "--instant", "--overwrite")
            self.records.wait_write("vm1", disk="vdb", deadline=TIMEOUT)
            self.require_data(saved)
            data = self.write()
            # check() would open the images, and closing a file releases the locks on it.
            clear = [self.has_marker(path) for path in glob.glob(overlays)]
            expect(clear == [False, False], f"each disk must have an encrypted overlay: {clear}")
        guests = self.home.qemu_pids()
        wait_until(lambda: not glob.glob(overlays), TIMEOUT, "the overlays are merged", 0.5)
        self.check(data)
        expect(self.home.qemu_pids() == guests, "the merge has restarted the guest")

    def replication(self):
        sites, recovery = self.sites, self.sites.recovery
        self.step("without its secret, a site writes no replica")
        sites.vms = ["vm1"]
        recovery.initialize(sections=sites.site_section(recovery), workers=[],
                            vm_capacity={"n1": 3})
        view.wait_online(recovery)
        self.apply(sites.site_section(self.home) + sites.plan_section(rpo="15s"))
        sites.pair()
        usage = f"/clusterd/sites/{sites.name(self.home)}"
        sites.wait_plan(recovery, lambda plan: usage in str(plan), "the status names the secret")
        expect(not set(IMAGES.values()) & set(os.listdir(recovery.topology.shared_directory)),
               "a replica was created without a secret")
        define_secret(recovery, usage)
        sites.wait_plan(recovery, lambda plan: plan["vms"][0]["point_time"], "vm1 has a point")
        self.search()

        self.step("deltas pass through scratch_dir and the journal")
        self.write()
        sites.wait_protected(recovery)
        searched = self.search()
        expect(any(path.endswith("/parts") and size > 65536 for path, size in searched.items()),
               "the packed delta was not searched")
        undo = os.path.join(recovery.topology.directory, "journal/*/deltas/*.undo")
        data = self.write()
        sites.wait_protected(recovery)
        wait_until(lambda: any(os.path.getsize(path) > 65536 for path in glob.glob(undo)), TIMEOUT,
                   "an undo delta has the overwritten data", 0.5)
        self.search()

        self.step("a test of the plan")
        sites.require(recovery, "test", PLAN, "--keep")
        [copy] = recovery.qemu_processes()
        self.check(data, copy.name)
        sites.require(recovery, "end-test", PLAN)

    def changes_of_site(self):
        sites, recovery = self.sites, self.sites.recovery
        for owner, *words in ((recovery, "switchover"), (self.home, "failback", "--yes")):
            self.step(f"a {words[0]}")
            data = self.write()
            sites.require(self.home, *words, PLAN)
            sites.wait_owner(owner)
            self.check(data)

        self.step("a site failover")
        data = self.write()
        sites.wait_protected(recovery)
        disaster = sites.power_cut(self.home)
        sites.fail_over(recovery)
        sites.wait_owner(recovery)
        self.records.wait_write("vm1", disk="vdb", deadline=TIMEOUT)
        accept_loss(self.records, "vm1", disaster)
        self.check(data)


def body(scenario):
    with scenario.witness() as witness, ScratchWatch(scenario.sites.nodes.values()) as watch:
        test = Test(scenario, witness.records, watch)
        test.start()
        for case in (test.failover, test.captures, test.full_scratch, test.restores,
                     test.replication, test.changes_of_site):
            if re.search(os.environ.get("CASES", ""), case.__name__):
                case()
    expect(not test.leaks, f"these files have had decrypted data: {sorted(test.leaks)}")
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3, recovery_nodes=1, programs={"restic": "restic", "nbdkit": "nbdkit"})
