// GuestExchange shares the details of this node's guests in messages that are not logged, and keeps
// those of every node. It sends only changes, and everything once in each epoch for the nodes that
// have joined. Whatever the guests do, it sends at most one message in kGuestShareInterval.
#pragma once

#include <map>
#include <optional>
#include <set>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

inline constexpr Duration kGuestShareInterval{2000};

class GuestExchange {
 public:
  // Sets the details of a guest on this node. Empty details withdraw them.
  void set(const VmId& vm, GuestDetails details);
  // `body` is that of `message`.
  void on(const StepContext& context, NodeId sender, const Message& message,
          const ShareGuests& body);
  // Sends the changes, and repeats them until they are delivered. This node must be synced.
  void reconcile(StepContext& context);

  // The details of a node are copied at most once for each of its messages.
  [[nodiscard]] SharedGuests received() const;

  CLUSTERD_FIELDS(s.own_, s.undelivered_, s.complete_in_, s.last_sent_, s.received_);

 private:
  [[nodiscard]] GuestDetails own(const VmId& vm) const;

  std::map<VmId, GuestDetails> own_;
  std::set<VmId> undelivered_;
  std::optional<Epoch> complete_in_;  // of this daemon's last complete message that was delivered
  std::optional<Instant> last_sent_;
  std::map<NodeId, NodeGuests> received_;
  mutable SharedGuests copies_;  // of received_; not part of a checkpoint
};

}  // namespace clusterd
