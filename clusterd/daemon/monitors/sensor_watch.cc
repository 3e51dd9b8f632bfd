#include "clusterd/daemon/monitors/sensor_watch.h"

#include <sys/stat.h>

#include <utility>

#include "clusterd/model/cluster/node_name.h"
#include "fencing/agent/agent_call.h"
#include "fencing/watchdog/boottime.h"

namespace clusterd::node_daemon {

SensorWatch::SensorWatch(Loop& loop, const Controller& controller, std::function<void(Event)> post,
                         std::function<void()> on_alarm)
    : loop_(loop), controller_(controller), post_(std::move(post)), on_alarm_(std::move(on_alarm)) {
  loop_.post([this] { tick(); });
}

void SensorWatch::tick() {
  static constexpr Duration kInterval{2000};
  loop_.add_timer(kInterval, [this] { tick(); });
  if (polling_) return;
  const ClusterState& state = controller_.state();
  const ConditionSettings& settings = state.config.cluster.conditions;
  struct stat info {};
  const bool in_band = ::stat("/dev/ipmi0", &info) == 0 && S_ISCHR(info.st_mode);
  std::optional<FenceDevice> device;
  if (!in_band) {
    device = agent::ipmi_device_of(state.config, node_name(state, controller_.self().node));
  }
  const bool has_bmc = in_band || device;
  if (!has_bmc || !agent::are_sensors_wanted(settings)) {
    faults_ = {};
    polled_.reset();
  } else if (!polled_ || device != device_ ||
             watchdog::boottime() >= *polled_ + faults_.pause(settings.sensor_interval)) {
    // A node outside the quorum may be about to be fenced, which needs a session of its BMC.
    if (const LocalView local = controller_.local_view(); local.quorate && local.active) {
      device_ = std::move(device);
      poll();
    }
  }
  publish(has_bmc);
}

void SensorWatch::poll() {
  static constexpr Duration kTimeout{60'000};  // some BMCs need 30 s to list their sensors
  polling_ = true;
  reader_.submit([this, device = device_, path = agent::agent_search_path("")] {
    return [this, readings = agent::read_sensors(device, path, kTimeout)] {
      polling_ = false;
      polled_ = watchdog::boottime();
      faults_.record(readings);
      publish(true);
    };
  });
}

void SensorWatch::publish(bool has_bmc) {
  if (FaultsObserved observed = faults_.observed(); observed != posted_) {
    posted_ = std::move(observed);
    post_(posted_);
  }
  const bool was_raised = alarm_.has_value();
  alarm_ = faults_.alarm(controller_.state().config.cluster.conditions, has_bmc);
  if (alarm_.has_value() != was_raised) on_alarm_();
}

}  // namespace clusterd::node_daemon
