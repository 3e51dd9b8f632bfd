#!/usr/bin/python3
# ctest: full timeout=1800
"""Every key is replaced while a guest with UEFI and a TPM writes, and the old keys stop working.

The hosts boot systemd. The commands that change them are interrupted after each step. A migration,
a backup and a failover work afterwards, and Corosync and libvirt refuse the keys of a removed node.
"""

import os
import shutil
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import firmware, hosts, network, view  # noqa: E402
from clusterlab.capabilities import HOST_PROGRAMS  # noqa: E402
from clusterlab.image import newest_kernel  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.ssh_setup import (  # noqa: E402
    DEADLINE, declare_nodes, fingerprint, interrupt, linked, rejected, wrap_ssh)
from clusterlab.tutorial import VM, install, share_device  # noqa: E402
from clusterlab.wait import holds_for  # noqa: E402

KEY = "/etc/corosync/authkey"
PASSWORD = "/etc/clusterd/secrets/vault"
LOCATION = f"{hosts.SHARED}/vault"
ACTION = "/usr/share/clusterd/setup-host"
IDLE = "prune_every: 0s, scan_every: 0s, check_every: 0s"
DECLARATION = f"""
cluster:
  name: prod
  conditions: {{ probe_bridges: [{network.GUEST_BRIDGE}], on_storage_loss: alert }}
repositories:
  vault: {{ location: {LOCATION}, secrets: {{ password: {PASSWORD} }}, {IDLE} }}
vms:
  {VM}:
    domain: vm.xml
    placement: {{ prefer: [n1] }}
    backup: {{ repository: vault, every: 0s }}
"""
# virsh presents the copied certificate, but trusts the current authority, so only a server refuses.
COPY_KEYS = f"""mkdir -p copy; ln -sf /etc/pki/CA/cacert.pem copy
cp -f {KEY} /etc/pki/libvirt/clientcert.pem /etc/pki/libvirt/private/clientkey.pem copy
cp /etc/pki/qemu/client-cert.pem copy"""


def body(scenario):
    cluster = scenario.cluster
    with scenario.witness() as witness:
        guest = set_up(scenario)
        pair(scenario)
        witness.records.wait_write(VM, deadline=DEADLINE)
        since, before = view.last_event(cluster, "n1"), cluster.qemu_pids()
        replace_key(scenario)
        replace_certificates(scenario)
        replace_password(scenario)
        replace_site_certificates(scenario)
        expect(cluster.qemu_pids() == before and not view.disruptions(cluster, "n1", since),
               "no VM was restarted, and no node was lost")
        remove_node(scenario)
        heal_split(scenario)
        migrate_and_fail_over(scenario, guest, witness.records)
    scenario.require_no_duplicates(witness)
    report_remaining_keys(scenario)


def set_up(scenario):
    scenario.step("a cluster with a repository runs the VM")
    cluster = scenario.cluster
    n1, shared = cluster.node("n1"), cluster.topology.shared_directory
    install(scenario.sites.nodes.values())
    wrap_ssh(n1)
    cluster.ctl("n1", "cluster", "setup", "prod", *(linked(cluster, n) for n in cluster.nodes),
                "--token", cluster.topology.token_ms, timeout=DEADLINE)
    for name, value in (("bmc", cluster.topology.bmc_password), ("vault", "first")):
        n1.run(["clusterctl", "cluster", "set-secret", name], stdin_text=value, timeout=DEADLINE)
    declare_nodes(cluster, *cluster.nodes)
    cluster.ctl("n1", "backup", "init", LOCATION, "--password-file", PASSWORD, timeout=DEADLINE)
    guest = firmware.FirmwareGuest(VM, 0, shared, block=True)
    guest.make_disk()
    share_device(guest)
    kernel = f"/boot/vmlinuz-{newest_kernel()}"
    shutil.copy(kernel, f"{shared}/vmlinuz")
    n1.write("/root/vm.xml", hosts.domain_xml(guest).replace(kernel, f"{hosts.SHARED}/vmlinuz"))
    n1.write("/root/vm.yaml", DECLARATION)
    cluster.ctl("n1", "apply", "-f", "/root/vm.yaml", timeout=DEADLINE)
    view.wait_vms(cluster, "n1", {VM: "n1"}, DEADLINE)
    view.wait_agents(cluster, {VM: "n1"}, 2 * DEADLINE, 2.0)
    firmware.write(cluster, VM, "before")
    return guest


def pair(scenario):
    sites, n1 = scenario.sites, scenario.cluster.node("n1")
    s1 = sites.recovery.node("n1")
    address, = sites.wan.addresses(sites.recovery.topology)
    s1.shell(f"echo '{n1.shell('cat .ssh/authorized_keys').strip()}' >>.ssh/authorized_keys;"
             f" clusterctl cluster setup south localhost={address}", DEADLINE)
    n1.shell(f"clusterctl site pair south --address {address} -o pairing; scp pairing {address}:")
    s1.shell("clusterctl site join pairing"
             + "".join(f" --address {one}" for one in sites.wan.addresses(sites.home.topology)))
    sites.wait_reachable(True)


