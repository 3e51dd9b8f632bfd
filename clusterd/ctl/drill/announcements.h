// Receives the RARP broadcasts with which QEMU announces the MAC addresses of a guest.
#pragma once

#include <set>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/os/descriptor.h"

namespace clusterd::ctl::drill {

// Returns a socket that receives the announcements on all interfaces of this host, with or without
// a VLAN tag. Fails without CAP_NET_RAW.
[[nodiscard]] Result<Descriptor> listen_for_announcements();

struct Announcement {
  std::string mac;     // of the sender, in lower case
  std::string bridge;  // whose port has received it; "ovs-system" for any bridge of Open vSwitch

  friend auto operator<=>(const Announcement&, const Announcement&) = default;
};

// Returns the frames that have arrived on the ports of bridges since the last call. Does not block.
[[nodiscard]] std::set<Announcement> read_announcements(const Descriptor& socket);

}  // namespace clusterd::ctl::drill
