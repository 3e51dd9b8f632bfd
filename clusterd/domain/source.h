// Reads the <source> of a disk, and derives its identity (model/config/disk_identity.h).
#pragma once

#include <pugixml.hpp>
#include <string>
#include <string_view>

#include "clusterd/model/config/devices.h"

namespace clusterd::domain {

// Returns the identity of a file or device. The names that LVM, multipath and udev give to one
// device have one identity. Symbolic links are not followed, because the path may not exist here.
[[nodiscard]] std::string path_identity(std::string_view path);

// Adds the <source> of `owner` to `device`, with its needs. `owner` is a <disk>, a <backingStore>
// or an element of the same form, and `type` is its storage type. Adds nothing for an empty drive.
void add_source(const pugi::xml_node& owner, std::string_view type, bool writable,
                DeviceFacts& device);

// Returns the <encryption> of a <disk> or a <backingStore>, or an empty node if it has none.
[[nodiscard]] pugi::xml_node encryption_of(const pugi::xml_node& layer);

// Returns the topmost <encryption> of a <disk> and its backing chain, or an empty node. An image
// that replaces the chain needs it, or else it would store encrypted data in the clear.
[[nodiscard]] pugi::xml_node encryption_in_chain(const pugi::xml_node& disk);

}  // namespace clusterd::domain
