// Node conditions (protocol rule R36): faults of a node that is still a member of the cluster.
#pragma once

#include <compare>
#include <cstddef>
#include <cstdint>
#include <map>
#include <string>

#include "clusterd/base/display_text.h"
#include "clusterd/base/fields.h"
#include "clusterd/model/config/conditions.h"

namespace clusterd {

inline constexpr std::size_t kMaxConditions = 32;          // of one node
inline constexpr std::size_t kMaxExternalConditions = 16;  // of one node
inline constexpr std::size_t kConditionDetail = 200;       // bytes
// A fault that begins this often within this time is flapping, until it is absent for that long.
inline constexpr std::size_t kFlaps = 3;
inline constexpr Duration kFlapWindow{600000};

enum class ConditionKind : std::uint8_t {
  guest_network,  // a bridge, interface or libvirt network; affects the VMs that use it
  cluster_link,   // no sound Corosync link to most other nodes; affects all VMs
  storage,        // a storage with heartbeats; affects the VMs that use it
  libvirt,        // affects all VMs
  sensor,         // a sensor of the BMC; affects all VMs
  external,       // set by an alert or an operator; affects all VMs
  disk_space,     // a file system or a pool that is almost full; affects all VMs
  journal,  // the `journal_dir` of a site is unusable; affects only the role of receiving node
};
constexpr auto yaml_values(ConditionKind) {
  return schema::values_up_to<ConditionKind::journal>("guest_network", "cluster_link", "storage",
                                                      "libvirt", "sensor", "external", "disk_space",
                                                      "journal");
}

struct ConditionKey {
  ConditionKind kind = ConditionKind::guest_network;
  std::string subject;  // the name of what has failed; not empty, and at most limits::kName bytes

  CLUSTERD_FIELDS(s.kind, s.subject);
  friend bool operator==(const ConditionKey&, const ConditionKey&) = default;
  friend std::strong_ordering operator<=>(const ConditionKey&, const ConditionKey&) = default;
};

enum class ConditionPhase : std::uint8_t {
  active,
  recovering,  // the fault has been absent for less than `clear_after`; no VM is evacuated
  flapping,
};
constexpr auto yaml_values(ConditionPhase) {
  return schema::values_up_to<ConditionPhase::flapping>("active", "recovering", "flapping");
}

struct NodeCondition {
  ConditionPhase phase = ConditionPhase::active;
  DisplayText detail{};  // from when the fault last began

  CLUSTERD_FIELDS(s.phase, s.detail);
  friend bool operator==(const NodeCondition&, const NodeCondition&) = default;
};
using NodeConditions = std::map<ConditionKey, NodeCondition>;

// Log entry with all conditions of the sender.
struct ReportConditions {
  NodeConditions conditions;

  CLUSTERD_FIELDS(s.conditions);
};

// Event with all faults of one kind that a source on this node finds now. It replaces the last
// event of that kind. Each kind has at most one such source.
struct FaultsObserved {
  ConditionKind kind = ConditionKind::sensor;
  std::map<std::string, std::string> faults;  // maps a subject to a description

  CLUSTERD_FIELDS(s.kind, s.faults);
  friend bool operator==(const FaultsObserved&, const FaultsObserved&) = default;
};

}  // namespace clusterd
