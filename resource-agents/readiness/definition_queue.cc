#include "resource-agents/readiness/definition_queue.h"

#include <algorithm>
#include <chrono>

namespace clusterd::readiness {

void DefinitionQueue::take(CheckResources& request, Instant now) {
  for (const Digest key : request.forget) {
    entries_.erase(key);
    unanswered_.erase(key);
  }
  for (auto need = request.check.begin(); need != request.check.end();) {
    const Digest key = key_of(*need);
    const auto definition = request.definitions.find(key);
    if (definition == request.definitions.end()) {
      ++need;
      continue;
    }
    Entry& entry = entries_.try_emplace(key, Entry{need->name, definition->second}).first->second;
    need = request.check.erase(need);
    if (entry.is_abandoned() || (entry.validated && entry.result.cause == CheckCause::none)) {
      if (request.revalidate.contains(key) && !entry.is_abandoned()) {
        entry.result.validating = true;
        if (!std::exchange(entry.queued, true)) queue_.push_back(key);
      }
      hooks_.report(key, entry.result);
      continue;
    }
    if (unanswered_.empty()) answer_at_ = now + kReplyTimeout;
    unanswered_.insert(key);
    if (!std::exchange(entry.queued, true)) queue_.push_front(key);
  }
}

void DefinitionQueue::repeat_all(bool installed) {
  for (auto& [key, entry] : entries_) {
    if (installed) entry.interruptions = 0;
    if (!entry.is_abandoned() && !std::exchange(entry.queued, true)) queue_.push_back(key);
  }
}

void DefinitionQueue::finish(const Validation& validation, Instant now) {
  using enum Validation::Kind;
  const Digest key = std::exchange(running_, std::nullopt).value();
  if (validation.kind == unavailable) paused_until_ = now + kResourceCheckInterval;
  if (validation.kind == interrupted) {
    // The pause never shrinks, because many definitions may crash libvirt in the same way.
    paused_until_ = now + interruption_pause_;
    interruption_pause_ = std::min<Duration>(2 * interruption_pause_, std::chrono::minutes(15));
  }
  const auto found = entries_.find(key);
  if (found == entries_.end()) return;
  Entry& entry = found->second;
  if (validation.kind == interrupted) ++entry.interruptions;
  if (validation.kind == accepted || validation.kind == rejected) {
    entry.interruptions = 0;
  } else if (!entry.is_abandoned()) {
    if (!std::exchange(entry.queued, true)) queue_.push_back(key);
    return;
  }
  ResourceResult result;
  if (validation.kind == rejected) result = {CheckCause::rejected, validation.detail};
  if (entry.is_abandoned()) {
    result = {CheckCause::undetermined, "libvirt has ended twice during the validation"};
    entry.queued = false;
  }
  entry.validated = true;
  const bool changed = std::exchange(entry.result, result) != result;
  if (unanswered_.erase(key) != 0 || changed) hooks_.report(key, result);
}

std::optional<Instant> DefinitionQueue::advance(Instant now) {
  while (!running_ && !queue_.empty() && now >= paused_until_) {
    const auto next = entries_.find(queue_.front());
    queue_.pop_front();
    if (next == entries_.end() || !std::exchange(next->second.queued, false)) continue;
    running_ = next->first;
    hooks_.start(next->second.name, next->second.definition);
  }
  if (!running_ || now >= answer_at_) {
    for (const Digest key : std::exchange(unanswered_, {})) {
      hooks_.report(key, entries_.at(key).result);
    }
  }
  if (!unanswered_.empty()) return answer_at_;
  return running_ || queue_.empty() ? std::nullopt : std::optional(paused_until_);
}

}  // namespace clusterd::readiness
