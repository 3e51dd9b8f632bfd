#!/usr/bin/python3
"""Tests `clusterctl import pacemaker` with CIBs that Pacemaker's crm_verify accepts.

  import_pacemaker.py BIN_FOLDER
"""

import itertools
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import unittest
import uuid

import yaml

CLUSTERCTL = os.path.join(os.path.abspath(sys.argv.pop(1)), "clusterctl")
os.environ["PATH"] += ":/usr/sbin"
IDS = (f"id{number}" for number in itertools.count())
PASSWORD = "s3cr3t-word"


def settings(kind, values, extra=""):
    pairs = "".join(f'<nvpair id="{next(IDS)}" name="{name}" value="{value}"/>\n'
                    for name, value in (values or {}).items())
    return f'<{kind} id="{next(IDS)}" {extra}>{pairs}</{kind}>' if pairs else ""


def primitive(name, agent, parameters=None, meta=None, extra=""):
    standard, *provider, kind = agent.split(":")
    provided = f'provider="{provider[0]}"' if provider else ""
    return (f'<primitive id="{name}" class="{standard}" {provided} type="{kind}">'
            f'{settings("instance_attributes", parameters)}{settings("meta_attributes", meta)}'
            f'{extra}</primitive>\n')


def vm(name, meta=None, extra="", **parameters):
    return primitive(name, "ocf:heartbeat:VirtualDomain",
                     {"config": f"/nonexistent/{name}.xml"} | parameters, meta, extra)


def filesystem(name, **parameters):
    return primitive(name, "ocf:heartbeat:Filesystem", {
        "device": f"/dev/{name}", "directory": f"/{name}", "fstype": "xfs"} | parameters)


def bmc(node):
    return primitive(f"bmc-{node}", "stonith:fence_ipmilan", {
        "ip": f"192.0.2.{node[1]}", "username": "a", "passwd": PASSWORD, "pcmk_host_list": node})


def glue_bmc(node, **parameters):
    return primitive(f"bmc-{node}", "stonith:external/ipmi", {
        "hostname": node, "ipaddr": f"192.0.2.{node[1]}", "userid": "a", "passwd": PASSWORD
    } | parameters)


def pdu(name, address, **parameters):
    return primitive(name, "stonith:fence_apc",
                     {"ip": address, "username": "a", "password": PASSWORD} | parameters)


def resource_set(*names, extra=""):
    members = "".join(f'<resource_ref id="{name}"/>' for name in names)
    return f'<resource_set id="{next(IDS)}" {extra}>{members}</resource_set>'


def drbd(name, meta=None):
    return (f'<clone id="{name}-clone">'
            + settings("meta_attributes", {"promotable": "true", "clone-max": 2} | (meta or {}))
            + primitive(name, "ocf:linbit:drbd", {"drbd_resource": name}) + "</clone>")


def on_drbd(name, user):
    return (f'<rsc_order id="{next(IDS)}" first="{name}-clone" first-action="promote"'
            f' then="{user}" then-action="start"/><rsc_colocation id="{next(IDS)}" rsc="{user}"'
            f' with-rsc="{name}-clone" with-rsc-role="Promoted" score="INFINITY"/>')


def drbd_resource(minor, metadata="internal", volume=0, peer="n2.example.com", port=None):
    return f"""resource r{minor} {{
        net {{ cram-hmac-alg sha1; shared-secret "{PASSWORD}"; }}
        volume {volume} {{ device minor {minor}; disk /dev/vg/r{minor}; meta-disk {metadata}; }}
        on n1 {{ address 192.0.2.1:{7700 + minor}; }}
        on {peer} {{ address 192.0.2.2:{port or 7700 + minor}; }}
    }}\n"""


