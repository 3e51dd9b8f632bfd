#include "resource-agents/libvirt/hook/decision.h"

#include <map>
#include <set>

#include "tests/support/catch.h"

namespace hook_test {

using namespace clusterd;
using namespace clusterd::hook;

namespace {

const char kOurs[] = "11111111-2222-3333-4444-555555555555";
const OpId kOp{Epoch(3), LogIndex(41)};
const char kForeign[] = "99999999-2222-3333-4444-555555555555";

struct World {
  std::set<std::string> protections;
  std::map<std::string, OpId> grants;
  FilePresence fault = FilePresence::absent;  // returned for a VM that is not in `protections`
  std::set<std::string> reverts{};
  bool activates_early = false;

  [[nodiscard]] bool allows(const std::string& operation, const std::string& uuid,
                            const std::string& suboperation = "begin") const {
    return call(operation, uuid.empty() ? "<dom" : domain(uuid), suboperation).allowed;
  }
  static std::string domain(const std::string& uuid) {
    return "<domain><name>g</name><uuid>" + uuid + "</uuid></domain>";
  }
  [[nodiscard]] hook::Decision call(const std::string& operation, const std::string& xml,
                                    const std::string& suboperation = "begin") const {
    const auto in = [](const std::set<std::string>& set, const Uuid& id) {
      return set.count(id.str()) != 0 ? FilePresence::present : FilePresence::absent;
    };
    const GuardFiles files{[&](const Uuid& id) {
                             const auto there = in(protections, id);
                             return there == FilePresence::absent ? fault : there;
                           },
                           [&](const Uuid& id) {
                             const auto found = grants.find(id.str());
                             return found == grants.end() ? std::nullopt
                                                          : std::optional(found->second);
                           },
                           [&] { return protections.empty() ? fault : FilePresence::present; },
                           [&](const Uuid& id) { return in(reverts, id); }, activates_early};
    auto decision = decide({"g", operation, suboperation, xml}, files);
    CHECK(decision.allowed == decision.reason.empty());
    return decision;
  }
};

}  // namespace

TEST_CASE("hook: the permit of a saved domain admits its restore, and no migration") {
  GuardFiles files{[](const Uuid&) { return FilePresence::present; },
                   [](const Uuid&) { return std::optional<OpId>(); },
                   {},
                   [](const Uuid&) { return FilePresence::absent; }};
  const auto permit = GENERATE(FilePresence::present, FilePresence::unreadable);
  files.resume_permit = [&](const Uuid&) { return permit; };
  const std::string xml = World::domain(kOurs);
  for (const char* operation : {"restore", "prepare", "start"}) {
    CHECK(decide({"g", operation, "begin", xml}, files).allowed ==
          (permit == FilePresence::present));
  }
  CHECK_FALSE(decide({"g", "migrate", "begin", xml}, files).allowed);
}

TEST_CASE("hook: a protected domain runs only with a grant") {
  World world{{kOurs}, {}};
  for (const char* operation : {"prepare", "start", "migrate", "restore"}) {
    CHECK_FALSE(world.allows(operation, kOurs));
    CHECK(world.allows(operation, kForeign));
  }
  world.grants[kOurs] = kOp;
  const std::string ours = libvirt::prepare_incoming_xml(World::domain(kOurs), kOp, false);
  const std::string earlier =
      libvirt::prepare_incoming_xml(World::domain(kOurs), {Epoch(3), LogIndex(40)}, false);
  for (const char* operation : {"prepare", "start", "restore"}) {
    CHECK(world.call(operation, ours).allowed);
    // A concurrent manual start is rejected, with or without the XML of an earlier run.
    CHECK_FALSE(world.allows(operation, kOurs));
    CHECK_FALSE(world.call(operation, earlier).allowed);
  }
}

TEST_CASE("hook: an incoming migration is tagged with the granted operation") {
  const World world{{kOurs}, {{kOurs, kOp}}};
  const hook::Decision incoming = world.call("migrate", World::domain(kOurs));
  CHECK(incoming.allowed);
  CHECK(world.call("prepare", incoming.xml).allowed);
  CHECK(world.call("start", incoming.xml).allowed);
  CHECK(world.call("migrate", World::domain(kForeign)).xml.empty());
}

TEST_CASE("hook: only a libvirt that activates disks early gets a domain without that capability") {
  const auto hidden = [](const std::string& xml) {
    pugi::xml_document document;
    REQUIRE(document.load_string(xml.c_str()));
    return document.select_nodes("/domain/*/*[@capability='blockdev-set-active']").size();
  };
  const World older{{kOurs}, {{kOurs, kOp}}};
  World newer = older;
  newer.activates_early = true;
  const std::string arrived = newer.call("migrate", World::domain(kOurs)).xml;
  CHECK(hidden(arrived) == 1);
  CHECK(hidden(newer.call("migrate", arrived).xml) == 1);
  CHECK(hidden(older.call("migrate", arrived).xml) == 0);
  const libvirt::StartTag start{kOp, VmId{Uuid::parse(kOurs).value()}, "g"};
  CHECK(hidden(libvirt::prepare_domain_xml(arrived, start).value()) == 0);
  CHECK(hidden(libvirt::adoptable_xml(arrived)) == 0);
  CHECK(libvirt::adoptable_xml(arrived).find("qemu:capabilities") == std::string::npos);
}

TEST_CASE("hook: calls for a domain that is already running are always allowed") {
  const World world{{kOurs}, {}};
  // libvirt kills the QEMU of a domain whose reconnect hook fails.
  CHECK(world.allows("reconnect", kOurs));
  CHECK(world.allows("started", kOurs));
  CHECK(world.allows("stopped", kOurs, "end"));
  CHECK(world.allows("release", kOurs, "end"));
  CHECK(world.allows("reconnect", ""));
}

TEST_CASE("hook: invalid XML is rejected only on a node with protected VMs") {
  CHECK(World{}.allows("prepare", ""));
  CHECK_FALSE(World{{kOurs}, {}}.allows("prepare", ""));
  CHECK_FALSE(World{{kOurs}, {{kOurs, kOp}}}.allows("prepare", ""));
}

TEST_CASE("hook: an unreadable protection file fails closed") {
  const World world{{}, {}, FilePresence::unreadable};
  CHECK_FALSE(world.allows("prepare", kOurs));
  CHECK_FALSE(world.allows("prepare", ""));
}

}  // namespace hook_test
