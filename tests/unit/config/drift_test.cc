// Drift that remains after `apply`, and the ways to end it.
#include "clusterd/config/drift.h"

#include "clusterd/notices/inquiry.h"
#include "tests/support/generated_change.h"

namespace drift_test {

using namespace clusterd;
using namespace clusterd::config;
using namespace clusterd::test;

namespace {

using Lines = std::vector<std::string>;

struct Drifting : GeneratedChange {
  StatusReport status;

  // Applies the VM web, and returns its drift.
  Lines apply(const std::string& disk, const std::string& more = "",
              const std::set<std::string>& accepted = {}) {
    declare("vms: { web: { memory: 1GiB, disks: { vda: { " + disk + " } }, " + more + " } }");
    REQUIRE(record_first_boot_data(request.upsert, stored, accepted).empty());
    const Lines drift = finding_lines(find_drift(request.upsert, stored, status));
    store();
    return drift;
  }
};

}  // namespace

TEST_CASE_METHOD(Drifting, "drift: a changed image is reported on every run until it is ended") {
  const Lines image{"vms.web.disks.vda.image drift_first_boot_data?"};
  CHECK(apply("image: /a").empty());
  CHECK(apply("image: /b") == image);
  const VmDeclaration before = stored.vms.at("web");
  CHECK(apply("image: /b") == image);
  CHECK(stored.vms.at("web") == before);
  CHECK(apply("from: base@one") == Lines{"vms.web.disks.vda.from drift_first_boot_data?"});
  SECTION("the earlier value") {
    CHECK(apply("image: /a").empty());
  }
  SECTION("another volume") {
    CHECK(apply("image: /b, volume: new.qcow2").empty());
  }
  SECTION("no value") {
    CHECK(apply("size: 1GiB").empty());
    CHECK(apply("image: /a").empty());
  }
  SECTION("acceptance") {
    CHECK(apply("image: /b", "", {"web"}).empty());
    CHECK(apply("image: /b").empty());
  }
  CHECK(stored.vms.at("web").filled_with.empty());
}

TEST_CASE_METHOD(Drifting, "drift: cloud-init data includes the addresses, but not the bridge") {
  const auto keys = [](const std::string& bridge, const std::string& host, const std::string& key) {
    return "networks: { eth0: { bridge: " + bridge + ", address: 192.0.2." + host +
           "/24 } }, cloud_init: { ssh_keys: [ssh-ed25519 AAAAC3NzaC1lZDI1NTE5 " + key + "] }";
  };
  const Lines seed{"vms.web.cloud_init drift_first_boot_data?"};
  CHECK(apply("size: 1GiB", keys("br0", "1", "a")).empty());
  CHECK(apply("size: 2GiB", keys("br1", "1", "a")).empty());
  CHECK(apply("size: 2GiB", keys("br1", "2", "a")) == seed);
  CHECK(apply("size: 2GiB", keys("br1", "1", "b")) == seed);
  CHECK(apply("size: 2GiB").empty());
}

TEST_CASE_METHOD(Drifting, "drift: a command overrides the state until the file changes it") {
  apply("size: 1GiB");
  status.vms = {
      {.name = "web", .desired = DesiredState::stopped, .declared = DesiredState::running}};
  CHECK(apply("size: 1GiB") == Lines{"vms.web drift_state?"});
  CHECK(find_drift(request.upsert, stored, status).at(0).notice ==
        notice::drift_state("web", "stopped", "running", "start"));
  CHECK(find_drift({}, stored, status).empty());
  CHECK(apply("size: 1GiB", "state: stopped").empty());
  CHECK(apply("size: 1GiB", "state: unmanaged").empty());
  std::swap(status.vms[0].desired, *status.vms[0].declared);
  CHECK(apply("size: 1GiB", "state: stopped") == Lines{"vms.web drift_state?"});
}

TEST_CASE_METHOD(Drifting, "drift: a guest that powers off counts, but not a cluster's shutdown") {
  apply("size: 1GiB");
  status.vms = {{.name = "web",
                 .declared = DesiredState::running,
                 .state = VmStatus::stopped,
                 .reason = notice::inquiry_without_quorum()}};
  CHECK(apply("size: 1GiB") == Lines{"vms.web drift_state?"});
  status.vms[0].desired = DesiredState::stopped;
  CHECK(apply("size: 1GiB").empty());
}

TEST_CASE_METHOD(Drifting, "drift: it cannot be accepted for a VM that the files lack") {
  CHECK(finding_lines(record_first_boot_data(request.upsert, stored, {"db"})) ==
        Lines{"vms drift_unknown_vm"});
}

}  // namespace drift_test
