// `clusterctl node test`: runs the test guest on this host, and records the result in the cluster.
#pragma once

#include <cstdint>
#include <vector>

#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

struct HostTest {
  enum class Outcome : std::uint8_t { passed, failed, not_needed, not_run };

  Outcome outcome = Outcome::not_run;
  Notice result;
  std::vector<Notice> unrecorded{};  // why the cluster does not have the result
};

// Tests this host with each accelerator that the VMs use. It also works without the daemon.
// Cannot fail: a test that was impossible has the outcome `not_run`.
// A failure is always recorded. A pass is recorded only with `clears`, because it also ends the
// failures of real VMs, whose cause the small guest may not meet.
[[nodiscard]] HostTest test_this_host(const Options& options, bool clears);

[[nodiscard]] Command node_test_command();
[[nodiscard]] Command node_record_test_command();

}  // namespace clusterd::ctl
