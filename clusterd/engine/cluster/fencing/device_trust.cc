#include "clusterd/engine/cluster/fencing/device_trust.h"

#include <optional>
#include <string>

#include "clusterd/base/notice.h"
#include "clusterd/model/cluster/device_identity.h"
#include "clusterd/model/cluster/fencing.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/state.h"

namespace clusterd {

HostUuids host_uuids(const ClusterState& state) {
  HostUuids hosts;
  for (const auto& [id, node] : state.nodes) {
    if (!node.facts.system_uuid.is_nil()) hosts.emplace(node.name, node.facts.system_uuid);
  }
  return hosts;
}

void record_identities(NodeState& node, const PowerOperationResult& query) {
  for (auto& [device, known] : node.device_status) {
    if (!query.statuses.contains(device)) continue;
    known.compared_with = query.checks.hosts;
    const auto found = query.checks.devices.find(device);
    if (found == query.checks.devices.end()) continue;
    DeviceIdentity identity = found->second;
    const PowerPermission before = known.identity.permission;
    if (identity.permission == PowerPermission::unknown) identity.permission = before;
    if (identity.permission == PowerPermission::denied && before != PowerPermission::denied) {
      known.has_switched = false;  // that was before the account lost the permission
    }
    // Without the host's UUID, the query could not have confirmed the earlier result.
    const bool is_blind = node.facts.system_uuid.is_nil();
    if (is_blind && known.identity.owner != DeviceOwner::unknown &&
        known.identity.owner != DeviceOwner::ambiguous) {
      known.identity.permission = identity.permission;
    } else {
      known.identity = identity;
    }
  }
}

void record_switched_devices(NodeState& node, const PowerOperationResult& fence) {
  for (const std::string& device : fence.level) {
    if (fence.switched.contains(device)) node.device_status.at(device).has_switched = true;
  }
}

DeviceStatus status_for_boot(const DeviceStatus& known, BootId boot) {
  DeviceStatus status;
  status.boot = boot;
  status.query_duration = known.query_duration;
  status.identity = known.identity;
  status.has_switched = known.has_switched;
  status.access = known.access;
  status.cuts_late = known.cuts_late;
  return status;
}

std::optional<Notice> device_problem(const NodeState& node, const std::string& device) {
  const auto found = node.device_status.find(device);
  if (found == node.device_status.end()) return std::nullopt;
  const DeviceStatus& known = found->second;
  // A vendor may give a role more than the standard does, so a real fence overrules the role.
  if (known.has_switched && !is_misdirected(known.identity)) return std::nullopt;
  return identity_problem(known.identity, device, node.name);
}

bool is_device_proven(const NodeState& node, const std::string& device) {
  const auto found = node.device_status.find(device);
  if (found == node.device_status.end() || device_problem(node, device)) return false;
  const DeviceStatus& known = found->second;
  const auto drill = node.proofs.devices.find(device);
  const bool has_passed_drill =
      drill != node.proofs.devices.end() && drill->second.passed && !drill->second.failure;
  return known.has_switched || has_passed_drill ||
         (known.identity.owner == DeviceOwner::own &&
          known.identity.permission == PowerPermission::granted);
}

}  // namespace clusterd
