#include "clusterd/daemon/monitors/secret_watch.h"

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/base/time.h"
#include "clusterd/engine/controller.h"
#include "clusterd/model/api/inquiry.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/config/fence_exposure.h"
#include "clusterd/notices/fence_exposure.h"
#include "clusterd/ports/loop.h"
#include "fencing/agent/kg_file.h"
#include "fencing/watchdog/boottime.h"

namespace clusterd::node_daemon {
namespace {

std::vector<Notice> find_exposed_secrets(const std::map<std::string, FenceDevice>& devices) {
  std::vector<Notice> alarms;
  for (const auto& [name, device] : devices) {
    const std::string file = kg_file_of(device);
    const auto key = file.empty() ? std::nullopt : agent::examine_kg_file(file);
    if (const auto reason = exposed_secret(device, key.value_or(KgInput::any))) {
      alarms.push_back(notice::alarm_fence_secret_exposed(name, *reason));
    }
  }
  return alarms;
}

}  // namespace

SecretWatch::SecretWatch(Loop& loop, const Controller& controller, std::function<void()> on_alarm)
    : loop_(loop), controller_(controller), on_alarm_(std::move(on_alarm)) {
  loop_.post([this] { tick(); });
}

void SecretWatch::tick() {
  static constexpr Duration kInterval{2000};
  static constexpr Duration kReadingInterval{30'000};  // the file of a key can change
  loop_.add_timer(kInterval, [this] { tick(); });
  const auto& devices = controller_.state().config.fence_devices;
  if (reading_ || (devices == examined_ && watchdog::boottime() < next_reading_)) return;
  examined_ = devices;
  reading_ = true;
  reader_.submit([this, devices] {
    return [this, alarms = find_exposed_secrets(devices)] {
      reading_ = false;
      next_reading_ = watchdog::boottime() + kReadingInterval;
      if (std::exchange(alarms_, alarms) != alarms) on_alarm_();
    };
  });
}

}  // namespace clusterd::node_daemon
