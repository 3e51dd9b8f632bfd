#include "resource-agents/libvirt/guest/guest_units.h"

#include <cstdint>
#include <map>
#include <nlohmann/json.hpp>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <set>
#include <string>

#include "resource-agents/libvirt/guest/guest_agent.h"
#include "tests/support/catch.h"

namespace guest_units_test {
namespace {

using clusterd::libvirt::AgentFailure;
using clusterd::libvirt::AgentReply;
using clusterd::libvirt::GuestUnits;
using Json = nlohmann::json;
using State = GuestUnits::State;
using Cpus = std::map<std::uint64_t, bool>;

// It grows from two vCPUs to four. Its administrator has set the second one offline.
struct Guest {
  Cpus cpus{{0, true}, {1, false}};
  std::set<std::uint64_t> without_switch{0};
  std::optional<AgentFailure::Kind> failure;
  GuestUnits units{[this](const std::string& text) { return reply_to(Json::parse(text)); },
                   {.source = "2", .vcpus = 2},
                   {.source = "4", .vcpus = 4}};

  AgentReply<std::string> reply_to(const Json& command) {
    if (failure) return AgentFailure{*failure, ""};
    if (command.at("execute") == "guest-set-vcpus") {
      for (const Json& cpu : command.at("arguments").at("vcpus")) {
        cpus.at(cpu.at("logical-id")) = cpu.at("online");
      }
    }
    Json list = Json::array();
    for (const auto& [id, online] : cpus) {
      const bool is_fixed = without_switch.contains(id);
      list.push_back(
          {{"logical-id", id}, {"online", online || is_fixed}, {"can-offline", !is_fixed}});
    }
    return Json{{"return", list}}.dump();
  }
};

}  // namespace

TEST_CASE("guest units: only the new ones are set online, and all of them must appear") {
  Guest guest;
  const bool knows_present = GENERATE(true, false);
  if (knows_present) REQUIRE(guest.units.remember_present());
  guest.cpus[2] = true;
  CHECK(guest.units.bring_online() == State::incomplete);
  guest.cpus[3] = false;
  CHECK(guest.units.bring_online() == State::incomplete);
  CHECK(guest.units.bring_online() == State::online);
  CHECK(guest.cpus == Cpus{{0, true}, {1, false}, {2, true}, {3, true}});
}

TEST_CASE("guest units: a vCPU that the guest is still registering does not count as online") {
  Guest guest;
  REQUIRE(guest.units.remember_present());
  guest.cpus.insert({{2, false}, {3, false}});
  guest.without_switch.insert({2, 3});
  CHECK(guest.units.bring_online() == State::incomplete);
  SECTION("Linux then offers the switch") {
    guest.without_switch = {0};
    CHECK(guest.units.bring_online() == State::incomplete);
    CHECK(guest.cpus == Cpus{{0, true}, {1, false}, {2, true}, {3, true}});
  }
  SECTION("Windows never does") {}
  CHECK(guest.units.bring_online() == State::online);
}

TEST_CASE("guest units: an error of an agent that has listed the units proves nothing") {
  Guest guest;
  REQUIRE(guest.units.remember_present());
  guest.failure = AgentFailure::Kind::rejected;
  CHECK(guest.units.bring_online() == State::incomplete);
}

TEST_CASE("guest units: an agent without the commands needs no help, unlike a silent one") {
  Guest guest;
  guest.failure = AgentFailure::Kind::rejected;
  CHECK(guest.units.bring_online() == State::online);
  for (const auto kind : {AgentFailure::Kind::unresponsive, AgentFailure::Kind::frozen}) {
    guest.failure = kind;
    CHECK_FALSE(guest.units.remember_present());
    CHECK(guest.units.bring_online() == State::unknown);
  }
}

}  // namespace guest_units_test