class Import(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = pathlib.Path(folder.name)
        self.options = []
        for name in "abcd":
            (self.folder / f"{name}.xml").write_text(
                f"<domain type='kvm'><name>{name}</name><uuid>{uuid.uuid4()}</uuid>"
                "<memory unit='MiB'>64</memory><os><type>hvm</type></os></domain>")

    def call(self, *command):
        return subprocess.run(command, capture_output=True, text=True, cwd=self.folder, check=False)

    def write_cib(self, resources, constraints="", sections="", properties=None):
        nodes = "".join(f'<node id="{n}" uname="n{n}">'
                        f'{settings("instance_attributes", {"rack": rack})}</node>'
                        for n, rack in enumerate("xxyy", 1))
        options = settings("cluster_property_set",
                           {"stonith-enabled": "false"} | (properties or {}))
        (self.folder / "cib.xml").write_text(
            '<cib validate-with="pacemaker-3.7" epoch="1" num_updates="0" admin_epoch="0">'
            f"<configuration><crm_config>{options}</crm_config><nodes>{nodes}</nodes>"
            f"<resources>{resources}</resources><constraints>{constraints}</constraints>"
            f"{sections}</configuration><status/></cib>")

    def run_import(self, capacity="8GiB,8"):
        return self.call(CLUSTERCTL, "--json", "import", "pacemaker", "cib.xml", "--to", "out",
                         "--domains", ".", "--capacity", capacity, *self.options)

    def translate(self, *parts, **named):
        """Returns the YAML, and keeps the omissions as (id, reason)."""
        self.write_cib(*parts, **named)
        self.assert_succeeds(self.call("crm_verify", "-V", "--xml-file", "cib.xml"))
        result = self.run_import()
        self.assert_succeeds(result)
        self.assert_succeeds(self.call(CLUSTERCTL, "plan", "-f", "out"))
        text = (self.folder / "out/cluster.yaml").read_text()
        report = (self.folder / "out/not-translated.txt").read_text()
        self.assertNotIn(PASSWORD, text + report + result.stdout + result.stderr)
        self.omitted = [(notice["args"]["id"], notice["args"]["reason"])
                        for notice in json.loads(result.stdout)["notices"]
                        if notice["code"] == "import_omitted"]
        self.assertEqual(report.count("\n  cib.xml:"), len(self.omitted))
        self.result = json.loads(result.stdout)
        return yaml.safe_load(text)

    def assert_succeeds(self, result):
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)

    def test_a_description_is_kept_without_its_control_characters(self):
        described = vm("a").replace("<primitive ", '<primitive description="Owner: x&#x9b;" ')
        vms = self.translate(described + vm("b"))["vms"]
        self.assertEqual(vms["a"]["description"], "Owner: x?")
        self.assertNotIn("description", vms["b"])

    def reasons(self, identity):
        return {reason["code"] for name, reason in self.omitted if name == identity}

    def omitted_settings(self):
        return {reason["args"]["name"] for _, reason in self.omitted
                if reason["code"] == "import_setting"}

    def test_templates_references_and_defaults_are_inherited(self):
        template = ('<template id="t" class="ocf" provider="heartbeat" type="VirtualDomain">'
                    + settings("meta_attributes", {"allow-migrate": "yes", "priority": 7})
                    + '<operations id="ops"><op id="op" name="stop" interval="0" timeout="2min"/>'
                    "</operations></template>")
        derived = ('<primitive id="a" template="t">'
                   + settings("instance_attributes", {"config": "/nonexistent/a.xml"})
                   + '<meta_attributes id="m"><nvpair id="p" name="priority" value="9"/>'
                   "</meta_attributes></primitive>")
        vms = self.translate(
            template + derived
            + vm("b", extra='<meta_attributes id-ref="m"/><operations id-ref="ops"/>')
            + vm("c", {"is-managed": "off", "priority": 1},
                 settings("meta_attributes", {"priority": 2}, 'score="5"'))
            + vm("d", {"target-role": "Stopped"}),
            sections=f'<rsc_defaults>{settings("meta_attributes", {"migration-threshold": 2})}'
                     f'</rsc_defaults><op_defaults>{settings("meta_attributes", {"timeout": 90})}'
                     "</op_defaults>")["vms"]
        self.assertEqual([vms[name].get("priority") for name in "abcd"], [509, 509, 502, None])
        self.assertEqual([vms[name]["shutdown_timeout"] for name in "abc"], ["2m", "2m", "90s"])
        self.assertEqual([vms[name].get("migration") for name in "ab"], [None, "restart"])
        self.assertEqual([vms[name].get("state") for name in "bcd"], [None, "unmanaged", "stopped"])
        self.assertEqual(vms["a"]["restart"], {"attempts": 1})

    def test_groups_and_clones_become_resources_in_order(self):
        config = self.translate(
            f'<group id="g">{filesystem("fs1", options="user=u,password=" + PASSWORD)}'
            f'{filesystem("fs2")}{vm("a")}{vm("b")}</group>{vm("c")}'
            f'<clone id="nfs-clone">{filesystem("nfs")}</clone>'
            f'<clone id="drbd-clone">{settings("meta_attributes", {"promotable": "true"})}'
            f'{primitive("drbd", "ocf:linbit:drbd")}</clone>'
            + primitive("ip", "ocf:heartbeat:IPaddr2", {"ip": "192.0.2.9"}),
            '<rsc_order id="o1" first="nfs-clone" then="g"/>'
            '<rsc_order id="o2" first="drbd-clone" first-action="promote" then="c"'
            ' then-action="start"/>'
            '<rsc_location id="l" rsc="nfs-clone" node="n4" score="-INFINITY"/>')
        vms = config["vms"]
        self.assertEqual([vms[name]["resources"] for name in "ab"], [["nfs", "fs1", "fs2"]] * 2)
        self.assertEqual(vms["b"]["placement"], {"avoid": ["n4"], "affinity": ["a"]})
        self.assertEqual(vms["b"]["start_after"], ["a"])
        self.assertEqual({name: resource.get("exclusive", True)
                          for name, resource in config["resources"].items()},
                         {"nfs": False, "fs1": True, "fs2": True})
        self.assertEqual(vms["c"]["state"], "unmanaged")
        self.assertEqual(self.reasons("c"), {"import_vm_unmanaged"})
        self.assertEqual(self.drbd_blockers(), {"drbd": "import_drbd_needs_dump"})
        self.assertEqual(self.reasons("ip"), {"import_resource_unused"})

    def use_drbd(self, resources, **disks):
        """Passes drbdadm's dump of the resources to the import, and gives VMs a block device."""
        (self.folder / "drbd.conf").write_text(
            "global { usage-count no; disable-ip-verification; }\n" + "".join(resources))
        dump = self.call("env", "__DRBD_NODE__=n1", "/lib/drbd/drbdadm-84", "-c", "drbd.conf",
                         "dump-xml")
        self.assert_succeeds(dump)
        (self.folder / "drbd.xml").write_text(dump.stdout)
        self.options = ["--drbd", "drbd.xml"]
        for name, device in disks.items():
            file = self.folder / f"{name}.xml"
            file.write_text(file.read_text().replace("</os>", (
                "</os><devices><disk type='block' device='disk'><driver type='raw' cache='none'/>"
                f"<source dev='{device}'/><target dev='vda'/></disk></devices>")))

    def drbd_blockers(self):
        return {name: reason["args"]["reason"]["code"] for name, reason in self.omitted
                if reason["code"] == "import_drbd_rejected"}

    def test_drbd_below_one_vm_becomes_a_mirror(self):
        self.use_drbd([drbd_resource(0), drbd_resource(1, "/dev/vg/meta")],
                      a="/dev/drbd0", b="/dev/drbd/by-res/r1/0")
        config = self.translate(
            vm("a") + vm("b") + drbd("r0") + drbd("r1", {"promoted-max": 2})
            + "".join(bmc(f"n{n}") for n in range(1, 5)), on_drbd("r0", "a") + on_drbd("r1", "b"))
        self.assertEqual(config["mirrors"]["r0"], {
            "nodes": ["n1", "n2"], "minor": 0, "port": 7700,
            "existing": {f"n{n}": {"device": "/dev/vg/r0", "address": f"192.0.2.{n}"}
                         for n in (1, 2)}})
        self.assertEqual(config["mirrors"]["r1"]["existing"]["n2"]["metadata"], "/dev/vg/meta")
        self.assertEqual([one.get("state") for one in config["vms"].values()], [None, None])
        self.assertEqual(self.result["blockers"], 0)

    def test_a_file_system_on_drbd_is_a_blocker_also_without_an_order(self):
        self.use_drbd(map(drbd_resource, range(4)), d="/dev/drbd3p1")
        groups = "".join(
            f'<group id="g{name}">{filesystem("fs" + name, device=device)}{vm(name)}</group>'
            for name, device in zip("abc", ("/dev/drbd0", "/dev/inner/lv", "/dev/drbd2")))
        config = self.translate(
            groups + vm("d") + "".join(drbd(f"r{n}") for n in range(4)), on_drbd("r0", "ga")
            + '<rsc_colocation id="with" rsc="fsb" with-rsc="r1-clone" score="INFINITY"/>')
        self.assertFalse({"mirrors", "resources"} & set(config))
        self.assertEqual([one.get("state") for one in config["vms"].values()], ["unmanaged"] * 4)
        self.assertEqual(list(self.drbd_blockers().values()),
                         ["import_drbd_below_resource", "import_drbd_not_one_vm"] * 2)
        self.assertIn("import_topic_drbd", [
            one["args"]["topic"]["code"] for one in self.result["notices"]
            if one["code"] == "import_blocker"])

    def test_drbd_that_cannot_be_a_mirror_is_a_blocker(self):
        self.use_drbd([drbd_resource(0), drbd_resource(1, "/dev/vg/meta[1]"),
                       drbd_resource(2, volume=1), drbd_resource(3, peer="other"),
                       drbd_resource(4, port=7000)], a="/dev/drbd0")
        config = self.translate(vm("a") + drbd("r0", {"target-role": "Stopped"})
                                + "".join(drbd(f"r{n}") for n in range(1, 6)))
        self.assertEqual(config["vms"]["a"]["state"], "unmanaged")
        self.assertEqual(self.drbd_blockers(), {
            "r0": "import_drbd_not_promoted", "r1": "drbd_needs_one_volume",
            "r2": "drbd_needs_one_volume", "r3": "drbd_host_unknown", "r4": "drbd_numbers_differ",
            "r5": "drbd_resource_unknown"})

    def test_sets_and_scores_become_rules(self):
        vms = self.translate(
            "".join(map(vm, "abcd")),
            f'<rsc_colocation id="c1" score="-INFINITY">{resource_set(*"abc")}</rsc_colocation>'
            '<rsc_colocation id="c2" rsc="d" with-rsc="a" score="50"/>'
            '<rsc_order id="o">' + resource_set("a", "b", extra='sequential="false"')
            + f'{resource_set("c", "d")}</rsc_order>')["vms"]
        self.assertEqual(vms["c"]["placement"], {"anti_affinity": ["a", "b"]})
        self.assertEqual(vms["d"]["placement"], {"prefer": {"affinity": ["a"]}})
        self.assertEqual([vms[name].get("start_after") for name in "bcd"],
                         [None, ["a", "b"], ["a", "b", "c"]])

    def test_location_scores_and_rules_are_added(self):
        vms = self.translate(
            vm("a") + vm("b"),
            '<rsc_location id="l1" rsc-pattern="^[ab]$"><rule id="r1" score="10">'
            '<expression id="e1" attribute="rack" operation="eq" value="x"/></rule></rsc_location>'
            '<rsc_location id="l2" rsc="a" node="n3" score="INFINITY" role="Started"/>'
            '<rsc_location id="l3" rsc="tag" node="n1" score="-20"/>'
            '<rsc_location id="l4" rsc="b"><rule id="ping" score="-INFINITY">'
            '<expression id="e2" attribute="pingd" operation="not_defined"/></rule></rsc_location>',
            '<tags><tag id="tag"><obj_ref id="b"/></tag></tags>')["vms"]
        self.assertEqual(vms["a"]["placement"], {"prefer": {"nodes": ["n3", ["n1", "n2"]]}})
        self.assertEqual(vms["b"]["placement"], {"avoid": ["n1"], "prefer": {"nodes": ["n2"]}})
        self.assertEqual(self.reasons("ping"), {"import_rule"})

    def test_an_opt_in_cluster_allows_only_nodes_with_a_score(self):
        vms = self.translate(vm("a") + vm("b"), "".join(
            f'<rsc_location id="l{n}" rsc="a" node="n{n}" score="0"/>' for n in (1, 2)),
            properties={"symmetric-cluster": "false"})["vms"]
        self.assertEqual(vms["a"]["placement"], {"allow": ["n1", "n2"]})
        self.assertEqual(vms["b"]["state"], "stopped")

    def test_an_opt_in_cluster_keeps_a_vm_on_the_nodes_of_its_resource(self):
        vms = self.translate(
            vm("a") + filesystem("fs"),
            "".join(f'<rsc_location id="l{n}" rsc="a" node="n{n}" score="0"/>' for n in (1, 2))
            + '<rsc_location id="lf" rsc="fs" node="n1" score="0"/>'
            '<rsc_colocation id="c" rsc="a" with-rsc="fs" score="INFINITY"/>'
            '<rsc_order id="o" first="fs" then="a"/>',
            properties={"symmetric-cluster": "false"})["vms"]
        self.assertEqual(vms["a"]["placement"], {"allow": ["n1"]})

    def test_nothing_starts_that_pacemaker_keeps_stopped(self):
        stopped = {"target-role": "Stopped"}
        volume = primitive("lv", "ocf:heartbeat:LVM-activate",
                           {"vgname": "vg", "vg_access_mode": "system_id"})
        vms = self.translate(
            vm("a", stopped) + vm("b") + vm("c")
            + f'<clone id="lvs">{volume}{settings("meta_attributes", stopped)}</clone>',
            '<rsc_colocation id="with" rsc="b" with-rsc="a" score="INFINITY"/>'
            '<rsc_order id="o" first="lvs" then="c" kind="Optional"/>')["vms"]
        self.assertEqual(vms["b"]["state"], "stopped")
        self.assertTrue(vms["c"].get("state") == "unmanaged" or "resources" not in vms["c"])

    def test_host_maps_and_levels_become_devices(self):
        plugs = "n1:1;n2:2,3 n3=4"
        config = self.translate(
            "".join(bmc(f"n{n}") for n in range(1, 5))
            + pdu("pa", "192.0.2.20", pcmk_host_map=plugs)
            + pdu("pb", "192.0.2.21", pcmk_host_map="n1:1") + pdu("dynamic", "192.0.2.22")
            + primitive("scsi", "stonith:fence_scsi", {"pcmk_host_list": "n1 n2"}),
            sections='<fencing-topology>'
            '<fencing-level id="f2" target="n1" index="2" devices="pa,pb"/>'
            '<fencing-level id="f1" target="n1" index="1" devices="bmc-n1"/>'
            '<fencing-level id="f3" target-pattern="n[3]" index="1" devices="bmc-n3"/>'
            '<fencing-level id="half" target-pattern="n[3]" index="2" devices="pa,pb"/>'
            "</fencing-topology>")
        self.assertEqual([config["nodes"][f"n{n}"]["fencing"] for n in (1, 2, 3)],
                         [[["bmc-n1"], ["pa-n1", "pb"]], [["bmc-n2"], ["pa-n2"]], [["bmc-n3"]]])
        devices = config["fence_devices"]
        self.assertEqual(devices["pa-n2"]["options"]["plug"], "2,3")
        self.assertNotIn("plug", devices["bmc-n1"]["options"])
        self.assertEqual(devices["pb"]["secrets"],
                         {"password": "/etc/clusterd/secrets/pb-password"})
        secret = self.folder / "out/secrets/pb-password"
        self.assertEqual((secret.read_text(), secret.stat().st_mode & 0o777),
                         (PASSWORD + "\n", 0o600))
        self.assertEqual([self.reasons(name) for name in ("half", "scsi")],
                         [{"import_fence_level"}, {"import_fence_agent"}])
        self.assertTrue(self.reasons("dynamic"))

    def test_external_ipmi_becomes_fence_ipmilan(self):
        devices = self.translate(
            glue_bmc("n1", interface="lanplus", priv="OPERATOR", passwd_method="env")
            + glue_bmc("n2", passwd="/root/ipmi", passwd_method="file")
            + glue_bmc("n3", interface="open")
            + glue_bmc("n4", pcmk_host_list="n3"))["fence_devices"]
        self.assertEqual({name: device["agent"] for name, device in devices.items()},
                         {"bmc-n1": "fence_ipmilan", "bmc-n2": "fence_ipmilan"})
        self.assertEqual(devices["bmc-n1"]["options"],
                         {"ip": "192.0.2.1", "username": "a", "lanplus": 1, "privlvl": "operator"})
        self.assertNotIn("lanplus", devices["bmc-n2"]["options"])
        self.assertEqual(os.listdir(self.folder / "out/secrets"), ["bmc-n1-password"])
        self.assertIn("import_secret_in_file", self.reasons("bmc-n2"))
        self.assertEqual(self.reasons("bmc-n4"), {"import_fence_targets"})
        self.assert_succeeds(self.call(CLUSTERCTL, "config", "check", "out"))

    def test_a_fence_device_loses_only_its_obsolete_options(self):
        config = self.translate(pdu("pa", "192.0.2.20", pcmk_host_map="n1:1", rechecks=3,
                                    old_token=PASSWORD, **{"power-wait": 2}))
        self.assertEqual(config["fence_devices"]["pa"]["options"],
                         {"ip": "192.0.2.20", "username": "a", "plug": 1, "power_wait": 2})
        self.assertEqual(self.reasons("pa"), {"import_fence_option"})
        self.assert_succeeds(self.call(CLUSTERCTL, "config", "check", "out"))

    def test_blockers_come_first_and_the_result_last(self):
        self.translate(vm("a", {f"key{n}": 1 for n in range(99)}) + filesystem("fs") + bmc("n1"),
                       '<rsc_ticket id="ticket" rsc="a" ticket="t"/>')
        notices = self.result["notices"]
        self.assertEqual(
            [(one["code"], one["args"]["topic"]["code"], one["args"]["examples"][0])
             for one in notices if "topic" in one["args"]],
            [("import_blocker", "import_topic_pacemaker", "ticket"),
             ("import_blocker", "import_topic_unfenced", "n2"),
             ("import_blocker", "import_topic_resources", "fs"),
             ("import_review", "import_topic_constraints", "ticket"),
             ("import_review", "import_topic_settings", "stonith-enabled")])
        self.assertEqual(notices[-1]["code"], "import_result_blocked")
        self.assertEqual(self.result["blockers"], 3)
        text = self.call(CLUSTERCTL, "import", "pacemaker", "cib.xml", "--to=text", "--domains=.")
        self.assertEqual(text.stdout.count("\n"), len(notices) - len(self.omitted))

    def test_the_dlm_is_a_blocker_also_as_a_service(self):
        self.translate(f'<clone id="locks">{primitive("dlm", "systemd:dlm.service")}</clone>')
        self.assertIn("import_needs_pacemaker", self.reasons("dlm"))

    def test_fenced_nodes_with_a_vm_have_no_blocker(self):
        self.translate(vm("a") + "".join(bmc(f"n{n}") for n in range(1, 5)))
        self.assertEqual(self.result["notices"][-1]["code"], "import_result_ready")

    def test_everything_else_is_listed(self):
        self.translate(
            vm("a", {"failure-timeout": 5}, settings("utilization", {"cpu": 1})
               + '<operations><op id="op" name="monitor" interval="9" on-fail="block"/>'
               "</operations>",
               snapshot="/s"),
            '<rsc_ticket id="ticket" rsc="a" ticket="t"/>',
            '<alerts><alert id="alert" path="/bin/true"/></alerts>', {"batch-limit": 3})
        self.assertEqual(self.omitted_settings(), {
            "failure-timeout", "on-fail", "snapshot", "batch-limit", "stonith-enabled"})
        self.assertEqual({reason["args"]["element"] for _, reason in self.omitted
                          if reason["code"] == "import_element"}, {"utilization", "alerts"})
        self.assertTrue(self.reasons("ticket"))

    def test_invalid_input_writes_nothing(self):
        (self.folder / "b.xml").write_text("<domain type='kvm'><name>b</name></domain>")
        for resources in ("<primitive", vm("missing"), vm("b"), vm("a") + vm("a"),
                          vm("a", extra='<meta_attributes id-ref="none"/>'),
                          '<primitive id="a" template="none"/>', "<group>" * 99 + "</group>" * 99):
            self.write_cib(bmc("n1") + resources)
            result = self.run_import()
            self.assertEqual(result.returncode, 1, resources)
            self.assertTrue(json.loads(result.stdout)["findings"][0]["location"])
            self.assertFalse((self.folder / "out").exists())

    def test_an_invalid_capacity_is_a_usage_error(self):
        self.write_cib(vm("a"))
        for capacity in ("8GiB", "8X,8", "8GiB,0", "8GiB,9999999999"):
            self.assertEqual(self.run_import(capacity).returncode, 2)

    def test_existing_files_are_kept(self):
        self.translate(vm("a"))
        (self.folder / "out/cluster.yaml").write_text("edited")
        self.assertEqual(self.run_import().returncode, 1)
        self.assertEqual((self.folder / "out/cluster.yaml").read_text(), "edited")


if __name__ == "__main__":
    unittest.main()
