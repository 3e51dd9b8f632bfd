// Reads the devices that can change while a domain runs, and applies such changes to a declared
// domain (model/vm/definition.h).
#pragma once

#include <pugixml.hpp>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/vm/definition.h"

namespace clusterd::domain {

// Returns the signatures of a <domain> element. A declaration and the domain that libvirt starts
// from it have the same keys and sources. Devices that libvirt adds by itself are omitted.
[[nodiscard]] Signatures read_signatures(const pugi::xml_node& domain);

// Returns the same devices with their XML, from which everything that belongs to one run or one
// host is removed. `domain` must describe interfaces as they were defined, as libvirt's migratable
// XML and its status file do.
[[nodiscard]] RunningDevices read_running_devices(const pugi::xml_node& domain);

// Returns a <domain> from which read_running_devices() reads `devices` again.
[[nodiscard]] std::string write_running_devices(const RunningDevices& devices);

// Returns `declared` with the changes. A disk that was switched keeps its declared settings, such
// as the cache mode. Fails if `declared` is malformed or a writable disk has no XML.
[[nodiscard]] Result<std::string> apply_changes(const std::string& declared,
                                                const DeviceChanges& changes);

}  // namespace clusterd::domain
