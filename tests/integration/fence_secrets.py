#!/usr/bin/python3
"""The real fence agents switch ipmi_sim and snmpsim, while another user reads all arguments.

usage: fence_secrets.py HELPER_DIR [TEST...]

The agents get the environment that clusterd gives them. The lab test fence_arguments covers the
daemon. This test needs root, and runs in network and pid namespaces of its own.
"""

import os
import pathlib
import subprocess
import sys
import tempfile
import unittest

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "../lab"))

from clusterlab.argument_watcher import watch_arguments  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402

PASSWORD = "s3c'r$t\\-P#"  # ipmi_sim accepts no space
PRIVACY = '"pr1v\\ate" # x'
COMMUNITY = "c0m'mu\"ni ty#"
KEY = "6b67ff20c3a95c22270d098081828384"  # ipmi_sim has keys of 16 bytes
OUTLETS = "1.3.6.1.4.1.318.1.1.4.4.2.1"


class DeviceTest(unittest.TestCase):
    agent = program = ""
    options = {}

    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.folder.chmod(0o755)

    def script(self, name, body):
        path = self.folder / name
        path.write_text(f"#!/bin/sh\n{body}\n")
        path.chmod(0o700)
        return path

    def printer(self, name, secret):
        (self.folder / f"{name}.txt").write_text(secret + "\n")
        return self.script(name, f"cat {self.folder}/{name}.txt")

    def serve(self, *argv):
        server = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                                  stderr=subprocess.DEVNULL)
        self.addCleanup(server.wait)
        self.addCleanup(server.kill)
        return server

    def call(self, action, agent=None, **options):
        given = {"ip": "127.0.0.1", "power_wait": 0, **self.options, **options, "action": action}
        return subprocess.run(
            [agent or self.agent], text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
            input="".join(f"{key}={value}\n" for key, value in given.items()), timeout=60,
            env={"PATH": "/usr/sbin:/usr/bin", "LC_ALL": "C", "HOME": "/root",
                 "PYTHONWARNINGS": "ignore", "PYTHONDONTWRITEBYTECODE": "1", "PYTHONPATH": HELPERS},
            start_new_session=True, check=False)

    def switch(self, **options):
        """Powers off and on. Returns the arguments that the watcher has seen."""
        with watch_arguments() as seen:
            for action in ("off", "on"):
                result = self.call(action, **options)
                self.assertIn(f"Success: Powered {action.upper()}", result.stdout)
        self.assertTrue(any(self.program.encode() in line for line in seen))
        return seen

    def assert_hidden(self, seen, *secrets):
        self.assertEqual([line for line in seen if any(one.encode() in line for one in secrets)],
                         [])


class Ipmi(DeviceTest):
    agent, program = "fence_ipmilan", "ipmitool"
    options = {"username": "admin", "lanplus": 1, "cipher": 3, "ipmitool_timeout": 1}

    def start(self, key=""):
        power = self.folder / "power"
        power.write_text("1\n")
        control = self.script("control", f'if [ "$2" = get ]; then echo "power:$(cat {power})"; '
                                         f'else echo "$4" > {power}; fi')
        (self.folder / "lan.conf").write_text(
            'name "bmc"\nset_working_mc 0x20\nstartlan 1\naddr 127.0.0.1 623\npriv_limit admin\n'
            "allowed_auths_admin md5\nguid a123456789abcdefa123456789abcdef\n"
            + (f"bmc_key {key}\n" if key else "")
            + f'endlan\nchassis_control "{control} 0x20"\n'
            f'user 2 true "admin" "{PASSWORD}" admin 10 md5\n')
        (self.folder / "commands").write_text(
            "mc_setbmc 0x20\nmc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02\n"
            "mc_enable 0x20\n")
        self.serve("ipmi_sim", "-c", self.folder / "lan.conf", "-f", self.folder / "commands",
                   "-s", self.folder, "-n")
        keys = {"hexadecimal_kg": key} if key else {}
        wait_until(lambda: self.call("status", password=PASSWORD, **keys).returncode == 0, 30.0,
                   "the BMC responds")

    def test_every_way_to_declare_the_password(self):
        self.start()
        for options in ({"password": PASSWORD}, {"passwd": PASSWORD, "lanplus": 0},
                        {"password_script": self.printer("password", PASSWORD)}):
            with self.subTest(list(options)):
                self.assert_hidden(self.switch(**options), PASSWORD)

    def test_the_other_names_of_the_agent(self):
        self.start()
        for name in ("idrac", "ilo3", "ilo4", "ilo5", "imm", "ipmilanplus"):
            with self.subTest(name):
                self.assert_hidden(self.switch(agent=f"fence_{name}", password=PASSWORD), PASSWORD)

    def test_sudo_and_wrappers_pass_on_the_password_and_the_key(self):
        self.start(KEY)
        for options in ({}, {"use_sudo": 1},
                        {"ipmitool_path": self.script("a", 'env -i /usr/bin/ipmitool "$@"')},
                        {"ipmitool_path": self.script("b", 'ipmitool "$@" < /dev/null')}):
            with self.subTest(options):
                seen = self.switch(password=PASSWORD, hexadecimal_kg=KEY, **options)
                self.assert_hidden(seen, PASSWORD, KEY)

    def test_a_key_with_a_line_feed_and_padding(self):
        key = "0a" + KEY[2:-2] + "00"
        self.start(key)
        self.assert_hidden(self.switch(password=PASSWORD, hexadecimal_kg=key), PASSWORD, key)
        self.assert_hidden(self.switch(password=PASSWORD, hexadecimal_kg=key, use_sudo=1), PASSWORD)

    def test_a_key_with_a_zero_byte_still_works(self):
        key = KEY[:4] + "00" + KEY[6:]
        self.start(key)
        self.assert_hidden(self.switch(password=PASSWORD, hexadecimal_kg=key), PASSWORD)

    def test_wrong_secrets_fail_and_stay_hidden(self):
        self.start(KEY)
        for password, key in (("wr0ng", KEY), (PASSWORD, KEY[2:]), (PASSWORD, KEY + "f")):
            with watch_arguments() as seen:
                result = self.call("status", password=password, hexadecimal_kg=key)
            self.assertEqual(result.returncode, 1, result.stdout)
            self.assert_hidden(seen, password, key)


