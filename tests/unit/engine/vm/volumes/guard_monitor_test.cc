// Tests which devices a node hides from its host, and what it reports about them (V18).
#include "clusterd/engine/vm/volumes/guard_monitor.h"

#include <chrono>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/engine/vm/volumes/guarded_devices.h"
#include "clusterd/model/vm/guest_devices.h"
#include "clusterd/notices/volumes.h"
#include "tests/support/catch.h"
#include "tests/support/component_bench.h"

namespace guard_monitor_test {
namespace {

using clusterd::DeviceGuard;
using clusterd::DevicesGuarded;
using clusterd::GuardDevices;
using Alarms = std::vector<clusterd::Notice>;

constexpr const char* kLun = "/dev/mapper/db";

struct GuardBench : clusterd::test::ComponentBench {
  clusterd::GuardMonitor monitor;

  GuardBench() { cluster.state().feature_level = clusterd::kGuestDeviceLevel; }
  void step(int seconds) {
    next_step(std::chrono::seconds(seconds));
    monitor.reconcile(*this);
  }
  void declare_lun() {
    cluster.state().config.storage["san"].luns["db"] = kLun;
    cluster.state().config.version = state().config.version.next();
  }
  void log(const DevicesGuarded& result) {
    monitor.on(result);
    step(1);
    cluster.must(only<DevicesGuarded>(), self().node);
  }
  [[nodiscard]] Alarms alarms() const {
    Alarms found;
    clusterd::report_guard_alarms(state(), found);
    return found;
  }
};

}  // namespace

TEST_CASE_METHOD(GuardBench, "guard monitor: a LUN is guarded at once, and its use is an alarm") {
  step(1);
  CHECK(effects().empty());
  declare_lun();
  step(0);
  CHECK(only<GuardDevices>().devices == std::set<std::string>{kLun});
  step(60);
  CHECK(none<GuardDevices>());  // the port has not replied
  log({DeviceGuard{"no space", {{kLun, "guest-pool"}}}});
  CHECK(alarms() == Alarms{clusterd::notice::alarm_host_uses_disk("n1", kLun, "guest-pool"),
                           clusterd::notice::alarm_disks_unguarded("n1", "no space")});
  step(30);
  CHECK(only<GuardDevices>().devices.size() == 1);
  CHECK(none<DevicesGuarded>());
  log({DeviceGuard{}});
  CHECK(alarms().empty());
}

TEST_CASE_METHOD(GuardBench, "guard monitor: the rules of an earlier daemon are removed") {
  cluster.must(DevicesGuarded{DeviceGuard{}}, self().node);
  step(1);
  CHECK(only<GuardDevices>().devices.empty());
  log({});
  step(60);
  CHECK(effects().empty());
}

TEST_CASE_METHOD(GuardBench, "guard monitor: beside older daemons, it guards and logs nothing") {
  cluster.state().feature_level = clusterd::kGuestDeviceLevel - 1;
  declare_lun();
  step(1);
  CHECK_FALSE(none<GuardDevices>());
  monitor.on({DeviceGuard{}});
  step(1);
  CHECK(effects().empty());
}

}  // namespace guard_monitor_test
