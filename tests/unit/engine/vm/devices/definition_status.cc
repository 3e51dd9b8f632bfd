#include "clusterd/engine/vm/devices/definition_status.h"

#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/model/api/report.h"
#include "clusterd/model/config/hardware.h"
#include "clusterd/notices/hardware.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace definition_status_test {

using namespace clusterd;

TEST_CASE("definition: a stored max_memory that QEMU refuses raises an alarm") {
  test::ClusterBuilder cluster = test::ClusterBuilder().node("n1").vm("a");
  const auto alarms_with = [&](const VmHardware& hardware) {
    cluster.declaration("a").hardware = hardware;
    StatusReport report;
    report_definition_alarms(cluster.state(), report);
    return report.alarms;
  };
  CHECK(alarms_with({.isos = {"/a.iso"}, .max_memory = 960ULL << 30}).empty());
  CHECK(alarms_with({.isos = {"/a.iso"}, .max_memory = 1ULL << 40, .version = 2}).empty());
  CHECK(alarms_with({.isos = {"/a.iso"}, .max_memory = 1ULL << 40}) ==
        std::vector<Notice>{notice::alarm_vm_memory_limit("a")});
}

}  // namespace definition_status_test
