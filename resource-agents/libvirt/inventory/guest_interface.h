// A network interface of a running guest, as libvirt has connected it on this host.
#pragma once

#include <string>

namespace clusterd::libvirt {

struct GuestInterface {
  std::string mac;      // in lower case
  std::string device;   // its tap or macvtap device; empty if the host's kernel has none
  std::string network;  // the bridge of a tap, or the device below a macvtap; may be empty
  bool is_macvtap = false;
  bool is_ipv4_only =
      false;  // it belongs to a fault-tolerant guest, whose other frames are dropped
};

}  // namespace clusterd::libvirt
