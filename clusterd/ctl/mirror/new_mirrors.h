// The mirrors of `clusterctl vm create --mirrored`.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/ctl/cluster/operator_commands.h"
#include "clusterd/ctl/vm/new_disks.h"
#include "clusterd/os/descriptor.h"

namespace clusterd::ctl {

inline constexpr std::uint64_t kSmallestNewMirror = 4U << 20;

// Opens the device exclusively and reads all of it. Fails unless it contains only zeros. While it
// is open, DRBD cannot move the primary role.
[[nodiscard]] std::variant<Descriptor, Notice> open_blank_mirror(const Options& options,
                                                                 const std::string& mirror,
                                                                 const std::string& device);

// Call choose_nodes(), add() for each disk, check_names() and prepare(). Then fill the devices, and
// call release().
class NewMirrors {
 public:
  NewMirrors(Configuration stored, std::string vm)
      : stored_(std::move(stored)), vm_(std::move(vm)) {}

  // Chooses `self` and `peer`. The default peer is that of an earlier attempt, or else the node
  // with the fewest mirrored bytes. Fails if either node cannot get a copy.
  [[nodiscard]] std::optional<Notice> choose_nodes(const StatusReport& status, NodeId self,
                                                   const std::string& peer);
  // Plans the mirror VM-SUFFIX with at least `size` bytes, and returns its device. A declaration
  // that an earlier attempt has left is used again.
  [[nodiscard]] ImageFile add(const std::string& suffix, std::uint64_t size);
  // Fails if a planned mirror would change a stored one.
  [[nodiscard]] std::optional<Notice> check_names() const;
  // Declares the mirrors, waits for both copies, and calls open_blank_mirror() for each. Returns
  // the failure, after which the mirrors may stay declared.
  [[nodiscard]] std::optional<ControlReply> prepare(const Options& options);
  // Closes the devices.
  void release() { devices_.clear(); }

  [[nodiscard]] const MirrorDeclarations& planned() const { return planned_; }
  // Returns whether `config` has all mirrors as they were planned.
  [[nodiscard]] bool are_declared_in(const Configuration& config) const;
  // Returns a notice about the mirrors that prepare() has declared, if it has.
  [[nodiscard]] std::optional<Notice> kept_notice() const;
  // Returns "done" if every mirror is unused, connected, and writable on this node. Otherwise
  // returns what is missing, or a rejection if waiting will not help.
  [[nodiscard]] WaitResult check_ready(const StatusReport& status);

 private:
  [[nodiscard]] std::optional<ControlReply> declare(const Options& options);

  Configuration stored_;
  std::string vm_;
  std::vector<std::string> nodes_;  // this node is the first
  MirrorDeclarations planned_;
  bool declared_ = false;
  std::optional<ClusterTime> failing_since_;
  std::vector<Descriptor> devices_;
};

}  // namespace clusterd::ctl
