#include "resource-agents/readiness/rbd_checks.h"

#include <string>

#include "resource-agents/disks/rbd_tool.h"
#include "tests/support/catch.h"

namespace rbd_checks_test {

using namespace clusterd;
using namespace clusterd::readiness;

namespace {

struct Images {
  std::vector<Need> all;
  int logins = 0;
  CheckCause outcome = CheckCause::none;
  std::function<void()> during_login = [] {};
  RbdChecks checks{[this](const std::vector<Need>& batch, const auto&) {
    ++logins;
    during_login();
    return std::vector<ResourceResult>(batch.size(), ResourceResult{outcome});
  }};
  Instant now;

  void add(const std::string& user) {
    all.push_back({NeedKind::network_disk,
                   std::to_string(all.size()),
                   {{need_detail::kProtocol, "rbd"}, {need_detail::kUser, user}}});
    checks.request({{all.back()}, {}});
  }
  CheckCause first() { return checks.check(all.front(), now).cause; }
  void pass(Duration time) {
    for (const Instant end = now + time; now < end; now = now + kResourceCheckInterval) {
      for (const Need& disk : all) REQUIRE(checks.check(disk, now).cause == outcome);
    }
  }
};

}  // namespace

TEST_CASE_METHOD(Images, "RBD checks: images with the same credentials share a rare login") {
  for (int i = 0; i < 30; ++i) add("libvirt");
  pass(kRbdCheckInterval * 2);
  CHECK(logins == 2);
}

TEST_CASE_METHOD(Images, "RBD checks: many Ceph users lengthen the interval") {
  for (int i = 0; i < 30; ++i) add("user" + std::to_string(i));
  pass(kRbdCheckInterval * 2);
  CHECK(logins == 30);
}

TEST_CASE_METHOD(Images, "RBD checks: a request opens the image again, and so does a failure") {
  add("libvirt");
  CHECK(first() == CheckCause::none);
  outcome = CheckCause::missing;
  checks.request({{all.front()}, {}});
  CHECK(first() == CheckCause::missing);
  outcome = CheckCause::none;
  now = now + kRbdCheckInterval / 2;
  CHECK(first() == CheckCause::none);
}

TEST_CASE_METHOD(Images, "RBD checks: a result from before a change of the key is not kept") {
  add("libvirt");
  during_login = [this] { checks.discard([](const Need&) { return true; }); };
  CHECK(first() == CheckCause::none);
  outcome = CheckCause::no_access;
  CHECK(first() == CheckCause::no_access);
}

TEST_CASE("RBD checks: an almost full pool is a shortage, but no failure") {
  const ResourceResult full = disks::parse_open_result("opened 1000000 99999 fast vms", {});
  CHECK(full.cause == CheckCause::none);
  CHECK(full.shortage.value().mount_point == "rbd:fast vms");
  CHECK_FALSE(disks::parse_open_result("opened 1000000 99999 vms", 1000).shortage.has_value());
  CHECK(disks::parse_open_result("opened 1000000 100000 vms", {}) == ResourceResult{});
  CHECK(disks::parse_open_result("opened", {}) == ResourceResult{});
}

TEST_CASE("RBD checks: only a definite answer of Ceph is a failure") {
  const auto cause = [](const char* line) { return disks::parse_open_result(line, {}).cause; };
  CHECK(cause("opened") == CheckCause::none);
  CHECK(cause("rejected") == CheckCause::no_access);
  CHECK(cause("denied") == CheckCause::no_access);
  CHECK(cause("missing") == CheckCause::missing);
  CHECK(cause("error timed out") == CheckCause::undetermined);
  CHECK(cause("") == CheckCause::undetermined);
}

}  // namespace rbd_checks_test
