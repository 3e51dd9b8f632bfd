// Finds the VNC screen of a domain, and what its user can reach besides the guest.
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace clusterd::domain {

struct Screen {
  unsigned index = 0;  // among the <graphics> elements, as libvirt counts them
  // A part of the XML that gives the user of the screen more than an operator may have.
  std::optional<std::string> privileged_part{};
};

// Reads the XML that libvirt reports for a running domain. Returns nullopt if it has no VNC screen,
// or is not well-formed.
[[nodiscard]] std::optional<Screen> find_screen(std::string_view xml);

}  // namespace clusterd::domain