class Snmp(DeviceTest):
    agent, program = "fence_apc_snmp", "snmp"
    options = {"plug": 1, "ipport": 1161}
    version_3 = {"snmp_version": 3, "username": "fencer", "snmp_auth_prot": "SHA",
                 "snmp_priv_prot": "AES"}

    def setUp(self):
        super().setUp()
        for name in ("data", "cache"):
            (self.folder / name).mkdir()
            os.chown(self.folder / name, 1, 1)
        # snmpsim selects the file by the community. For version 3, it uses the transport.
        for name in (COMMUNITY, "1.3.6.1.6.1.1.0"):
            (self.folder / f"data/{name}.snmprec").write_text(
                f"1.3.6.1.2.1.1.2.0|6|1.3.6.1.4.1.318.1.3.4.2\n{OUTLETS}.3.1|2:writecache|value=1\n"
                f"{OUTLETS}.4.1|4|n1\n1.3.6.1.6.3.1.1.6.1.0|2|0\n")
        # It starts before any watcher, which therefore ignores it.
        self.serve("snmpsimd", "--process-user=daemon", "--process-group=daemon",
                   f"--data-dir={self.folder}/data", f"--cache-dir={self.folder}/cache",
                   "--v3-user=fencer", f"--v3-auth-key={PASSWORD}", "--v3-auth-proto=SHA",
                   f"--v3-priv-key={PRIVACY}", "--v3-priv-proto=AES",
                   "--agent-udpv4-endpoint=127.0.0.1:1161")
        wait_until(lambda: self.call("status", community=COMMUNITY).returncode == 0, 60.0,
                   "the PDU responds")

    def wrappers(self, prefix):
        return {f"{name}_path": self.script(name, f'{prefix} /usr/bin/{name} "$@"')
                for name in ("snmpget", "snmpset", "snmpwalk")}

    def test_communities_and_passwords(self):
        scripts = {"password_script": self.printer("password", PASSWORD),
                   "snmp_priv_passwd_script": self.printer("privacy", PRIVACY)}
        for options in ({"community": COMMUNITY},
                        {"community": COMMUNITY, "snmp_version": "2c", **self.wrappers("")},
                        {**self.version_3, "password": PASSWORD, "snmp_priv_passwd": PRIVACY},
                        {**self.version_3, **scripts, **self.wrappers("")}):
            with self.subTest(list(options)):
                self.assert_hidden(self.switch(**options), COMMUNITY, PASSWORD, PRIVACY)

    def test_a_wrong_password_fails_and_stays_hidden(self):
        with watch_arguments() as seen:
            result = self.call("status", **self.version_3, **self.wrappers(""),
                               password="wr0ng-password", snmp_priv_passwd=PRIVACY)
        self.assertEqual(result.returncode, 1, result.stdout)
        self.assert_hidden(seen, "wr0ng-password", PRIVACY)

    def test_a_wrapper_without_the_environment_still_works(self):
        self.switch(community=COMMUNITY, **self.wrappers("env -i"))
        self.switch(**self.version_3, password=PASSWORD, snmp_priv_passwd=PRIVACY,
                    **self.wrappers("env -i"))


if __name__ == "__main__":
    if os.getpid() != 1:
        os.execvp("unshare", ["unshare", "--net", "--pid", "--mount-proc", "--kill-child",
                              sys.executable, *sys.argv])
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    HELPERS = os.path.realpath(sys.argv.pop(1))
    unittest.main()
