"""Changes which disks a VM has, recovers the VM, and checks protocol rules V10 to V12.

The VM of DiskChanges gets further disks with odd sizes. Those named sd* are SCSI disks, which QEMU
adds and removes without the guest's help. A change of a disk named hd* waits for a restart. Every
image has content of its own, so the checks need neither the cluster's disk ids nor its paths.
"""

import contextlib
import dataclasses
import datetime
import glob
import itertools
import json
import os
import time
from xml.etree import ElementTree

from . import backups, notices, view
from .disk_changes import DEADLINE, MIB, VM, DiskChanges, require_equal
from .scenario import expect
from .sites import PLAN
from .system import LabError, run, write_file
from .wait import WaitTimeout, wait_until

LIVE_TARGETS = ("sdb", "sdc", "sdd", "sde")
PENDING_TARGETS = ("hdb", "hdc")
TARGETS = LIVE_TARGETS + PENDING_TARGETS
MOST_DISKS = 4
COPY = "copy"
# With this limit, the noise needs over two minutes, while definitions still cross the link.
SLOW_KILOBITS, NOISE = 200, 3 * MIB
CHECK_DELAY = 15.0  # seconds; the receiving node checks a replica every 10


@dataclasses.dataclass(frozen=True)
class RestorePoint:
    id: str
    disks: dict  # {target: bytes}
    paths: dict  # {target: path}, without vda


def image_format(path):
    return "qcow2" if path.endswith(".qcow2") else "raw"


def disk_xml(target, path):
    return (f"<disk type='file' device='disk'><driver name='qemu' type='{image_format(path)}'"
            f" cache='none'/><source file='{path}'/>"
            f"<target dev='{target}' bus='{'scsi' if target in LIVE_TARGETS else 'ide'}'/></disk>")


def path_of(element):
    return element.find("source").get("file") or element.find("source").get("dev")


def qemu_options(element, layer_format):
    """Returns QEMU's options for a <disk> or <backingStore> of a running domain, with exactly the
    backing chain that the guest has."""
    path, below = path_of(element), element.find("backingStore")
    options = {"driver": layer_format, "file": {
        "driver": "file" if os.path.isfile(path) else "host_device", "filename": path}}
    if layer_format == "qcow2":
        has_layer = below is not None and below.find("source") is not None
        options["backing"] = (qemu_options(below, below.find("format").get("type")) if has_layer
                              else None)
    return options


def missing_targets(replica):
    """Returns the targets that the newest point of a VM in `site status` misses."""
    return {disk["target"] for disk in replica["disks"] if disk["state"] == "missing"}


def require_same_disks(what, found, wanted):
    """Raises Failure unless two {target: bytes} are equal."""
    expect(sorted(found) == sorted(wanted), f"{what} has {sorted(found)}, not {sorted(wanted)}")
    for target, content in wanted.items():
        require_equal(f"{target} of {what}", found[target], content)


