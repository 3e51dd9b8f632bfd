// SideGroup: a membership in another Corosync process group than that of the daemons. Corosync
// authenticates its messages like theirs, and names the sender. Every call blocks.
#pragma once

#include <corosync/cpg.h>

#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/model/ids.h"

namespace clusterd::corosync {

class SideGroup {
 public:
  struct Delivery {
    NodeId sender;
    std::string bytes;
  };

  // Fails if Corosync is not running, or is forming a ring.
  [[nodiscard]] static Result<std::unique_ptr<SideGroup>> join(std::string_view name);
  ~SideGroup();
  SideGroup(const SideGroup&) = delete;
  SideGroup& operator=(const SideGroup&) = delete;

  [[nodiscard]] NodeId self() const { return self_; }
  // Sends the bytes to all members, including this one. Fails if Corosync does not take them now.
  [[nodiscard]] Status send(std::string bytes) const;
  // Waits up to `timeout`, and returns what has arrived. Fails if the connection has ended.
  // The wait also ends when the descriptor `wakeup` is readable.
  [[nodiscard]] Result<std::vector<Delivery>> receive(Duration timeout, int wakeup = -1);
  // Returns whether receive() has noticed a new member, including this one, since the last call.
  [[nodiscard]] bool take_joined() { return std::exchange(has_joined_, false); }

 private:
  SideGroup() = default;

  cpg_handle_t handle_ = 0;  // 0: not connected
  int descriptor_ = -1;
  NodeId self_;
  std::vector<Delivery> delivered_;
  bool has_joined_ = false;
};

}  // namespace clusterd::corosync
