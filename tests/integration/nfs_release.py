#!/usr/bin/python3
"""Tests clusterd-nfs against nfs-ganesha, and against servers that misbehave. Needs root.

  nfs_release.py BIN_DIRECTORY [TEST...]

It runs in its own network, mount and process namespaces.
"""

import json
import os
import pathlib
import socket
import subprocess
import sys
import time
import unittest
import uuid

sys.dont_write_bytecode = True

import nfs4_client as nfs  # noqa: E402

CONFIGURATION = """
NFS_CORE_PARAM { Protocols = 4; Enable_NLM = false; Enable_RQUOTA = false; Enable_UDP = false; }
NFSV4 { Graceless = true; Lease_Lifetime = 120; RecoveryRoot = /run/recovery; }
NFS_KRB5 { Active_krb5 = false; }
EXPORT { Export_Id = 1; Path = /; Pseudo = /; Access_Type = RW; Squash = No_Root_Squash;
         SecType = sys; PrivilegedPort = true; FSAL { Name = MEM; } }
"""
RELEASED = {"kind": "released", "message": ""}


def new_owner(minor_version=2, host="n1"):
    return f"Linux NFSv4.{minor_version} {uuid.uuid4()}/{host}"


def start_release(owner, server="127.0.0.1", port=2049, minor_version=2):
    process = subprocess.Popen([HELPER, "release"], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                               text=True, extra_groups=[4])
    with process.stdin:
        json.dump({"server": server, "port": port, "minor_version": minor_version, "owner": owner},
                  process.stdin)
    return process


def result_of(process):
    with process:
        result = json.loads(process.stdout.read())
    assert process.returncode == (0 if result["kind"] == "released" else 1), process.returncode
    return result


def release(*arguments, **options):
    return result_of(start_release(*arguments, **options))


