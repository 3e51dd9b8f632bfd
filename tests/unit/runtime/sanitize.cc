#include "clusterd/runtime/sanitize.h"

#include "clusterd/codec/validate.h"
#include "tests/support/catch.h"

namespace sanitize_test {

using namespace clusterd;

namespace {

using Names = std::set<std::string>;

HostFacts sanitized(const HostFacts& facts) {
  DomainsListed listed;
  listed.facts = facts;
  Event event = listed;
  sanitize(event);
  return std::get<DomainsListed>(event).facts;
}

}  // namespace

TEST_CASE("sanitize: any machine type or CPU name from libvirt becomes valid") {
  HostFacts facts;
  facts.cpu_vendor = "A\x01M\xff";
  facts.machines = {"", "pc", "q\xff", std::string(1000, 'x')};
  facts.cpu_models = {"EPYC\x07"};
  const HostFacts clean = sanitized(facts);
  CHECK(clean.cpu_vendor == "A?M?");
  CHECK(clean.machines == Names{"pc", "q?", std::string(255, 'x')});
  CHECK(clean.cpu_models == Names{"EPYC?"});
  const Message message{Epoch(1), Incarnation(1), ClusterTime{1}, InventoryDone{clean}};
  CHECK_FALSE(validate(message));
}

TEST_CASE("sanitize: an NFS owner is never changed, and the mounts are limited in number") {
  ReportNfsClient report;
  report.mounts.assign(kMaxNfsMounts + 1, {"192.0.2.9:2049", 2, "Linux NFSv4.2 id/n1"});
  report.mounts.front().owner += '\x01';
  Event event = report;
  sanitize(event);
  const auto& clean = std::get<ReportNfsClient>(event);
  CHECK(clean.mounts.front() == NfsMount{"192.0.2.9:2049", 2, "", NfsObstacle::usual_owner});
  CHECK(clean.mounts.back() == report.mounts.back());
  CHECK_FALSE(validate(Message{Epoch(1), Incarnation(1), ClusterTime{1}, clean}));
  CHECK(validate(Message{Epoch(1), Incarnation(1), ClusterTime{1}, report}));
}

TEST_CASE("sanitize: undeclared domains become valid and are limited in number") {
  HostFacts facts;
  for (std::uint8_t i = 0; i < 255; ++i) {
    VmId vm;
    vm.uuid.bytes[0] = i;
    facts.undeclared[vm] = {std::string(300, 'x') + "\n", {~0ULL, ~0U}, "\xff"};
  }
  const HostFacts clean = sanitized(facts);
  CHECK(clean.undeclared.size() == kUndeclaredLimit);
  CHECK(clean.undeclared.begin()->second.os == "?");
  const Message message{Epoch(1), Incarnation(1), ClusterTime{1}, InventoryDone{clean}};
  CHECK_FALSE(validate(message));

  DomainQueried queried;
  queried.found.emplace();
  queried.found->undeclared = facts.undeclared.begin()->second;
  Event event = queried;
  sanitize(event);
  CHECK(std::get<DomainQueried>(event).found->undeclared == clean.undeclared.begin()->second);
}

TEST_CASE("sanitize: an oversized list is cleared instead of truncated") {
  HostFacts facts;
  for (int i = 0; i < 4096; ++i) facts.machines.insert("m" + std::to_string(i));
  CHECK(sanitized(facts).machines.size() == 4096);
  facts.machines.insert("one more");
  CHECK(sanitized(facts).machines.empty());
}

TEST_CASE("sanitize: a multi-line error from QEMU enters the engine as one line") {
  Event event = VmOperationEnded{.detail = "qemu: one\nqemu: two\n"};
  sanitize(event);
  CHECK(std::get<VmOperationEnded>(event).detail == "qemu: one qemu: two");
}

}  // namespace sanitize_test
