// Parses the values in a domain XML as libvirt does.
#pragma once

#include <cstdint>
#include <optional>
#include <pugixml.hpp>
#include <set>
#include <string>
#include <string_view>
#include <vector>

namespace clusterd::domain {

// Both return sanitized text of a bounded length, which is empty if the XML has no such value.
[[nodiscard]] std::string attribute_of(const pugi::xml_node& element, const char* name);
[[nodiscard]] std::string text_of(const pugi::xml_node& element);

// Returns the <backend> of the emulated TPM of the <domain> `root`; an empty node if it has none.
[[nodiscard]] pugi::xml_node emulated_tpm(const pugi::xml_node& root);

// Returns the value of a decimal number. With `prefixes`, 0x and 0 select bases 16 and 8, as in
// device addresses.
[[nodiscard]] std::optional<std::uint64_t> parse_whole(std::string_view text,
                                                       bool prefixes = false);

// Returns the bytes in one unit of memory, in any letter case. The default unit is KiB.
// Source: https://libvirt.org/formatdomain.html, "Memory Allocation".
[[nodiscard]] std::optional<std::uint64_t> unit_bytes(std::string_view unit);

// Returns the CPUs or NUMA nodes in a list such as "0-3,^2,8", or nullopt if the list is invalid.
[[nodiscard]] std::optional<std::set<std::uint64_t>> parse_number_set(std::string_view list);
// The same as a mask, which ends with the highest number that the list mentions.
[[nodiscard]] std::optional<std::vector<bool>> parse_number_mask(std::string_view list);

// Returns the TCP ports of a network disk whose <host> has none; empty for an unknown protocol.
[[nodiscard]] std::vector<std::string> default_ports(const std::string& protocol);

// Sets the attribute, and adds it if it is missing. Does nothing for a null element.
void put_attribute(pugi::xml_node element, const char* name, const std::string& value);

}  // namespace clusterd::domain
