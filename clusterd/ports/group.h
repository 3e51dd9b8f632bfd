// Group: a closed process group with totally ordered messages (Corosync CPG), and its quorum.
#pragma once

#include <string>
#include <string_view>

#include "clusterd/model/cluster/membership.h"

namespace clusterd {

// All calls are made on the main loop's thread and in the group's order: a view precedes the
// messages that are delivered in it.
class GroupListener {
 public:
  virtual ~GroupListener() = default;
  virtual void on_view(const ViewChanged& view) = 0;
  virtual void on_quorum(const QuorumChanged& quorum) = 0;
  // All links to these nodes are down; an empty set means that every node is reachable. This is
  // only a hint: it depends on the transport, and is not ordered with respect to views.
  virtual void on_silent(const FlatSet<NodeId>& nodes) = 0;
  // Corosync responds again after a stall. This precedes the view of any ring that formed since.
  virtual void on_stalled() = 0;
  virtual void on_message(GroupMember sender, std::string_view bytes) = 0;
  // The connection to Corosync has ended. The daemon then considers itself alone and without
  // quorum.
  virtual void on_lost(const std::string& reason) = 0;
  // Sending is possible again after SendStatus::try_again.
  virtual void on_writable() = 0;
};

enum class SendStatus { queued, try_again, failed };

class Group {
 public:
  virtual ~Group() = default;
  // Queues at most kMaxMessage bytes for ordered delivery to all members, including the sender.
  // `queued` is not an acknowledgement; only the delivery of the message to the sender is.
  [[nodiscard]] virtual SendStatus multicast(std::string_view bytes) = 0;
  // Leaves the group. The other members receive the new view in the group's order.
  virtual void leave() = 0;

  // Corosync fragments messages above 64 KiB poorly, so the driver splits larger values itself.
  static constexpr std::size_t kMaxMessage = 48 * 1024;
};

}  // namespace clusterd