class Ganesha(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        pathlib.Path("/run/ganesha.conf").write_text(CONFIGURATION)
        os.makedirs("/run/ganesha")
        os.makedirs("/run/recovery")
        server = subprocess.Popen(["ganesha.nfsd", "-F", "-f", "/run/ganesha.conf",
                                   "-L", "/run/ganesha.log", "-p", "/run/ganesha.pid"])
        cls.addClassCleanup(server.wait)
        cls.addClassCleanup(server.kill)
        log = pathlib.Path("/run/ganesha.log")
        deadline = time.monotonic() + 60
        while not log.exists() or "NFS SERVER INITIALIZED" not in log.read_text():
            assert server.poll() is None and time.monotonic() < deadline, log.read_text()
            time.sleep(0.05)

    def boot(self, owner, address="127.0.0.1", **options):
        client = nfs.Client(address, owner, **options)
        self.addCleanup(client.connection.close)
        return client

    def lock_image(self, owner, **options):
        """Returns a client that has locked this test's file, and one that cannot."""
        holder, survivor = self.boot(owner, **options), self.boot(new_owner(host="n2"))
        self.assertEqual(holder.lock(self.id()), nfs.OK)
        self.assertEqual(survivor.lock(self.id()), nfs.DENIED)
        return holder, survivor

    def test_a_release_frees_the_lock_and_keeps_those_of_other_hosts(self):
        owner = new_owner()
        dead, survivor = self.lock_image(owner)
        self.assertEqual(survivor.lock("other"), nfs.OK)
        self.assertEqual(release(owner), RELEASED)
        self.assertEqual(survivor.lock(self.id()), nfs.OK)
        self.assertEqual(dead.renew(), nfs.BADSESSION)
        self.assertEqual(self.boot(new_owner(host="n3")).lock("other"), nfs.DENIED)

    def test_a_release_works_with_ipv6_and_version_4_1(self):
        owner = new_owner(1)
        _, survivor = self.lock_image(owner, address="::1", minor_version=1)
        self.assertEqual(release(owner, "::1", minor_version=1), RELEASED)
        self.assertEqual(survivor.lock(self.id()), nfs.OK)

    def test_a_late_or_repeated_release_leaves_the_next_boot_its_lock(self):
        owner = new_owner()
        self.assertEqual(self.boot(owner).lock("before"), nfs.OK)
        next_boot, survivor = self.lock_image(new_owner())
        for _ in range(2):
            self.assertEqual(release(owner), RELEASED)
        self.assertEqual(survivor.lock("before"), nfs.OK)
        self.assertEqual(survivor.lock(self.id()), nfs.DENIED)
        self.assertEqual(next_boot.renew(), nfs.OK)

    def test_concurrent_releases_are_not_taken_for_refusals(self):
        owner = new_owner()
        _, survivor = self.lock_image(owner)
        processes = [start_release(owner) for _ in range(4)]
        self.assertEqual([result_of(process) for process in processes], 4 * [RELEASED])
        self.assertEqual(survivor.lock(self.id()), nfs.OK)

    def test_an_unsupported_version_is_a_refusal(self):
        self.assertEqual(release(new_owner(9), minor_version=9),
                         {"kind": "refused", "message": "NFS4ERR_MINOR_VERS_MISMATCH"})

    def test_an_owner_that_the_next_boot_would_use_again_is_not_released(self):
        for owner in ("Linux NFSv4.2 n1", "Linux NFSv4.2 rack7/n1"):
            holder = self.boot(owner)
            self.assertEqual(release(owner)["kind"], "unknown")
            self.assertEqual(holder.renew(), nfs.OK)


class FaultyServer(unittest.TestCase):
    def setUp(self):
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        listener.settimeout(60)
        self.helper = start_release(new_owner(), port=listener.getsockname()[1])
        self.connection, self.peer = listener.accept()
        self.addCleanup(self.connection.close)

    def reply(self, operation, status=nfs.OK, result=b""):
        """Expects a request that begins with the operation, and returns its arguments."""
        request = nfs.read_record(self.connection)
        # The Linux server also compares the supplementary groups with those of the old client.
        credentials = nfs.opaque(request[32:36] + nfs.opaque(b"clusterd") + nfs.words(0, 0, 0))
        self.assertEqual(request[24:60], nfs.words(1) + credentials)
        self.assertEqual(request[80:84], nfs.words(operation))
        nfs.send_record(self.connection, request[:4] + nfs.words(1, 0, 0, 0, 0) +
                        nfs.words(status, 0, 1, operation, status) + result)
        return request[84:]

    def test_a_delay_is_retried_and_the_result_precedes_the_cleanup(self):
        self.reply(nfs.EXCHANGE_ID, result=bytes(12))
        self.reply(nfs.CREATE_SESSION, nfs.DELAY)
        self.reply(nfs.EXCHANGE_ID, result=bytes(12))
        self.reply(nfs.CREATE_SESSION, result=bytes(16))
        with self.helper:
            self.assertEqual(json.loads(self.helper.stdout.readline()), RELEASED)
            self.assertTrue(self.reply(nfs.SEQUENCE).endswith(nfs.words(nfs.RECLAIM_COMPLETE, 0)))
            self.connection.close()
        self.assertEqual(self.helper.returncode, 0)

    def test_a_client_with_other_credentials_is_a_refusal(self):
        self.reply(nfs.EXCHANGE_ID, nfs.CLID_INUSE)
        self.assertEqual(result_of(self.helper),
                         {"kind": "refused", "message": "NFS4ERR_CLID_INUSE"})

    def test_a_truncated_reply_is_no_success(self):
        self.reply(nfs.EXCHANGE_ID, result=bytes(12))
        self.reply(nfs.CREATE_SESSION, result=bytes(4))
        self.assertEqual(result_of(self.helper)["kind"], "unknown")

    def test_a_closed_connection_is_no_refusal(self):
        self.connection.close()
        self.assertEqual(result_of(self.helper)["kind"], "unknown")

    def test_it_waits_for_a_silent_server_in_its_sandbox_and_then_gives_up(self):
        nfs.read_record(self.connection)
        self.assertLess(self.peer[1], 1024)
        process = pathlib.Path(f"/proc/{self.helper.pid}")
        status = dict(line.split(":", 1) for line in (process / "status").read_text().splitlines())
        self.assertNotIn("0", status["Uid"].split() + status["Gid"].split())
        self.assertEqual((int(status["CapPrm"], 16), int(status["Seccomp"])), (0, 2))
        self.assertEqual(os.listdir(process / "root"), [])
        self.assertNotEqual(os.readlink(process / "ns/net"), os.readlink("/proc/self/ns/net"))
        self.assertEqual(result_of(self.helper), {"kind": "unknown", "message": "RPC: Timed out"})


if __name__ == "__main__":
    if os.getpid() != 1:
        os.execvp("unshare", ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child",
                              "--mount-proc", *sys.argv])
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run"], check=True)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    HELPER = os.path.join(sys.argv.pop(1), "clusterd-nfs")
    unittest.main()