class DiskSets(DiskChanges):
    """`folder` is a directory from shared_mount(), for the qcow2 images. QEMU cannot open a raw
    image of an odd size there, so those are local files, with which libvirt refuses a migration."""

    devices = "<controller type='scsi' index='0' model='virtio-scsi'/>"

    def __init__(self, scenario, random, rpo, folder):
        self.report, self.data_folder = scenario.step, folder
        self.declared = {}  # {target: path}, without vda
        self.excluded = set()  # paths
        self.once_excluded = set()
        self.outdated = set()  # images that `apply` rejects, because a failback has replaced them
        self.ejected = set()  # targets
        self.restore_points = []
        self.forecasts = []  # whether `site check` has passed before each failover
        self._numbers = itertools.count()
        super().__init__(scenario, random, rpo)

    @property
    def stores_bitmaps(self):
        """Whether every disk of the guest was in the last restore point, and keeps its bitmap."""
        attached = self._attached()
        return (super().stores_bitmaps and attached == self.restore_points[-1].paths
                and all(image_format(path) == "qcow2" for path in attached.values()))

    # --- The guest, at either site ---

    def _node_of(self, vm):
        return self.sites.node(next(process.node for process in self.sites.qemu_processes()
                                    if process.name == vm))

    def _elements(self, vm=VM):
        root = ElementTree.fromstring(self._node_of(vm).run(["virsh", "dumpxml", vm]).stdout)
        return {disk.find("target").get("dev"): disk for disk in root.findall("devices/disk")}

    def _attached(self):
        """Returns {target: path} of the running guest, without vda."""
        return {target: path_of(disk) for target, disk in self._elements().items()
                if target != "vda"}

    def _lacking_targets(self):
        """Returns the targets of the declared disks that the running guest does not have."""
        attached = self._attached().values()
        return {target for target, path in self.declared.items() if path not in attached}

    def _read_image(self, path):
        return self._read("-f", image_format(path), path)

    def _guest_disks(self, vm=VM):
        """Returns {target: bytes} as the running guest reads them."""
        return {target: self._read(
                    "json:" + json.dumps(qemu_options(disk, disk.find("driver").get("type"))))
                for target, disk in self._elements(vm).items()}

    def _declared_disks(self):
        """Returns {target: bytes} as the guest would read them after its next start."""
        return {"vda": self.read_disk(),
                **{target: self._read_image(path) for target, path in self.declared.items()}}

    def _write_every_disk(self):
        commands = []
        for target, disk in self._elements().items():
            device = disk.find("alias").get("name") + "/virtio-backend" * (target == "vda")
            offset = self.random.randrange(0, MIB - 4096, 512)
            commands += [f"qemu-monitor-command {VM} --hmp 'qemu-io -d {device} \"{request}\"'"
                         for request in (f"write -P {self.random.randrange(2, 256)} {offset} 4096",
                                         "flush")]
        self._node_of(VM).run(["virsh", "; ".join(commands)], timeout=DEADLINE)

    def _wait_running_at(self, site, vm=VM):
        wait_until(lambda: view.vms(site, self.sites.via(site)).get(vm, {}).get("state")
                   == "running" and vm in {process.name for process in site.qemu_processes()},
                   DEADLINE, f"{vm} runs at {self.sites.name(site)}", 0.2)

    # --- Declarations ---

    def _new_image(self, folder=None):
        """Returns the path of an image with data. Its size is rarely a multiple of 4 KiB, and half
        of the images begin with zeros."""
        number, size = next(self._numbers), MIB + 512 * self.random.randrange(1, 2048)
        path = self.random.choice((f"{folder or self.data_folder}/data-{number}.qcow2",
                                   f"{folder or self.folder}/data-{number}.raw"))
        start = self.random.choice((0, 65536))
        run(["qemu-img", "create", "-f", image_format(path), path, size])
        run(["qemu-io", "-f", image_format(path), "-c", f"write -P {number % 255 + 1} {start} 8k",
             "-c", f"write -P {self.random.randrange(2, 256)} {size - 512} 512", path])
        return path

    def _images(self):
        return sorted(glob.glob(f"{self.data_folder}/data-*") + glob.glob(f"{self.folder}/data-*"))

    def _free_target(self, targets):
        """Returns one of `targets` that neither the declaration nor the guest uses."""
        while not (free := sorted(set(targets) - set(self.declared) - set(self._attached()))):
            self._apply({target: path for target, path in self.declared.items()
                         if target not in targets})
            self.restart()
        return self.random.choice(free)

    def _used_target(self, targets=TARGETS):
        if not set(targets) & set(self.declared):
            self._add(targets, self._new_image())
        return self.random.choice(sorted(set(targets) & set(self.declared)))

    def _declare_disks(self, declared, *options):
        """Declares these disks beside the current vda."""
        self.ejected = {target for target in self.ejected
                        if declared.get(target) == self.declared[target]}
        self.declared = declared
        self.excluded &= set(declared.values())
        root = ElementTree.fromstring(self.home.ctl("n1", "vm", "export", VM, "--json")["xml"])
        devices = root.find("devices")
        for disk in devices.findall("disk"):
            if disk.find("target").get("dev") != "vda":
                devices.remove(disk)
        devices.extend(ElementTree.fromstring(disk_xml(*disk)) for disk in sorted(declared.items()))
        self.apply(ElementTree.tostring(root, encoding="unicode"), *options, exclude_disks=sorted(
            target for target, path in declared.items() if path in self.excluded))

    def _apply(self, declared):
        """Declares these disks, and waits for the changes that are live."""
        self._declare_disks(declared)

        def is_idle():
            tasks = self.home.ctl("n1", "task", "list", "--json")["tasks"]
            return not any(task["kind"] == "reconfigure" and not task["result"] for task in tasks)

        def is_settled():
            attached = self._attached()
            due = [target for target in LIVE_TARGETS if target not in self.ejected
                   and (target in attached) != (target in self.declared)
                   and self.declared.get(target) not in attached.values()
                   and attached.get(target) not in self.declared.values()]
            if notices.has(view.vms(self.home, "n1")[VM], "live_waits_for_device"):
                due = [target for target in due if target not in attached]
            return not due and is_idle() and attached == self._attached()
        wait_until(is_settled, DEADLINE, "the live changes have been made", 0.2)

    def _add(self, targets, path):
        if len(self.declared) == MOST_DISKS:
            self.remove_disk()
        target = self._free_target(targets)
        self._apply(self.declared | {target: path})

    def _without(self, target):
        return {other: path for other, path in self.declared.items() if other != target}

    def _stop(self):
        super()._stop()
        self.ejected.clear()

    def _start(self):
        super()._start()
        expect(self._attached() == self.declared,
               f"the guest has started with {self._attached()}, not with {self.declared}")

    # --- Steps that change the set of disks ---

    def _remove_raw_disks(self):
        paths = [*self.declared.values(), *self._attached().values()]
        if "raw" in map(image_format, paths):
            self._apply({target: path for target, path in self.declared.items()
                         if image_format(path) == "qcow2"})
            self.restart()
            self.verify()

    def migrate(self):
        self._remove_raw_disks()
        super().migrate()

    def revert(self):
        self._remove_raw_disks()  # they cannot have internal snapshots
        super().revert()

    def snapshot(self, device=False, others=()):
        super().snapshot(device, others=self._attached())

    def write_disks(self):
        self._write_every_disk()

    def add_disk(self):
        self._add(LIVE_TARGETS, self._new_image())

    def add_disk_pending(self):
        self._add(PENDING_TARGETS, self._new_image())

    def add_former_disk(self):
        used = {*self.declared.values(), *self._attached().values(), *self.outdated}
        former = [path for path in self._images() if path not in used]
        self._add(TARGETS, self.random.choice(former or [self._new_image()]))

    def remove_disk(self):
        self._apply(self._without(self._used_target()))

    def remove_disk_pending(self):
        target = self._used_target(PENDING_TARGETS)
        if target not in self._attached():
            self.restart()
        self._apply(self._without(target))

    def replace_disk(self):
        """Declares another image at a target that is in use, which waits for a restart."""
        target = self._used_target()
        self._apply(self.declared | {target: self._new_image()})

    def reuse_target(self):
        """Removes a disk from the running guest, and gives it another one at the same target."""
        target = self._used_target(LIVE_TARGETS)
        self._apply(self._without(target))
        self._apply(self.declared | {target: self._new_image()})

    def retarget_disk(self):
        target = self._free_target(TARGETS)
        former = self._used_target(set(TARGETS) - {target})
        self._apply(self._without(former) | {target: self.declared[former]})

    def swap_disks(self):
        first = self._used_target()
        second = self._used_target(set(TARGETS) - {first})
        self._apply(self.declared | {first: self.declared[second], second: self.declared[first]})

    def toggle_exclusion(self):
        target = self._used_target()
        self.excluded ^= {self.declared[target]}
        self.once_excluded |= self.excluded
        self._apply(self.declared)

    def eject_disk(self):
        """Removes a disk without libvirt's knowledge, as a guest does."""
        target = self._used_target(LIVE_TARGETS)
        if self._attached().get(target) != self.declared[target]:
            self.restart()
        alias = self._elements()[target].find("alias").get("name")
        self._virsh(f"qemu-monitor-command {VM} --hmp 'device_del {alias}'")
        wait_until(lambda: target not in self._attached(), DEADLINE, f"{target} is ejected", 0.2)
        self.ejected.add(target)

    def _change_disks(self):
        step = self.random.choice((
            self.add_disk, self.add_disk_pending, self.add_former_disk, self.remove_disk,
            self.remove_disk_pending, self.replace_disk, self.reuse_target, self.retarget_disk,
            self.swap_disks, self.eject_disk, self.restart))
        self.report(f"    {step.__name__}")
        step()

    # --- Steps that restore the VM ---

    def _restore(self, point, *options):
        return backups.command(self.home, "n1", "restore", VM, point.id, *options)

    def restore_copy(self):
        point = self.random.choice(self.restore_points[-8:])
        folder = f"{self.folder}/{COPY}-{next(self._numbers)}"
        os.mkdir(folder)
        reply = self._restore(point, "--as", COPY, *(
            word for target in point.disks for word in ("--disk", f"{target}={folder}/{target}")))
        expect(reply.returncode == 0, f"the copy is restored: {reply}")
        self.home.ctl("n1", "vm", "start", COPY)
        self._wait_running_at(self.home, COPY)
        require_same_disks("the copy", self._guest_disks(COPY), point.disks)
        self.home.ctl("n1", "vm", "stop", COPY, "--force")
        wait_until(lambda: len(self.home.qemu_processes()) == 1, DEADLINE, "the copy has stopped")
        self.home.ctl("n1", "delete", "vm", COPY)

    def restore_in_place(self):
        """Confirms each difference that the command names. There must be no other one."""
        point = self.random.choice(self.restore_points[-8:])
        before = {path: self._read_image(path) for path in self._images()}
        self._stop()
        options = ["--overwrite"]
        while (reply := self._restore(point, *options)).returncode != 0:
            more = [word for option, codes in (
                        ("--skip", ("ctl_restore_disk_missing", "ctl_restore_other_disk")),
                        ("--keep", ("ctl_restore_keep_unconfirmed",)))
                    for notice in reply.find(*codes) for word in (option, notice["args"]["target"])]
            expect(more and len(options) < 4 * len(TARGETS), f"the VM is restored: {reply}")
            options += more
        self._start()
        restored = {path: point.disks[target] for target, path in point.paths.items()
                    if target in point.disks and path in self.declared.values()}
        for target, path in point.paths.items():
            now = next((one for one, other in self.declared.items() if other == path), None)
            if target in point.disks and now != target:
                expect(reply.has("ctl_restore_disk_retargeted" if now
                                 else "ctl_restore_disk_omitted", target=target),
                       f"the restore names the difference at {target}: {reply}")
        for target, path in self.declared.items():
            expect(path in point.paths.values()
                   or reply.has("ctl_restore_disk_kept", target=target),
                   f"the restore names the further disk {target}: {reply}")
        contents = before | restored
        require_same_disks("the restored guest", self._guest_disks(), {
            "vda": point.disks["vda"],
            **{target: contents[path] for target, path in self.declared.items()}})
        self._require_images(contents)
        self._replace_chain([self.top])
        self.size = len(point.disks["vda"])

    def _require_images(self, contents):
        for path, content in contents.items():
            require_equal(path, self._read_image(path), content)

    # --- Steps that move the VM to the recovery site and back ---

    def switch_over(self):
        """A difference between the guest's disks and the declared ones needs a confirmation."""
        wanted, is_changed = self._guest_disks(), self._attached() != self.declared
        reply = self.sites.command(self.home, "switchover", PLAN)
        expect(reply.rejected("plan_disks_unconfirmed") if is_changed else reply.returncode == 0,
               f"a confirmation is required: {is_changed}: {reply}")
        if is_changed:
            wanted = self._declared_disks()
            self.sites.require(self.home, "switchover", PLAN, "--yes")
        self._wait_running_at(self.recovery)
        require_same_disks("the guest after the switchover", self._guest_disks(), wanted)
        self._fail_back(held=self.declared.values())

    def lose_site(self):
        self._disaster(contextlib.nullcontext())

    def lose_site_while_lagging(self):
        """The definition follows two changes of the disks, but no recovery point has them."""
        self._disaster(self._lagging_transfer())

    def lose_site_with_obstacle(self):
        self._disaster(contextlib.nullcontext(), self.random.choice(
            (self._hidden_replica_disk, self._read_only_replica_storage)))

    @contextlib.contextmanager
    def _lagging_transfer(self):
        noise = os.path.join(self.folder, "noise")
        with open(noise, "wb") as file:
            file.write(self.random.randbytes(NOISE))
        self.sites.wan.limit(SLOW_KILOBITS)
        self._virsh(self._as_guest(f"write -q -s {noise} 0 {NOISE}"))
        moment = time.time()
        for _ in range(2):
            self._change_disks()
        yield
        self.sites.wan.limit(0)
        expect(datetime.datetime.fromisoformat(self._points()[-1]).timestamp() < moment,
               "the transfer has lagged until the disaster")

    @contextlib.contextmanager
    def _hidden_replica_disk(self):
        path = self._replicas()[0]
        hidden = os.path.join(os.path.dirname(path), "hidden")
        os.rename(path, hidden)
        yield
        os.rename(hidden, path)

    @contextlib.contextmanager
    def _read_only_replica_storage(self):
        folder = self.recovery.topology.shared_directory
        for node in self.recovery.nodes.values():
            node.run(["mount", "--bind", "-o", "ro", folder, folder])
        yield
        for node in self.recovery.nodes.values():
            node.run(["umount", "--lazy", folder])

    def _would_work(self):
        """Returns whether `site check` passes in the present state of the recovery site."""
        replies = []

        def is_failing():
            replies.append(self.sites.command(self.recovery, "check", PLAN))
            return replies[-1].has("plan_check_failed")
        with contextlib.suppress(WaitTimeout):
            wait_until(is_failing, CHECK_DELAY, "the check fails", 1.0)
        expect(not replies[-1].has("plan_check_unknown"), f"the check has a result: {replies[-1]}")
        if replies[-1].returncode != 0:
            self.report(f"    {replies[-1]}")
        return replies[-1].returncode == 0

    def _does_fail_over(self):
        home = self.sites.name(self.home)
        try:
            self.recovery.ctl("n1", "site", "failover", PLAN, "--confirm-down", home,
                              timeout=DEADLINE)
        except LabError as error:
            self.report(f"    {error}")
            return False
        self._wait_running_at(self.recovery)
        return True

    def _disaster(self, before, obstacle=None):
        """Cuts the power of the home site within the context `before`, fails over, and fails back.
        `obstacle` makes a context in which a first attempt runs."""
        self._write_every_disk()
        wanted, held = self._guest_disks(), self._attached().values()
        self._wait_recovery_point(time.time())
        with before:
            self.sites.power_cut(self.home)
        with (obstacle or contextlib.nullcontext)():
            self.forecasts.append(self._would_work())
            works = self._does_fail_over()
        self.report(f"    would work: {self.forecasts[-1]}; works: {works}")
        expect(works == self.forecasts[-1], "`site check` has predicted the failover")
        expect(works or (obstacle and self._does_fail_over()), "the failover works")
        require_same_disks("the guest after the failover", self._guest_disks(), wanted)
        self._fail_back(held, after_disaster=True)

    def _fail_back(self, held, after_disaster=False):
        """Only the images at home that are in `held`, the disks of the point, may be written."""
        others = {path: self._read_image(path) for path in self._images() if path not in held}
        if after_disaster:
            self.sites.power_on(self.home)
            self.sites.wait_plan(self.home, lambda plan: plan["role"] != "owner", "it has lost")
            self.sites.require(self.home, "reprotect", PLAN, "--yes")
        free = sorted(set(LIVE_TARGETS) - set(self._attached()))
        if free and self.random.random() < 0.5:
            self._attach_at_recovery_site(self.random.choice(free))
        self._write_every_disk()
        wanted = self._guest_disks()
        self.sites.wait_protected(self.home)
        self.sites.require(self.home, "failback", PLAN, "--yes")
        self._wait_running_at(self.home)
        require_same_disks("the guest after the failback", self._guest_disks(), wanted)
        self._require_images(others)
        lacking = self._lacking_targets()
        self.sites.wait_plan(self.recovery, lambda plan: missing_targets(plan["vms"][0]) == lacking,
                             f"the points miss the declared disks {sorted(lacking)}", DEADLINE)
        # A disk that is no longer declared has come back as a new file, and its former image counts
        # as another disk from now on.
        replaced = set(held) - set(self.declared.values())
        self.outdated |= replaced
        self.restore_points = [point for point in self.restore_points
                               if replaced.isdisjoint(point.paths.values())]
        self._stop()
        self._declare_disks(self.declared, "--force", VM)
        self._start()
        self.take_first_point()

    def _attach_at_recovery_site(self, target):
        """The home site may declare another disk at this target."""
        self.report(f"    {target} is attached at the recovery site")
        folder = self.recovery.topology.shared_directory
        write_file(f"{folder}/attached.xml", disk_xml(target, self._new_image(folder)))
        self._node_of(VM).run(["virsh", "attach-device", VM, f"{folder}/attached.xml"])

    # --- Checks ---

    def verify(self):
        """Also requires that both new points have exactly the guest's disks, except that the
        restore point lacks the excluded ones. A stopped VM has its declared disks."""
        moment = time.time()
        disks, attached = ((self._guest_disks(), self._attached()) if self.home.qemu_processes()
                           else (self._declared_disks(), self.declared))
        result = backups.require(self.home, "n1", "now", VM).final["job"]["result"]
        point = RestorePoint(result["point"], self.vault.read_newest(), attached)
        # A disk that waits for its removal may keep the exclusion that it had.
        optional = {target for target, path in attached.items()
                    if path not in self.declared.values() and path in self.once_excluded}
        require_same_disks("the restore point", point.disks, {
            target: content for target, content in disks.items()
            if attached.get(target) not in self.excluded
            and (target not in optional or target in point.disks)})
        self.restore_points.append(point)
        self._require_recovery_points(moment, disks["vda"])
        newest = self.sites.plan(self.recovery)["vms"][0]
        expect({disk["target"]: disk["size"] for disk in newest["disks"]
                if disk["state"] == "stored"}
               == {target: len(content) for target, content in disks.items()},
               f"the recovery point has the disks {sorted(disks)}: {newest}")
        expect(len(missing_targets(newest))
               <= len(set(self.declared.values()) - set(attached.values())),
               f"the recovery point misses no disk that has only changed its image: {newest}")
        expect(not self.ejected or notices.has(newest, "alarm_replica_incomplete"),
               f"a point that lacks an ejected disk raises an alarm: {newest}")
        return result["full_read"] is None
