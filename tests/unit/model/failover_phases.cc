#include "clusterd/model/api/failover_phases.h"

#include <string>

#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace failover_phases_test {

using namespace clusterd;

namespace {

// Returns all phases except `ring`, as "view_installed 10, fenced -, ...".
std::string phases(const FailoverRecord& record) {
  std::string text;
  for (const FailoverPhase& phase : phases_of(record)) {
    if (phase.name == std::string("ring")) continue;
    text += (text.empty() ? "" : ", ") + std::string(phase.name) + " " +
            (phase.at ? std::to_string(phase.at->count()) : "-");
  }
  return text;
}

ClusterTime at(std::int64_t ms) {
  return ClusterTime{1'000'000 + ms};
}

}  // namespace

TEST_CASE("failover phases: a phase is reached when its last node or VM reaches it") {
  FailoverRecord record;
  record.ring = at(0);
  record.view_installed = at(10);
  record.fenced = {{NodeId(1), at(300)}, {NodeId(2), std::nullopt}};
  record.vms = {{VmId{test::numbered_uuid(3, 1)}, {}}, {VmId{test::numbered_uuid(3, 2)}, {}}};
  VmRecovery& first = record.vms.begin()[0].second;
  VmRecovery& second = record.vms.begin()[1].second;
  first.planned = at(400);
  first.active = at(900);
  CHECK(phases(record) ==
        "view_installed 10, fenced -, planned -, first_active 900, last_active -, "
        "create_returned -, agents -, healthy -");
  record.fenced[NodeId(2)] = at(200);
  second = VmRecovery{{}, {}, at(450), at(800), at(850), at(5000)};
  first.create_returned = at(950);
  first.agent = at(4000);
  CHECK(phases(record) ==
        "view_installed 10, fenced 300, planned 450, first_active 800, "
        "last_active 900, create_returned 950, agents 5000, healthy -");
}

TEST_CASE("failover phases: a record without nodes and VMs reaches no later phase") {
  FailoverRecord record;
  CHECK(phases(record) ==
        "view_installed 0, fenced -, planned -, first_active -, last_active -, "
        "create_returned -, agents -, healthy -");
}

}  // namespace failover_phases_test
