// tests/alerts/check.py compares the table with the Prometheus rules.
#include "clusterd/notices/alarms.h"

#include "clusterd/notices/backup_status.h"
#include "clusterd/notices/status.h"
#include "tests/support/catch.h"

namespace alarm_table_test {

using namespace clusterd;
using Labels = std::map<std::string, std::string>;

TEST_CASE("alarms: the labels name the row and the subject, but nothing that changes") {
  CHECK(alarm_labels(notice::alarm_device_not_responding("bmc", "n1", "timeout")) ==
        Labels{{"code", "alarm_device_not_responding"},
               {"severity", "critical"},
               {"runbook", "FenceDeviceBroken"},
               {"device", "bmc"},
               {"node", "n1"}});
  const Notice cause = notice::backup_not_started(std::nullopt);
  CHECK(alarm_labels(notice::backup_job_overdue("check", "", "main", Duration(5), cause)) ==
        Labels{{"code", "backup_job_overdue"},
               {"severity", "warning"},
               {"runbook", "BackupJobOverdue"},
               {"kind", "check"},
               {"repository", "main"}});
}

}  // namespace alarm_table_test
