#!/usr/bin/python3
"""Runs actions of etc/setup/setup-host in a mount namespace with empty directories. Needs root."""

import pathlib
import shutil
import subprocess
import tempfile
import unittest

SCRIPT = pathlib.Path(__file__).resolve().parents[2] / "etc/setup/setup-host"
REPLACED = ("etc", "run", "usr/sbin", "var/lib")


class SetupHost(unittest.TestCase):
    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        for directory in REPLACED:
            (self.root / directory).mkdir(parents=True)
        shutil.copytree("/etc/alternatives", self.root / "etc/alternatives", symlinks=True)
        for program in ("clusterctl", "corosync", "nft", "openssl"):
            (self.root / "usr/sbin" / program).symlink_to("/usr/bin/true")

    def run_action(self, *words, text="", before=":"):
        """Runs the shell command `before` and then the action. Returns the action's lines."""
        mounts = "".join(f"mount --bind {self.root}/{one} /{one}\n" for one in REPLACED)
        done = subprocess.run(
            ["unshare", "--mount", "--pid", "--fork", "--mount-proc", "sh", "-ec",
             f'{mounts}{before}\n"$@"', "sh", SCRIPT, *words],
            input=f"{len(text)}\n{text}", capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout.splitlines()[1:]

    def test_the_name_of_a_watchdog_holder_adds_no_line_to_the_inspection(self):
        test_root = "var/lib/clusterd-test-root"
        entry = self.root / test_root / "sys/class/watchdog/watchdog0"
        entry.mkdir(parents=True)
        (entry / "identity").write_text("iTCO_wdt\n")
        (entry / "state").write_text("active\n")
        (self.root / test_root / "dev").mkdir()
        (self.root / test_root / "dev/watchdog0").touch()
        for name in ("x\nwatchdog /x", r"x\nwatchdog /x"):
            hold = f"exec 8</{test_root}/dev/watchdog0; printf %s '{name}' >/proc/self/comm"
            keys = [line.split(" ")[0] for line in self.run_action("inspect", before=hold)]
            self.assertIn("watchdog-holder", keys)
            self.assertNotIn("watchdog", keys)

    def test_only_root_can_read_a_corosync_conf_that_contains_the_key(self):
        conf = self.root / "etc/corosync/corosync.conf"
        for option, mode in (("keyfile: /etc/key", 0o644), ("key: c2VjcmV0", 0o600)):
            conf.unlink(missing_ok=True)
            self.run_action("write_conf", "", text=f"totem {{\n\t{option}\n}}\n")
            self.assertEqual(conf.stat().st_mode & 0o777, mode)

    def test_a_satellite_replaces_its_key_without_corosync(self):
        (self.root / "usr/sbin/systemctl").symlink_to("/usr/bin/true")
        self.run_action("become_satellite", "4")
        stored = self.root / "etc/clusterd/satellite-id"
        self.assertEqual((stored.read_text(), stored.stat().st_mode & 0o777), ("4\n", 0o644))
        (self.root / "usr/sbin/corosync").unlink()
        (self.root / "etc/corosync").mkdir()
        (self.root / "etc/corosync/authkey").write_text("old")
        self.run_action("stage_key", text="new")
        self.run_action("switch_key", "3")
        self.run_action("finish_key", "3")
        self.assertEqual([(key.name, key.read_text()) for key in self.root.glob("etc/corosync/*")],
                         [("authkey", "new")])


if __name__ == "__main__":
    unittest.main()
