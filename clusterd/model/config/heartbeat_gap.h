// Finds the VMs whose storage cannot get a heartbeat automatically, and has none declared (R38).
#pragma once

#include <optional>
#include <set>
#include <string>
#include <utility>

#include "clusterd/base/notice.h"
#include "clusterd/model/config/block_heartbeats.h"
#include "clusterd/model/config/declarations.h"

namespace clusterd {

// Returns false if heartbeats would move no VM: with one node, or if `on_storage_loss` is `alert`.
[[nodiscard]] bool needs_heartbeats(const Configuration& config);

// Returns whether the VM may run on several nodes, and requires none of the `storage_heartbeats`.
[[nodiscard]] bool lacks_declared_heartbeat(const Configuration& config, const VmDeclaration& vm);

// Returns false if HeartbeatGaps finds no disk in any declared domain, whatever the pools are.
[[nodiscard]] bool may_have_heartbeat_gaps(const Configuration& config);

// Refers to the configuration, which must outlive it unchanged.
class HeartbeatGaps {
 public:
  // A volume counts only if its libvirt pool is in `block_pools`, because the configuration does
  // not show a pool's type.
  explicit HeartbeatGaps(const Configuration& config, std::set<std::string> block_pools = {})
      : config_(config), heartbeats_(config), block_pools_(std::move(block_pools)) {}

  // Returns a block device, a network disk or an activated file of `domain` that the VM writes to
  // and that no heartbeat covers, or nullptr. DRBD, and VMs that may run on only one node, do not
  // count. Cannot fail.
  [[nodiscard]] const Need* find(const VmDeclaration& vm, const DomainFacts& domain) const;

 private:
  const Configuration& config_;
  BlockHeartbeats heartbeats_;
  std::set<std::string> block_pools_;
};

// Returns a notice that names the VMs with such a disk, or nullopt if there is none. Cannot fail.
[[nodiscard]] std::optional<Notice> heartbeat_gap(const Configuration& config,
                                                  const std::set<std::string>& block_pools = {});

}  // namespace clusterd
