#!/usr/bin/python3
"""Runs etc/setup/nfs-owner and its rule for modprobe in a mount namespace. Needs root.

The real modprobe interprets the rule, but a script takes the place of the one that would load the
module.
"""

import pathlib
import re
import shutil
import subprocess
import tempfile
import unittest

ETC = pathlib.Path(__file__).resolve().parents[2] / "etc"
REPLACED = ("etc", "run", "var/lib", "sys/module", "proc/fs", "usr/share", "usr/sbin")
BOOT = pathlib.Path("/proc/sys/kernel/random/boot_id").read_text().strip()
SCRIPT = "usr/share/clusterd/nfs-owner"
PARAMETER = "sys/module/nfs/parameters/nfs4_unique_id"
RULE = re.search(r"modprobe\.d\s+RENAME (\S+)\)",
                 (ETC.parent / "cmake/clusterd_install.cmake").read_text())[1]
OPTION = f"nfs4_unique_id={BOOT}"


class NfsOwner(unittest.TestCase):
    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        for directory in REPLACED:
            (self.root / directory).mkdir(parents=True)
        shutil.copytree("/etc/alternatives", self.root / "etc/alternatives", symlinks=True)
        self.write(f"etc/modprobe.d/{RULE}", (ETC / "modprobe.d/clusterd-nfs.conf").read_text())
        self.write(SCRIPT, (ETC / "setup/nfs-owner").read_text()).chmod(0o755)
        self.write("usr/sbin/modprobe", '#!/bin/sh\necho "$@"\n').chmod(0o755)
        (self.root / "modprobe").symlink_to(shutil.which("kmod"))

    def write(self, name, text=""):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def run_inside(self, *command):
        mounts = "".join(f"mount --bind {self.root}/{one} /{one}\n" for one in REPLACED)
        done = subprocess.run(["unshare", "--mount", "sh", "-ec", f'{mounts}"$@"', "sh", *command],
                              capture_output=True, text=True, check=False)
        self.assertEqual((done.returncode, done.stderr), (0, ""))
        return done.stdout

    def modprobe(self):
        return self.run_inside(self.root / "modprobe", "--dirname", self.root,
                               "--config", "/etc/modprobe.d", "nfs")

    def load(self):
        """Returns the options with which the module would be loaded."""
        words = self.modprobe().split()
        self.assertEqual(words[:2], ["--ignore-install", "nfs"])
        return words[2:]

    def apply(self, value="\n"):
        """Returns the parameter of a loaded module afterwards."""
        parameter = self.write(PARAMETER, value)
        self.run_inside("/" + SCRIPT, "apply")
        return parameter.read_text()

    def test_the_module_is_loaded_with_the_boot_id(self):
        self.assertEqual(self.load(), [OPTION])
        self.assertEqual((self.root / "run/clusterd/nfs-host-names").read_text(),
                         self.run_inside("uname", "-n"))

    def test_an_initramfs_without_the_script_still_loads_the_module(self):
        (self.root / SCRIPT).unlink()
        self.assertEqual(self.load(), [])

    def test_a_script_that_fails_still_loads_the_module(self):
        script = self.write(SCRIPT, "#!/bin/sh\necho broken >&2\nexit 1\n")
        self.assertEqual(self.load(), [])
        script.chmod(0o644)
        self.assertEqual(self.load(), [])

    def test_the_rule_of_the_administrator_applies(self):
        self.write("etc/modprobe.d/nfs.conf", "install nfs echo disabled\n")
        self.assertEqual(self.modprobe(), "disabled\n")

    def test_the_id_of_the_administrator_applies(self):
        self.write("etc/modprobe.d/local.conf", "options nfs nfs4_unique_id=mine\n")
        self.assertEqual(self.load()[-1], "nfs4_unique_id=mine")
        self.assertEqual(self.apply("mine\n"), "mine\n")

    def test_a_loaded_module_gets_the_boot_id_unless_it_has_a_client(self):
        self.run_inside("/" + SCRIPT, "apply")  # the module is not loaded
        heading = "NV SERVER   PORT USE HOSTNAME\n"
        self.write("proc/fs/nfsfs/servers", heading + "v3 c0000201  801   1 filer\n")
        self.assertEqual(self.apply(), BOOT)
        self.write("proc/fs/nfsfs/servers", heading + "v4 c0000201  801   1 filer\n")
        self.assertEqual(self.apply(), "\n")

    def test_a_keytab_or_the_marker_of_the_daemon_keeps_the_usual_owner(self):
        for name in ("etc/krb5.keytab", "var/lib/clusterd/nfs-usual-owner"):
            path = self.write(name)
            self.assertEqual((self.load(), self.apply()), ([], "\n"), name)
            path.unlink()
            (self.root / PARAMETER).unlink()

    def test_fstab_keeps_the_usual_owner_only_if_no_mount_can_be_released(self):
        for mounts, expected in (
                (["vers=4.0,hard"], []), (["hard,nfsvers=4.0", "vers=3"], []),
                (["sec=krb5p"], []), (["vers=4.2,xprtsec=tls"], []), (["proto=rdma"], []),
                (["vers=4.0", "vers=4.2"], [OPTION]), (["vers=4"], [OPTION]),
                (["defaults"], [OPTION]), (["vers=3"], [OPTION])):
            self.write("etc/fstab", "#old:/ /old nfs vers=4.2 0 0\n/dev/sda / ext4 rw 0 1\n" +
                       "".join(f"filer:/ /srv nfs {options} 0 0\n" for options in mounts))
            self.assertEqual(self.load(), expected, mounts)


if __name__ == "__main__":
    unittest.main()
