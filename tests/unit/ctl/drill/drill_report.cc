#include "clusterd/ctl/drill/drill_report.h"

#include "clusterd/notices/drill.h"
#include "clusterd/notices/nfs.h"
#include "clusterd/notices/render.h"
#include "tests/support/catch.h"

namespace drill_report_test {

using namespace clusterd;
using namespace clusterd::ctl::drill;

TEST_CASE("drill report: each forecast for NFS locks is listed once") {
  DrillSummary summary;
  summary.result = notice::drill_passed();
  CHECK(format_drill_report(summary).find("NFS") == std::string::npos);

  const Notice released = notice::nfs_locks_released("n1", "192.0.2.9:2049");
  const Notice waits =
      notice::nfs_locks_expire("n2", "192.0.2.9:2049", Duration(90000), notice::nfs_usual_owner());
  for (const Notice& locks : {released, released, waits}) {
    summary.status.vms.emplace_back().disks.nfs_locks = {locks};
  }
  summary.nfs_locks = nfs_forecasts(summary.status);
  const std::string section =
      "## NFS locks\n\n- " + render(released) + ".\n- " + render(waits) + ".\n\n## Versions";
  CHECK(format_drill_report(summary).find(section) != std::string::npos);
}

}  // namespace drill_report_test
