// The findings on the block devices that a change gives to guests and mirrors.
#include "clusterd/config/device_findings.h"

#include <set>
#include <string>
#include <vector>

#include "clusterd/config/node_facts.h"
#include "clusterd/domain/domain.h"
#include "clusterd/model/config/declarations.h"
#include "tests/support/catch.h"
#include "tests/support/domain_text.h"
#include "tests/support/generated_change.h"

namespace device_findings_test {
namespace {

using Lines = std::vector<std::string>;
using Names = std::set<std::string>;

constexpr const char* kLun = "/dev/disk/by-id/wwn-0x6001";

// The volume group vms has 512-byte sectors on n1 and n2, and 4096-byte sectors on n3.
struct DeviceChange {
  clusterd::Configuration stored;
  clusterd::Configuration next;
  clusterd::config::NodeFacts facts;

  DeviceChange() {
    for (const char* node : {"n1", "n2", "n3"}) {
      stored.nodes[node].mirroring = {"vms", "192.0.2.1"};
      facts.report.nodes[node].devices["vms"].sector_size = 512;
    }
    facts.report.nodes["n3"].devices["vms"].sector_size = 4096;
    next = stored;
  }
  void add_vm() {
    const std::string disk =
        clusterd::test::disk_text("block", std::string("<source dev='") + kLun + "'/>");
    next.vms["a"].domain =
        clusterd::domain::read(clusterd::test::domain_text('a', disk), "a").facts;
  }
  [[nodiscard]] Names asked() const { return clusterd::config::device_questions(stored, next); }
  [[nodiscard]] Lines found(bool restores = false) const {
    return clusterd::test::finding_lines(
        clusterd::config::device_findings(stored, next, facts, restores));
  }
};

}  // namespace

TEST_CASE_METHOD(DeviceChange, "device findings: a new or moved mirror needs one sector size") {
  next.mirrors["m"].nodes = {"n1", "n2"};
  CHECK(asked() == Names{"vms"});
  CHECK(found().empty());
  next.mirrors["m"].nodes = {"n1", "n3"};
  CHECK(found() == Lines{"mirrors.m mirror_sectors_differ"});
  CHECK(found(true) == Lines{"mirrors.m mirror_sectors_differ?"});
  stored.mirrors["m"].nodes = {"n1", "n2"};
  CHECK(found() == Lines{"mirrors.m mirror_sectors_differ"});
  stored = next;
  next.mirrors["m"].size = 1U << 30U;
  CHECK(asked().empty());
  CHECK(found().empty());
}

TEST_CASE_METHOD(DeviceChange, "device findings: an adoption compares the existing devices") {
  next.mirrors["m"] = {.nodes = {"n1", "n2"}, .existing = {{"n2", {"/dev/old/r0"}}}};
  CHECK(asked() == Names{"/dev/old/r0", "vms"});
  CHECK(found().empty());
  facts.report.nodes["n2"].devices["/dev/old/r0"].sector_size = 4096;
  CHECK(found() == Lines{"mirrors.m mirror_sectors_differ"});
}

TEST_CASE_METHOD(DeviceChange, "device findings: a host's use rejects only a new disk") {
  facts.report.nodes["n2"].devices[kLun].use = "guest-pool";
  next.storage["san"].luns["db"] = kLun;
  CHECK(asked() == Names{kLun});
  CHECK(found() == Lines{"storage.san.luns.db plan_host_uses_disk"});
  stored = next;
  CHECK(found().empty());
  add_vm();
  CHECK(found() == Lines{"vms.a.domain plan_host_uses_disk"});
  CHECK(found(true) == Lines{"vms.a.domain plan_host_uses_disk?"});
  facts.report.nodes["n1"].domains["a"].active = true;
  CHECK(found() == Lines{"vms.a.domain plan_host_uses_disk?"});
  stored = next;
  CHECK(asked().empty());
  CHECK(found().empty());
}

}  // namespace device_findings_test
