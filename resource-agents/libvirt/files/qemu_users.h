// The users that libvirt runs QEMU as, according to its DAC security labels.
// Source: https://libvirt.org/formatdomain.html#security-label and formatcaps.html.
#pragma once

#include <sys/types.h>

#include <optional>
#include <set>
#include <string>

namespace clusterd::libvirt {

// Returns the default users from the XML of `virsh capabilities`, one for each domain type. Returns
// nullopt if the XML has no DAC base label, or one whose user cannot be resolved.
[[nodiscard]] std::optional<std::set<uid_t>> default_qemu_users(const std::string& capabilities);

// Returns the user in the DAC label of a domain's XML; nullopt if the XML has no such label or the
// user cannot be resolved. May query the system's user database.
[[nodiscard]] std::optional<uid_t> qemu_user_of(const std::string& domain_xml);

}  // namespace clusterd::libvirt
