#!/usr/bin/python3
# ctest: full
"""Two sites pair with one command each, renew and end the pairing, and store no plain key."""

import datetime
import json
import os
import stat
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import view  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.wait import wait_until  # noqa: E402


def wait_renewed(sites, first_expiry):
    def holds():
        peers = [sites.require(site, "status").final["sites"][0]
                 for site in (sites.home, sites.recovery)]
        return all(peer["certificate_expires"][:10] > f"{first_expiry:%F}" for peer in peers)
    wait_until(holds, 60.0, "both sites have renewed their certificates", 0.5)


def listens(site):
    return bool(site.node("n1").run(["ss", "-Hltn", "sport = :7443"]).stdout)


def addresses(sites, site):
    return [word for one in sites.wan.addresses(site.topology) for word in ("--address", one)]


def expect_no_key(site, key):
    """Searches the state, the recording, the history and the logs of the node."""
    line = key.splitlines()[1]
    found = site.node("n1").run(["grep", "-rlF", "-e", line, "/var/lib/clusterd", "/var/log"],
                                check=False)
    expect(found.returncode == 1, f"the plain key is stored: {found}")


def body(scenario):
    sites = scenario.sites
    home, recovery = sites.home, sites.recovery
    for site in (home, recovery):
        site.initialize(workers=[])
        view.wait_online(site)
    path = os.path.join(sites.topology.directory, "pairing")
    pair = ["pair", sites.name(recovery), "--output", path]

    scenario.step("nothing listens before the sites are paired, and a refusal leaves no file")
    expect(sites.command(home, *pair).rejected("pair_site_undeclared"), "it needs no address")
    expect(not os.path.exists(path) and not listens(home), "the refusal had an effect")

    scenario.step("the options declare the sites, and the file is only for the other site")
    sites.require(home, *pair, *addresses(sites, recovery))
    expect(stat.S_IMODE(os.stat(path).st_mode) == 0o600, "other users can read the file")
    expect(sites.command(home, "join", path).rejected("pair_file_for_other_site"), "it has joined")
    sites.require(recovery, "join", path, *addresses(sites, home))
    sites.wait_reachable(True)
    with open(path, encoding="utf-8") as file:
        key = json.load(file)["key"]
    os.unlink(path)

    scenario.step("a new pairing locks out the old certificate until the other site has joined")
    expiry = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(days=1)
    sites.require(home, *pair, "--until", f"{expiry:%FT%TZ}")
    sites.wait_reachable(False)
    sites.require(recovery, "join", path)
    sites.wait_reachable(True)

    scenario.step("both sites renew certificates that expire soon")
    wait_renewed(sites, expiry)

    scenario.step("the pairing survives a power cut, and its key is not stored in the clear")
    sites.power_cut(recovery)
    sites.power_on(recovery)
    wait_until(lambda: listens(recovery), 30.0, "the receiver runs again")
    sites.wait_reachable(True)
    expect_no_key(recovery, key)

    scenario.step("after the renewal, the file of the pairing is useless")
    sites.require(recovery, "join", path)
    sites.wait_reachable(False)

    scenario.step("after unpair nothing listens")
    sites.require(home, "unpair", sites.name(recovery))
    wait_until(lambda: not listens(home), 30.0, "the port is closed")


if __name__ == "__main__":
    run(body, node_count=1, recovery_nodes=1)
