#!/usr/bin/python3
"""Checks cases.yaml against the parsers and the network renderers of Debian's cloud-init.

Usage: oracle.py [PACKAGE.deb...]. It unpacks cloud-init and its libraries from the APT mirror into
a temporary directory, with the given packages in place of those of the same name. It installs
nothing, and runs none of its data sources.
"""

import configparser
import importlib
import logging
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest

import yaml

CASES = yaml.safe_load(pathlib.Path(__file__).with_name("cases.yaml").read_text())
PACKAGES = {"cloud-init", "python3-configobj", "python3-jinja2", "python3-markupsafe",
            "python3-jsonpatch", "python3-json-pointer", "python3-netifaces", "python3-requests",
            "python3-urllib3", "python3-idna", "python3-certifi", "python3-chardet",
            "python3-charset-normalizer", "python3-six", "python3-serial"}
RENDERERS = {"netplan": "debian", "eni": "debian", "networkd": "arch", "network-manager": "rhel",
             "sysconfig": "rhel"}
HANDLED = {"text/x-shellscript", "text/cloud-boothook", "text/jinja2"}


def unpack(folder, given):
    wanted = PACKAGES - {pathlib.Path(one).name.split("_")[0] for one in given}
    subprocess.run(["apt-get", "download", "-qq", "-o", "APT::Sandbox::User=root", *wanted],
                   cwd=folder, check=True)
    for package in (*folder.glob("*.deb"), *given):
        subprocess.run(["dpkg-deb", "--extract", package, folder], check=True)
    sys.path.insert(0, str(folder / "usr/lib/python3/dist-packages"))


def module(name):
    return importlib.import_module(f"cloudinit.{name}")


def parts(text):
    """Returns the type and the content of each part that cloud-init finds in user data."""
    message = module("user_data").UserDataProcessor(module("helpers").Paths({})).process(text)
    return [(part.get_content_type(), module("util").fully_decoded_payload(part))
            for part in message.walk() if not part.is_multipart()]


def takes_effect(kind, content):
    if kind != "text/cloud-config":
        return kind in HANDLED
    return module("util").load_yaml(content, default={}).get("timezone") == "UTC"


def interface_text(renderer, folder, name):
    """Returns what the renderer has written about one interface."""
    files = [one for one in sorted(folder.rglob("*")) if one.is_file() and one.suffix != ".rules"]
    if renderer == "netplan":
        return yaml.dump(yaml.safe_load(files[0].read_text())["network"]["ethernets"][name])
    if renderer == "eni":
        return "".join(one for one in files[0].read_text().split("\nauto ") if one.startswith(name))
    return "".join(one.read_text() for one in files if name in one.name)


def has_default_route(renderer, text, gateway):
    via = re.escape(gateway)
    if renderer == "network-manager":
        profile = configparser.ConfigParser()
        profile.read_string(text)
        values = profile["ipv6" if ":" in gateway else "ipv4"].values()
        return gateway in values or f"0.0.0.0/0,{gateway}" in values
    pattern = {"netplan": rf"gateway[46]: {via}|to: 0.0.0.0/0\s+via: {via}",
               "eni": rf"gateway {via}|default gw {via}",
               "networkd": rf"\[Route\]\s+(Destination=0.0.0.0/0\s+)?Gateway={via}",
               "sysconfig": rf"(GATEWAY|IPV6_DEFAULTGW)={via}"}[renderer]
    return re.search(pattern, text) is not None


class Oracle(unittest.TestCase):
    def render(self, config, renderer):
        folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (folder / "config").write_text(config)
        # Each call changes global settings, so that a later one would write outside its directory.
        done = subprocess.run(
            [sys.executable, "-m", "cloudinit.cmd.devel.net_convert", "--kind=yaml",
             f"--network-data={folder}/config", f"--directory={folder}/out",
             f"--distro={RENDERERS[renderer]}", f"--output-kind={renderer}"],
            env={**os.environ, "PYTHONPATH": sys.path[0]}, capture_output=True, text=True,
            check=False)
        self.assertEqual(done.returncode, 0, done.stderr)
        return folder / "out"

    def check_network(self, case, renderer):
        folder = self.render(case["config"], renderer)
        for name, network in yaml.safe_load(case["config"])["ethernets"].items():
            text = interface_text(renderer, folder, name)
            for address in network.get("addresses", []):
                self.assertIn(address.split("/")[0], text)
            if network.get("dhcp4"):
                self.assertRegex(text, "dhcp4: true|inet dhcp|DHCP=ipv4|method=auto|BOOTPROTO=dhcp")
        for name, gateway in case["gateways"][:2]:
            text = interface_text(renderer, folder, name)
            self.assertTrue(has_default_route(renderer, text, gateway), f"{gateway} in {text}")

    def test_each_renderer_gives_the_addresses_and_the_preferred_gateways(self):
        for title, case in CASES["networks"].items():
            for renderer in RENDERERS:
                with self.subTest(title, renderer=renderer):
                    self.check_network(case, renderer)

    def test_user_data_is_ignored_exactly_if_clusterd_finds_a_problem(self):
        for case in CASES["user_data"]:
            with self.subTest(case["text"]):
                self.assertEqual(any(takes_effect(*part) for part in parts(case["text"])),
                                 "problem" not in case)

    def test_users_can_replace_the_default_user(self):
        users = module("distros.ug_util")
        settings = {"default_user": {"name": "debian"}}
        for text, expected in CASES["default_user"].items():
            with self.subTest(text):
                distro = module("distros").fetch("debian")("debian", settings, None)
                sources = [yaml.safe_load(text), {"users": ["default"]}]
                merged = module("util").mergemanydict(sources)
                name, _ = users.extract_default(users.normalize_users_groups(merged, distro)[0])
                self.assertEqual(name is not None, expected)

    def test_a_clone_gets_the_agent_and_the_script(self):
        config, script = parts(CASES["clone_vendor_data"])
        self.assertEqual((config[0], script[0]), ("text/cloud-config", "text/x-shellscript"))
        self.assertEqual(yaml.safe_load(config[1])["packages"], ["qemu-guest-agent"])


if __name__ == "__main__":
    logging.disable(logging.WARNING)
    with tempfile.TemporaryDirectory() as directory:
        unpack(pathlib.Path(directory), sys.argv[1:])
        unittest.main(argv=sys.argv[:1])
