// Reads the devices that can change while a domain runs, and applies such changes to a declared
// domain (model/vm/definition.h).
#pragma once

#include <pugixml.hpp>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/model/vm/definition.h"

namespace clusterd::domain {

// Begins the alias of a memory module that stands for the growth of a declared NUMA cell. Such a
// module is part of kMemoryKey, and no device of its own.
inline constexpr std::string_view kAddedMemoryAlias = "ua-clusterd-memory-";
[[nodiscard]] bool is_added_memory(const pugi::xml_node& element);
// Returns such a module for the NUMA cell `cell`. Its alias ends in `number`.
[[nodiscard]] std::string added_memory_xml(std::uint64_t bytes, std::uint64_t cell,
                                           std::size_t number);
// Returns the bytes of a <memory> device, or 0 if its size is invalid.
[[nodiscard]] std::uint64_t memory_module_size(const pugi::xml_node& module);

// Returns the element of each device that can be hot-plugged and that libvirt never adds by itself.
[[nodiscard]] std::map<std::string, pugi::xml_node> followed_elements(const pugi::xml_node& domain);

// Returns the controller in <devices> for the SCSI device `user`, or an empty node.
[[nodiscard]] pugi::xml_node scsi_controller(const pugi::xml_node& devices,
                                             const pugi::xml_node& user);

// Returns DomainFacts::settings of a <domain> element.
[[nodiscard]] SharedMap<std::string, Digest> read_settings(const pugi::xml_node& domain);

// Returns the signatures of a <domain> element. A declaration and the domain that libvirt starts
// from it have the same keys and sources. Devices that libvirt adds by itself are omitted.
[[nodiscard]] Signatures read_signatures(const pugi::xml_node& domain);

// Returns the same devices with their XML, from which everything that belongs to one run or one
// host is removed. `domain` must describe interfaces as they were defined, as libvirt's migratable
// XML and its status file do.
[[nodiscard]] RunningDevices read_running_devices(const pugi::xml_node& domain);

// Returns ObservedDevices::ready_copies of a running <domain>.
[[nodiscard]] std::map<std::string, std::string> read_ready_copies(const pugi::xml_node& domain);

// Returns a <domain> from which read_running_devices() reads `devices` again.
[[nodiscard]] std::string write_running_devices(const RunningDevices& devices);

// Returns `declared` with the changes. A disk that was switched keeps its declared settings, such
// as the cache mode. Fails if `declared` is malformed or a writable disk has no XML.
[[nodiscard]] Result<std::string> apply_changes(const std::string& declared,
                                                const DeviceChanges& changes);

// Returns the paths of the overlays that libvirt creates for the <transient/> disks of the domain
// when it starts it. The result is empty if the XML is malformed.
[[nodiscard]] std::vector<std::string> transient_overlays(const std::string& xml);

// Returns a domain XML that starts the guest as it runs now. `next` is the XML of its next start,
// `live` is libvirt's migratable XML, and `pending` is LiveChanges::pending. The result is `next`
// itself unless a change is pending or the disks differ. It keeps the devices `ejected`, except for
// writable disks, because a guest must not change what a recovery declares. Fails if either XML is
// malformed.
[[nodiscard]] Result<std::string> running_domain(const std::string& next, const std::string& live,
                                                 bool pending,
                                                 const std::set<std::string>& ejected = {});

}  // namespace clusterd::domain
