// What the guest of a clone takes over from its source.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/model/config/hardware.h"

namespace clusterd::config {

struct GuestCloning {
  std::string source{};
  bool never_started = false;            // cloud-init has not applied the data of the source
  std::vector<std::string> addresses{};  // [INTERFACE=]ADDRESS/PREFIX
  // These two are for the first interface that has an address. Empty: those of the source.
  std::vector<std::string> gateways{};
  std::vector<std::string> name_servers{};
};

// Turns the networks and the cloud-init data of a copy of the source's `hardware` into those of its
// clone, which shares no address with it. Returns why `cloning` does not fit the source.
[[nodiscard]] std::optional<Notice> renew_guest(VmHardware& hardware, const GuestCloning& cloning);

}  // namespace clusterd::config
