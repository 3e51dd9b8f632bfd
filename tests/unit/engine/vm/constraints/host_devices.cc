// Tests that two VMs with the same host device are never planned on one node.
#include "clusterd/notices/host_devices.h"
#include "clusterd/engine/placement/reserve/reserve.h"
#include "clusterd/engine/vm/constraints/constraints.h"
#include "clusterd/engine/vm/constraints/fitness.h"
#include "clusterd/engine/vm/devices/apply_devices.h"
#include "clusterd/engine/whatif/forecast.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/notices.h"

namespace host_devices_test {
namespace {

using namespace clusterd;
using namespace clusterd::test;

const std::string kAddress = "0000:41:00.0";
const std::string kKey = "hostdev/" + kAddress;
const DeviceFacts kCard{"", {}, false, {Need{NeedKind::pci_device, kAddress}}};

// Each of two nodes runs one VM, and `a` is declared with the device.
struct DeviceBench : ClusterBuilder {
  DeviceBench() {
    node("n1").node("n2").vm("a", {.on = "n1"}).vm("b", {.on = "n2"});
    declaration("a").domain.devices[kKey] = kCard;
    state().settle();
  }

  void record(const std::string& name, std::optional<RunningDevice> change) {
    vm_state(name).definition.changes[kKey] = std::move(change);
    update_effective_domain(vm_state(name), declaration(name).domain);
  }

  // Checks that `apply`, the reserve and the forecast agree on whether `b` can join `a`.
  void check_sharing(bool possible) {
    const ClusterState& now = state();
    const auto exclusion = check_constraints(now, vm_id("b"), node_id("n1"), now.time);
    CHECK(exclusion.has_value() == !possible);
    if (exclusion) CHECK(describe(*exclusion) == notice::excluded_host_device(kAddress, "a"));
    CHECK(prover.prove(now, now.time).ok == possible);
    CHECK(forecast(now, {node_id("n2")}, now.time).feasible == possible);
  }

  ReserveProver prover{ReserveEffort{}};
};

}  // namespace

TEST_CASE("a declared host device keeps two VMs apart, also in the reserve and in a forecast") {
  DeviceBench bench;
  bench.check_sharing(true);
  bench.declaration("b").domain.devices[kKey] = kCard;
  bench.state().config.version = bench.state().config.version.next();
  bench.check_sharing(false);
}

TEST_CASE("a host device counts from its attachment to a running VM until its detachment") {
  DeviceBench bench;
  bench.check_sharing(true);
  bench.record("b", RunningDevice{{kAddress}, kCard, "<hostdev/>"});
  bench.check_sharing(false);
  bench.record("a", std::nullopt);
  bench.check_sharing(true);
}

}  // namespace host_devices_test
