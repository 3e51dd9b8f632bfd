// Runs the health checks of a VM against its copy in a test.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/model/data/backup.h"
#include "resource-agents/block/copy/test_network.h"
#include "resource-agents/libvirt/guest/guest_agent.h"

namespace clusterd::block {

struct CopyUnderTest {
  VmId uuid;
  bool has_agent = false;
  bool has_network = false;
  HealthPolicy health;
  Duration timeout{0};
  // Both are called on the caller's thread only. See JobContext for the first one. The second one
  // is called ten times a second, and ends the checks by returning false.
  std::function<void(const std::function<void(libvirt::GuestAgent&)>&)> with_agent;
  std::function<bool()> keep_going;
};

// Repeats the checks until all that can run pass at the same time, or until the timeout. Returns
// the last result of each, and at least one result. Network probes run inside `network`. Scripts
// are not run, because they could reach the production VM through libvirt or through its storage.
// If no declared check can run, the guest agent is checked. Fails if the network cannot be
// configured.
[[nodiscard]] Result<std::vector<TestedCheck>> check_copy(const CopyUnderTest& copy,
                                                          TestNetwork& network);

}  // namespace clusterd::block
