#include "clusterd/engine/vm/volumes/guard_monitor.h"

#include <set>
#include <string>
#include <utility>

#include "clusterd/base/time.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/model/config/guest_device_queries.h"
#include "clusterd/model/state.h"
#include "clusterd/model/vm/guest_devices.h"

namespace clusterd {
namespace {

constexpr Duration kGuardInterval{30000};

// A disk that was attached to a running VM belongs to the guest too.
std::set<std::string> all_guest_devices(const ClusterState& state) {
  std::set<std::string> devices = declared_guest_devices(state.config);
  for (const auto& [id, vm] : state.vms.in(VmSet::redefined)) {
    devices.merge(guest_devices_of(state.config, vm.definition.effective->devices));
  }
  return devices;
}

}  // namespace

void GuardMonitor::on(const DevicesGuarded& event) {
  if (unanswered_ != 0) --unanswered_;
  result_ = event;
}

void GuardMonitor::reconcile(StepContext& context) {
  if (!context.synced()) return;
  const ClusterState& state = context.state();
  if (version_ != state.config.version.value || context.now() >= due_) request(context);
  if (!devices_.empty() || (result_ && result_->guard)) context.wake_at(due_);
  if (!result_ || state.feature_level < kGuestDeviceLevel) return;
  const auto logged = state.volumes.guards.find(context.self().node);
  const bool is_logged =
      logged == state.volumes.guards.end() ? !result_->guard : result_->guard == logged->second;
  if (!is_logged) context.propose(*result_);
}

// The log shows whether an earlier daemon has left rules, so a cluster without such devices needs
// no request.
void GuardMonitor::request(StepContext& context) {
  const ClusterState& state = context.state();
  version_ = state.config.version.value;
  const bool is_due = context.now() >= due_;
  if (is_due) due_ = context.now() + kGuardInterval;
  std::set<std::string> devices = all_guest_devices(state);
  const bool has_rules = !devices.empty() || state.volumes.guards.contains(context.self().node);
  if (devices == devices_ && !(is_due && has_rules && unanswered_ == 0)) return;
  devices_ = std::move(devices);
  ++unanswered_;
  context.emit(GuardDevices{devices_});
}

}  // namespace clusterd
