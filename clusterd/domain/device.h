// Reads one device of a libvirt domain.
#pragma once

#include <optional>
#include <pugixml.hpp>
#include <string>

#include "clusterd/model/config/devices.h"

namespace clusterd::domain {

struct Device {
  std::string key;  // as in Devices
  DeviceFacts facts;
};

// Returns the key and the facts of a child of <devices>, or of <os><nvram>. Returns nullopt for an
// element that has no entry in Devices, such as a controller. Values that libvirt assigns at the
// start, such as an automatic port or the bridge of a libvirt network, are not needs.
[[nodiscard]] std::optional<Device> read_device(const pugi::xml_node& element);

}  // namespace clusterd::domain
