// The checks of `clusterctl doctor` on a node that keeps copies of mirrors.
#pragma once

#include <string>
#include <vector>

#include "clusterd/base/notice.h"

namespace clusterd::drbd {

struct HostFindings {
  std::vector<Notice> problems;
  std::vector<Notice> warnings;
};

// Checks the module, drbdadm and, unless `volume_group` is empty, LVM. Needs root, and changes
// nothing.
[[nodiscard]] HostFindings check_host(const std::string& volume_group);

}  // namespace clusterd::drbd