def keys_of(cluster):
    return {node.shell(f"sha256sum {KEY}*") for node in cluster.nodes.values()}


def replace_key(scenario):
    cluster = scenario.cluster
    old, = keys_of(cluster)

    def check():
        keys = {node.shell(f"sha256sum {KEY}") for node in cluster.nodes.values()}
        expect(len(keys) == 1, "an interruption leaves the same key on all nodes")
    interrupt(scenario, "cluster", "replace-key", check=check)
    new, = keys_of(cluster)
    expect(new != old and len(new.splitlines()) == 1, f"only a new key remains: {new}")


def connects(node, server, parameters=""):
    uri = f"qemu+tls://{server}/system{parameters}"
    return node.run(["virsh", "-c", uri, "hostname"], check=False, timeout=DEADLINE).returncode == 0


def expect_copy_accepted(node, accepted):
    """Checks the certificates that COPY_KEYS has saved on the node."""
    for server in ("n1", "n2"):
        expect(connects(node, server), f"{server} accepts the current certificate")
        # Without no_sanity, virsh itself would reject a certificate of another authority.
        expect(connects(node, server, "?pkipath=/root/copy&no_sanity=1") == accepted,
               f"the acceptance of the copied certificate by {server} is {accepted}")
    verified = node.run(["openssl", "verify", "-CAfile", "/etc/pki/qemu/ca-cert.pem",
                         "/root/copy/client-cert.pem"], check=False)
    expect((verified.returncode == 0) == accepted, f"QEMU's authority: {verified}")


def replace_certificates(scenario):
    n1, _, n3 = scenario.cluster.nodes.values()
    n3.shell(COPY_KEYS)
    expect_copy_accepted(n3, True)
    interrupt(scenario, "cluster", "replace-certificates", check=lambda: expect(
        connects(n1, "n3") and connects(n3, "n1"), "the nodes accept each other after each step"))
    expect_copy_accepted(n3, False)


def opens(node, password):
    return node.run(["restic", "-r", LOCATION, "--no-lock", "cat", "config"], check=False,
                    stdin_text=password, timeout=DEADLINE).returncode == 0


def replace_password(scenario):
    cluster = scenario.cluster
    n1, words = cluster.node("n1"), ("backup", "replace-password", "vault")

    def check():
        for password in {node.shell(f"cat {PASSWORD}") for node in cluster.nodes.values()}:
            expect(opens(n1, password), "each node can open the repository after each step")
    reply = interrupt(scenario, *words, stdin_text="second", check=check)
    expect(opens(n1, "second") and not opens(n1, "first"), "only the new password is valid")
    expect(not reply.has("keys_other_passwords"), f"the repository has one key: {reply.final}")
    expect("second" not in n1.shell("cat ssh-calls"), "the password was in no argument")
    reply = cluster.ctl_json("n1", *words, "--keep-old", stdin_text="third", timeout=DEADLINE)
    expect(reply.has("keys_other_passwords") and opens(n1, "second"), f"it is kept: {reply.final}")
    for node in cluster.nodes.values():
        expect(node.shell(f"cat {PASSWORD} {PASSWORD}.replaced~") == "third\nsecond\n",
               f"{node.name} uses the new password, and has set the old one aside")
    cluster.ctl("n1", "backup", "now", VM, timeout=DEADLINE)

    scenario.step("a shared password file and an append-only repository are rejected")
    n1.write("/root/other.yaml", "repositories:\n  other: { location: 'rest:http://127.0.0.1:1/',"
             f" append_only: true, secrets: {{ password: {PASSWORD} }}, {IDLE} }}\n")
    cluster.ctl("n1", "apply", "-f", "/root/other.yaml")
    rejected(cluster, "keys_password_shared", *words)
    rejected(cluster, "keys_append_only", "backup", "replace-password", "other")
    cluster.ctl("n1", "delete", "repository", "other")


def replace_site_certificates(scenario):
    scenario.step("the site certificates are replaced, and the old one is refused")
    cluster, sites = scenario.cluster, scenario.sites
    address, = sites.wan.addresses(sites.recovery.topology)
    words = ("site", "replace-certificates", "south", "--peer-host")
    rejected(cluster, "keys_wrong_site", *words, "n2")
    cluster.ctl("n1", *words, address, timeout=DEADLINE)
    sites.recovery.node("n1").shell("clusterctl site join pairing")
    sites.wait_reachable(False)
    cluster.ctl("n1", *words, address, timeout=DEADLINE)
    sites.wait_reachable(True)


