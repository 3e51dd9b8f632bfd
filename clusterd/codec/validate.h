// Checks the limits that the types of the model cannot express (protocol R29): lengths, counts,
// ranges and the encoding of texts.
//
// The result depends only on the value, so all members accept or reject the same message. Whether a
// log entry is allowed in the current state is decided by apply().
#pragma once

#include <cstdint>
#include <optional>

#include "clusterd/model/api/control.h"
#include "clusterd/model/limits.h"
#include "clusterd/model/message.h"

namespace clusterd {

struct ClusterState;
struct SiteMessage;

// Checking the content of the domain XML of 10,000 VMs takes too long for the main loop.
enum class XmlCheck : std::uint8_t { size, content };

// Each returns the first violation, or nullopt if the value is valid.
[[nodiscard]] std::optional<Notice> validate(const Message& message);
[[nodiscard]] std::optional<Notice> validate(const AttachSatellite& request);
[[nodiscard]] std::optional<Notice> validate(const Notice& notice);
[[nodiscard]] std::optional<Notice> validate(const ControlRequest& request,
                                             XmlCheck check = XmlCheck::content);
[[nodiscard]] std::optional<Notice> validate(const SiteMessage& message);  // without its offer
[[nodiscard]] std::optional<Notice> validate(const ClusterState& state);

}  // namespace clusterd
