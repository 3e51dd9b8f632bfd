#include "clusterd/engine/vm/health/probe_exclusions.h"

#include "clusterd/notices/health.h"
#include "tests/support/catch.h"
#include "tests/unit/engine/controller/bench.h"

namespace probe_exclusions_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

using Hosts = std::set<std::string>;

Hosts hosts_of(std::map<std::string, std::string> options) {
  Configuration config;
  config.fence_devices["bmc"].options = std::move(options);
  return hosts_excluded_from_probes(config).fence_devices;
}

ClusterBuilder with_probe() {
  ClusterBuilder cluster = three_nodes();
  cluster.declaration("web").policy.health.emplace().probes = {
      Probe{.name = "port", .port = 80, .failure_threshold = 1, .required = true}};
  return cluster;
}

}  // namespace

TEST_CASE("probe exclusions: the host of a fence device is found in every notation") {
  CHECK(hosts_of({{"ip", "bmc1.example"}, {"username", "admin"}, {"plug", "3"}}) ==
        Hosts{"bmc1.example"});
  CHECK(hosts_of({{"ipaddr", "192.0.2.1:623"}}) == Hosts{"192.0.2.1"});
  CHECK(hosts_of({{"ip", "[fd00::1]:443"}}) == Hosts{"fd00::1"});
  CHECK(hosts_of({{"ip", "fd00::1"}}) == Hosts{"fd00::1"});
  CHECK(hosts_of({{"plug", "bmc1"}}) == Hosts{"bmc1"});
  CHECK(hosts_of({{"auth_url", "https://me@cloud.example:5000/v3"}}) == Hosts{"cloud.example"});
  CHECK(hosts_of({{"ip", "pdu"}, {"target", "192.0.2.9"}}) == Hosts{"pdu", "192.0.2.9"});
}

TEST_CASE("probe exclusions: a node is excluded by its address, or else by its name") {
  Configuration config;
  config.nodes["n1"].address = "192.0.2.1";
  config.nodes["n2"];
  CHECK(hosts_excluded_from_probes(config).nodes == Hosts{"192.0.2.1", "n2"});
}

TEST_CASE("probe exclusions: the prober receives the list again when it changes") {
  ControllerBench bench(with_probe());
  CHECK(bench.last<ExcludeFromProbes>(n2).nodes.contains("n1"));
  const auto sent = bench.count<ExcludeFromProbes>(n2);
  bench.wait(std::chrono::seconds(5));
  CHECK(bench.count<ExcludeFromProbes>(n2) == sent);
  ApplyConfiguration change;
  change.upsert.fence_devices["pdu"] = FenceDevice{"fence_apc", {{"ip", "192.0.2.77"}}};
  bench.apply(change);
  CHECK(bench.last<ExcludeFromProbes>(n2).fence_devices.contains("192.0.2.77"));
}

TEST_CASE("probe exclusions: an unknown check is reported with its reason and stops no VM") {
  ControllerBench bench(with_probe());
  const auto check = [&](CheckOutcome outcome, const std::string& detail) {
    bench.post(n2, GuestChecked{kWeb, bench.last<WatchGuest>(n2).watch, "port", outcome, detail});
    bench.wait(std::chrono::minutes(3));  // longer than boot_grace
    return bench.web().holders.at(bench.host(n2));
  };
  for (const std::string address : {"192.0.2.1", "192.0.2.2"}) {
    const ObservedState guest = check(CheckOutcome::unknown, address);
    CHECK(guest.health == Health::unknown);
    CHECK(guest.health_reason == notice::check_not_run(notice::check_probe("port"), address));
  }
  CHECK(check(CheckOutcome::passed, "").health == Health::healthy);
  CHECK(check(CheckOutcome::unknown, "192.0.2.1").health == Health::unknown);
  CHECK(bench.count<DispatchStop>(n2) == 0);
}

}  // namespace probe_exclusions_test
