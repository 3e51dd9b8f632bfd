#include "resource-agents/libvirt/connection/shared_state.h"

#include "clusterd/model/config/devices.h"

namespace clusterd::libvirt {

StopWaiter::Sequence StopWaiter::sequence() const {
  const std::lock_guard lock(mutex_);
  return now_;
}

void StopWaiter::stopped(VmId vm) {
  const std::lock_guard lock(mutex_);
  stopped_at_[vm] = ++now_;
  changed_.notify_all();
}

void StopWaiter::all_may_have_changed() {
  const std::lock_guard lock(mutex_);
  all_at_ = ++now_;
  changed_.notify_all();
}

void StopWaiter::close() {
  const std::lock_guard lock(mutex_);
  closed_ = true;
  changed_.notify_all();
}

bool StopWaiter::closed() const {
  const std::lock_guard lock(mutex_);
  return closed_;
}

void StopWaiter::skip(VmId vm, OpId op) {
  const std::lock_guard lock(mutex_);
  skipped_[vm] = op;
  changed_.notify_all();
}

bool StopWaiter::is_skipped(VmId vm, OpId op) const {
  const std::lock_guard lock(mutex_);
  return is_skipped_locked(vm, op);
}

bool StopWaiter::is_skipped_locked(VmId vm, OpId op) const {
  const auto found = skipped_.find(vm);
  return found != skipped_.end() && found->second == op;
}

bool StopWaiter::wait(VmId vm, OpId op, Sequence since, Clock::time_point until) {
  std::unique_lock lock(mutex_);
  const auto changed = [&] {
    const auto found = stopped_at_.find(vm);
    return all_at_ > since || (found != stopped_at_.end() && found->second > since);
  };
  const auto ended = [&] { return closed_ || is_skipped_locked(vm, op); };
  changed_.wait_until(lock, until, [&] { return ended() || changed(); });
  return !ended() && changed();
}

bool StopWaiter::pause(std::chrono::milliseconds length) {
  std::unique_lock lock(mutex_);
  return !changed_.wait_for(lock, length, [&] { return closed_; });
}

bool AgentCache::begin_ping(VmId vm) {
  const std::lock_guard lock(mutex_);
  return replied_.count(vm) == 0 && pinging_.insert(vm).second;
}

void AgentCache::end_ping(VmId vm) {
  const std::lock_guard lock(mutex_);
  pinging_.erase(vm);
}

void AgentCache::record_reply(VmId vm, int domain_id) {
  const std::lock_guard lock(mutex_);
  replied_[vm] = domain_id;
}

void AgentCache::forget(VmId vm) {
  const std::lock_guard lock(mutex_);
  replied_.erase(vm);
}

bool AgentCache::has_replied(VmId vm, int domain_id) const {
  const std::lock_guard lock(mutex_);
  const auto found = replied_.find(vm);
  return found != replied_.end() && found->second == domain_id;
}

void BlockJobCache::record(VmId vm, const std::string& target) {
  const std::lock_guard lock(mutex_);
  keys_[vm].insert(std::string(kDiskKey) + target);
}

void BlockJobCache::forget(VmId vm) {
  const std::lock_guard lock(mutex_);
  keys_.erase(vm);
}

void BlockJobCache::forget_all() {
  const std::lock_guard lock(mutex_);
  keys_.clear();
}

void BlockJobCache::add_to(VmId vm, std::optional<ObservedDevices>& devices) const {
  const std::lock_guard lock(mutex_);
  if (devices && keys_.contains(vm)) devices->block_jobs = keys_.at(vm);
}

}  // namespace clusterd::libvirt
