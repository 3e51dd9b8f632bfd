#include "resource-agents/libvirt/guest/guest_units.h"

#include <cstdint>
#include <nlohmann/json.hpp>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <tuple>
#include <utility>

#include "clusterd/model/config/device_signature.h"
#include "resource-agents/libvirt/guest/agent_json.h"
#include "resource-agents/libvirt/guest/guest_agent.h"

namespace clusterd::libvirt {
namespace {

struct UnitNames {
  const char* get;
  const char* set;
  const char* list;
  const char* id;
};
constexpr UnitNames kCpuNames{"guest-get-vcpus", "guest-set-vcpus", "vcpus", "logical-id"};
constexpr UnitNames kBlockNames{"guest-get-memory-blocks", "guest-set-memory-blocks", "mem-blks",
                                "phys-index"};

}  // namespace

GuestUnits::GuestUnits(AgentCommand send, const DeviceSignature& from, const DeviceSignature& to)
    : send_(std::move(send)),
      is_memory_(to.memory != 0),
      from_(is_memory_ ? from.memory : from.vcpus),
      to_(is_memory_ ? to.memory : to.vcpus) {}

std::optional<GuestUnits::Listing> GuestUnits::list() const {
  const UnitNames& names = is_memory_ ? kBlockNames : kCpuNames;
  Listing listing;
  if (is_memory_) {
    const auto block = query_agent(send_, "guest-get-memory-block-info");
    if (!block) return std::nullopt;
    const nlohmann::json& size = json_member(block.value(), "size");
    if (!size.is_number_unsigned() || size == 0) return listing;
    listing.size = size.get<std::uint64_t>();
  }
  const auto units = query_agent(send_, names.get);
  if (!units) return std::nullopt;
  for (const nlohmann::json& unit : units.value()) {
    const nlohmann::json& id = json_member(unit, names.id);
    if (!id.is_number_unsigned()) continue;
    listing.online[id.get<std::uint64_t>()] = json_member(unit, "online") == true;
    if (json_member(unit, "can-offline") == false) listing.fixed.insert(id.get<std::uint64_t>());
  }
  return listing;
}

bool GuestUnits::remember_present() {
  const auto listing = list();
  if (listing) present_ = listing->online;
  return listing.has_value();
}

GuestUnits::State GuestUnits::bring_online() {
  const UnitNames& names = is_memory_ ? kBlockNames : kCpuNames;
  const auto listing = list();
  if (!listing) return State::unknown;
  if (listing->online.empty()) return present_.empty() ? State::online : State::incomplete;
  auto offline = nlohmann::json::array();
  bool is_doubtful = false;
  for (const auto& [id, online] : listing->online) {
    const bool is_old = present_.empty() ? !is_memory_ && id < from_ : present_.contains(id);
    if (is_old) continue;
    if (!online) offline.push_back({{names.id, id}, {"online", true}});
    // Linux creates a unit's directory before its switch. In between, the agent reports the unit
    // as online and fixed, as it does for good on Windows.
    if (seen_.insert(id).second && listing->fixed.contains(id)) is_doubtful = true;
  }
  if (!offline.empty()) {
    const nlohmann::json command{{"execute", names.set}, {"arguments", {{names.list, offline}}}};
    std::ignore = send_(command.dump());  // the next call reads the result
    return State::incomplete;
  }
  if (is_doubtful) return State::incomplete;
  const std::uint64_t lacking = present_.empty() ? to_ : to_ - from_;
  const std::uint64_t expected = present_.size() + ((lacking - 1) / listing->size) + 1;
  return listing->online.size() >= expected ? State::online : State::incomplete;
}

}  // namespace clusterd::libvirt