def members(node):
    text = node.run(["corosync-quorumtool", "-s"], check=False).stdout
    return int(text.partition("Nodes:")[2].split()[0])


def restart_alone(node, command):
    """Restarts Corosync after `command`, and checks that the other nodes do not admit it."""
    node.shell(f"systemctl stop clusterd corosync; {command}; systemctl start corosync", DEADLINE)
    holds_for(lambda: members(node) == 1, 20.0, f"{node.name} stays outside the ring")


def remove_node(scenario):
    scenario.step("n3 copies its keys, and is removed")
    cluster = scenario.cluster
    n1, _, n3 = cluster.nodes.values()
    n3.shell(COPY_KEYS)
    expect_copy_accepted(n3, True)
    reply = cluster.ctl_json("n1", "node", "remove", "n3", timeout=DEADLINE)
    expect(reply.returncode == 0 and reply.has("keys_known_secret", file=PASSWORD)
           and reply.has("keys_known_site", site="south"), f"it lists the rest: {reply.final}")
    n3.shell("rm -r /var/lib/clusterd/firmware")  # as on a new host

    scenario.step("the copies are refused even when the address of n3 is admitted again")
    cluster.ctl("n1", "node", "add", linked(cluster, "n3"), timeout=DEADLINE)
    listing = "ls /var/lib/clusterd/firmware/keys"
    expect(n3.shell(listing) == n1.shell(listing), "a new node can decrypt older state")
    expect_copy_accepted(n3, False)
    restart_alone(n3, f"cp {KEY} current; cp copy/authkey {KEY}")
    n3.shell(f"cp current {KEY}")
    files = fingerprint(cluster)
    rejected(cluster, "setup_node_not_online", "cluster", "replace-key")
    expect(fingerprint(cluster) == files, "no file changes while a node is down")


def heal_split(scenario):
    scenario.step("a command was killed when only n3 had switched, and n3 has restarted")
    cluster = scenario.cluster
    n3 = cluster.node("n3")
    key = os.urandom(128).hex()
    for node in cluster.nodes.values():
        node.run([ACTION, "stage_key"], stdin_text=f"{len(key)}\n{key}")
    restart_alone(n3, f"echo 0 | {ACTION} switch_key")
    rejected(cluster, "keys_unfinished", "node", "add", linked(cluster, "n3"))
    cluster.ctl("n1", "cluster", "replace-key", timeout=DEADLINE)
    n3.shell("systemctl start clusterd")
    declare_nodes(cluster, "n3")
    cluster.ctl("n1", "node", "undrain", "n3")
    view.wait_online(cluster, deadline=DEADLINE)
    holds_for(lambda: not view.network_conditions(cluster, "n1"), 40.0,
              "old and new daemons probe the bridge with the same key")


def migrate_and_fail_over(scenario, guest, records):
    scenario.step("the VM migrates to n2, and is recovered with its firmware state")
    cluster = scenario.cluster
    cluster.ctl("n1", "vm", "migrate", VM, "--to", "n2", timeout=DEADLINE)
    firmware.write(cluster, VM, "after")
    firmware.wait_logged(cluster, "n1", "n2", guest)
    written = records.wait_write(VM)
    cluster.node("n2").power_cut()
    records.wait_new_boot(VM, after=written, deadline=2 * DEADLINE)
    view.wait_agents(cluster, {VM: view.vms(cluster, "n1")[VM]["node"]}, DEADLINE, 2.0)
    found = firmware.read(cluster, VM)
    expect(found == ({"before", "after"}, "after"), f"the guest reads its state: {found}")
    records.verify(VM)


def report_remaining_keys(scenario):
    scenario.step("keys that stay valid and unfinished replacements are reported")
    cluster = scenario.cluster
    n1 = cluster.node("n1")
    cluster.node("n2").wait_booted()
    view.wait_online(cluster, deadline=DEADLINE)
    reply = cluster.ctl_json("n1", "backup", "replace-password", "vault", stdin_text="third",
                             timeout=DEADLINE)
    expect(reply.has("keys_password_unchanged") and reply.has("keys_other_passwords"), str(reply))
    n1.shell("mv /etc/clusterd/secrets/migration-certificates .")
    rejected(cluster, "keys_stay_valid", "node", "remove", "n3")
    cluster.ctl("n1", "node", "remove", "n3", "--yes", "--dry-run", timeout=DEADLINE)
    n1.shell(f"mv migration-certificates /etc/clusterd/secrets; echo 0 | {ACTION} next_key | wc")
    expect(cluster.ctl_json("n1", "doctor").has("keys_unfinished"), "doctor names the command")


if __name__ == "__main__":
    run(body, node_count=3, recovery_nodes=1, tier="containers", full_root=True,
        programs=HOST_PROGRAMS, token_ms=6000)
