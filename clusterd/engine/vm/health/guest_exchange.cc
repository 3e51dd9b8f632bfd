#include "clusterd/engine/vm/health/guest_exchange.h"

#include <utility>

namespace clusterd {
namespace {

void store_details(std::map<VmId, GuestDetails>& guests, const VmId& vm, GuestDetails details) {
  if (details == GuestDetails{}) {
    guests.erase(vm);
  } else {
    guests[vm] = std::move(details);
  }
}

}  // namespace

GuestDetails GuestExchange::own(const VmId& vm) const {
  const auto found = own_.find(vm);
  return found == own_.end() ? GuestDetails{} : found->second;
}

void GuestExchange::set(const VmId& vm, GuestDetails details) {
  if (details == own(vm)) return;
  store_details(own_, vm, std::move(details));
  undelivered_.insert(vm);
}

void GuestExchange::on(const StepContext& context, NodeId sender, const Message& message,
                       const ShareGuests& body) {
  NodeGuests& node = received_[sender];
  if (body.complete) node = {message.incarnation, {}};
  for (const auto& [vm, details] : body.guests) store_details(node.guests, vm, details);
  copies_.erase(sender);
  if (sender != context.self().node || message.incarnation != context.self().incarnation) return;
  if (body.complete) {
    complete_in_ = message.epoch;
    // Later messages may have overtaken a large one, which has now undone them.
    for (const auto& [vm, details] : own_) undelivered_.insert(vm);
  }
  for (const auto& [vm, details] : body.guests) {
    if (details == own(vm)) {
      undelivered_.erase(vm);
    } else {
      undelivered_.insert(vm);
    }
  }
}

void GuestExchange::reconcile(StepContext& context) {
  const bool complete = complete_in_ != context.epoch();
  if (undelivered_.empty() && !(complete && last_sent_)) return;
  if (!last_sent_ || context.now() >= *last_sent_ + kGuestShareInterval) {
    ShareGuests message{complete, {}};
    if (complete) message.guests = own_;
    for (const VmId& vm : undelivered_) message.guests[vm] = own(vm);
    context.multicast(std::move(message));
    last_sent_ = context.now();
  }
  context.wake_at(*last_sent_ + kGuestShareInterval);
}

SharedGuests GuestExchange::received() const {
  for (const auto& [node, guests] : received_) {
    if (!copies_.contains(node)) copies_[node] = std::make_shared<const NodeGuests>(guests);
  }
  return copies_;
}

}  // namespace clusterd
