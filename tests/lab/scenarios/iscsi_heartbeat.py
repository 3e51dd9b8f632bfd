#!/usr/bin/python3
# ctest: full
"""LUNs on iSCSI need one heartbeat LUN and no other key (rule R38). The watchdogs are armed.

A cluster network that fails for three leases resets no host, and a host that loses only the target
is emptied. Without the heartbeat, a new declaration is rejected, and an existing one has an alarm.
"""

import json
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from clusterlab import generated_vms, storage_faults  # noqa: E402
from clusterlab.guests import disk_element  # noqa: E402
from clusterlab.notices import has  # noqa: E402
from clusterlab.scenario import expect, run  # noqa: E402
from clusterlab.storage_servers import ISCSI_PROGRAMS, Iscsi  # noqa: E402
from clusterlab.view import initialize_and_wait, status  # noqa: E402


def body(scenario):
    cluster = scenario.cluster
    iscsi = Iscsi(cluster)
    storage_faults.start_watchdogs(cluster)
    with (iscsi.attached("vm1") as disk, iscsi.attached("heartbeat") as heartbeat,
          scenario.witness() as witness):
        bare = {"luns": {"vm1": disk}}
        san = bare | {"heartbeat": heartbeat}
        initialize_and_wait(cluster, {"vm1": "n1"}, **storage_faults.LAB,
                            hardware={"vm1": {"disk_xml": disk_element(disk, kind="block")}},
                            sections=f"storage: {{ san: {json.dumps(san)} }}\n")
        storage_faults.wait_protected(cluster, "san")

        scenario.step("only a rebuild may lack the heartbeat, and it limits the reserve")
        reply = generated_vms.apply(cluster, storage={"san": bare})
        expect(reply.rejected("config_luns_need_heartbeat", storage="san"), f"{reply}")
        generated_vms.require_applied(cluster, "--reuse-volumes", storage={"san": bare})
        found = status(cluster, "n2")
        expect(has(found["alarms"], "alarm_no_heartbeat") and not found["cluster"]["reserve"]["ok"],
               f"{found}")
        generated_vms.require_applied(cluster, storage={"san": san})
        storage_faults.wait_protected(cluster, "san")

        storage_faults.fail_cluster_network(scenario)
        storage_faults.lose_storage(scenario, witness.records, "san")
    scenario.require_no_duplicates(witness)


if __name__ == "__main__":
    run(body, node_count=3, token_ms=1000, programs=ISCSI_PROGRAMS)
