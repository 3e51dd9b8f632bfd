// Brings added vCPUs and memory online through the guest agent. Debian leaves them offline.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>

#include "clusterd/model/config/device_signature.h"
#include "resource-agents/libvirt/guest/guest_agent.h"

namespace clusterd::libvirt {

// The vCPUs or the memory blocks of one guest, which grows from `from` to `to`.
class GuestUnits {
 public:
  enum class State : std::uint8_t {
    online,      // also if the agent rejects the queries: Windows needs no help
    incomplete,  // the guest has not detected all new units, or some were still offline
    unknown,     // the agent has not replied
  };

  GuestUnits(AgentCommand send, const DeviceSignature& from, const DeviceSignature& to);

  // Call this before the growth, so that the units that are offline now stay so. Returns whether
  // the agent has replied.
  bool remember_present();
  // Sets the new units online that the guest has detected. Call it until they are `online`.
  [[nodiscard]] State bring_online();

 private:
  struct Listing {
    std::map<std::uint64_t, bool> online;  // by id; empty if the agent has no such list
    std::set<std::uint64_t> fixed;         // the units that cannot be set offline
    std::uint64_t size = 1;                // of a unit, in vCPUs or in bytes
  };

  // Returns nullopt if the agent does not reply.
  [[nodiscard]] std::optional<Listing> list() const;

  AgentCommand send_;
  bool is_memory_;
  std::uint64_t from_;
  std::uint64_t to_;
  std::map<std::uint64_t, bool> present_;
  std::set<std::uint64_t> seen_;  // the new units of earlier listings
};

}  // namespace clusterd::libvirt
