#include "clusterd/engine/kernel/step_context.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/kernel/queries.h"

namespace clusterd {

StepContext::StepContext(const NodeIdentity& self, Instant now)
    : self_(self), now_(now), deadline_(now) {}

StepContext::~StepContext() = default;

bool StepContext::may_begin(const OpId& op) const {
  return stable(op.index) && durable_everywhere(state().durable_floor);
}

bool StepContext::quorate() const {
  const ViewChanged* current = view();
  return current != nullptr && current->quorum.quorate;
}

bool StepContext::may_act() const {
  return synced() && quorate();
}

bool StepContext::is_coordinator() const {
  return may_act() && index().coordinates;
}

bool StepContext::must_decline_operations() const {
  if (!synced() || quorate()) return false;
  const auto& nodes = state().nodes;
  // Until the log records the loss of quorum, the coordinator would choose this node again.
  return nodes.at(self_.node).facts.no_quorum && !nodes.at(*coordinator(state())).facts.no_quorum;
}

void StepContext::set_waiting(std::optional<Notice> reason) {
  waiting_ = std::move(reason);
}

void StepContext::emit(Effect&& effect) {
  // Effects are large. Doubling would touch twice the memory for the thousands of a large change.
  if (effects_.size() == effects_.capacity()) effects_.reserve(8 * effects_.size());
  effects_.push_back(std::move(effect));
}

void StepContext::emit_at(std::size_t position, Effect&& effect) {
  effects_.insert(effects_.begin() + static_cast<std::ptrdiff_t>(position), std::move(effect));
}

void StepContext::log(Notice line) {
  emit(LogLine{std::move(line)});
}

void StepContext::multicast(Body body) {
  emit(Multicast{Message{epoch(), self_.incarnation, cluster_now(), std::move(body)}});
}

bool StepContext::propose(Body body) {
  Instant& resend_at = in_flight_.try_emplace(dedup_key(body), now_).first->second;
  const bool send = resend_at <= now_;
  if (send) resend_at = now_ + kProposalTimeout;
  wake_at(resend_at);
  if (send) multicast(std::move(body));
  return send;
}

bool StepContext::is_unsettled(const Body& body) const {
  return in_flight_.contains(dedup_key(body));
}

void StepContext::wake_at(Instant at) {
  deadline_ = std::min(deadline_, std::max(at, now_));
}

void StepContext::wake_at(ClusterTime at) {
  const Duration left = at - cluster_now();
  wake_at(now_ + std::max(left, Duration(1)));
}

bool StepContext::begin_once(const OpId& op) {
  constexpr std::size_t kMaxRemembered = 4096;
  if (!executed_.insert(op).second) return false;
  if (executed_.size() > kMaxRemembered) executed_.erase(executed_.begin());
  return true;
}

void StepContext::begin_step(Instant now) {
  now_ = std::max(now_, now);
  constexpr std::size_t kMaxKeptEffects = 1024;
  if (effects_.capacity() > kMaxKeptEffects) effects_ = Effects();
  effects_.clear();
}

void StepContext::proposal_delivered(const Body& body) {
  in_flight_.erase(dedup_key(body));
}

// An immediate retry would be rejected again, for as long as the proposer and `apply` disagree. An
// operator's command is not retried, so its key is not kept.
void StepContext::proposal_rejected(const Body& body) {
  constexpr Duration kRetryDelay{500};
  const DedupKey key = dedup_key(body);
  if (key.scope != DedupScope::command) in_flight_[key] = now_ + kRetryDelay;
}

void StepContext::forget_proposals() {
  in_flight_.clear();
}

}  // namespace clusterd
