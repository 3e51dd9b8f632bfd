// Applies the log entries that add, attach, detach, lose and remove satellites (R40 to R42). Each
// handler returns the reason if it rejects the entry.
#pragma once

#include <optional>

#include "clusterd/engine/kernel/apply_context.h"

namespace clusterd {

std::optional<Notice> on(ApplyContext& entry, const AddSatellites& body);
std::optional<Notice> on(ApplyContext& entry, const AttachSatellite& body);
std::optional<Notice> on(ApplyContext& entry, const DetachSatellite& body);
std::optional<Notice> on(ApplyContext& entry, const ReportSatellites& body);

// Returns why a listed satellite that the state lacks cannot be added, or nullopt if it can.
[[nodiscard]] std::optional<Notice> listing_problem(const ClusterState& state, NodeId id,
                                                    const SatelliteListing& listing);

// Returns whether the satellite is confirmed dead in a trusted state, shows no sign of life, and is
// in the list of no synced voter. The next ReportSatellites then removes it (R42).
[[nodiscard]] bool is_removable_satellite(const ClusterState& state, NodeId id);

// Returns the attachment of a satellite that is a member, or nullptr.
[[nodiscard]] const Attachment* current_attachment(const ClusterState& state, NodeId id);

// Returns why a message that `relay` has multicast for a satellite must be ignored, or nullopt.
// Precondition: `message.relayed` is set.
[[nodiscard]] std::optional<Notice> check_relayed(const ClusterState& state, NodeId relay,
                                                  const Message& message);

// Derives from the reports of the synced voters which satellites respond, are suspect or are
// absent. Call it when a report has arrived, or a voter has ceased to be synced.
void follow_satellite_reports(ClusterState& state);

}  // namespace clusterd
