// Lets a domain boot from a served restore point. An overlay takes the guest's writes.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <pugixml.hpp>
#include <string>

#include "clusterd/base/result.h"
#include "resource-agents/block/image/storage_user.h"
#include "resource-agents/libvirt/connection/session.h"

namespace clusterd::block {

// Creates an empty qcow2 image for a test copy. It is encrypted unless the result of
// temporary_passphrase() is empty. Fails if the file exists.
[[nodiscard]] Status create_overlay(const std::string& path, std::uint64_t size,
                                    const std::string& passphrase = "");

// Makes the <disk> element use `overlay`, with the NBD server at `socket` as its backing store.
// If the disk is encrypted, the overlay must be encrypted with the same passphrase.
void attach_overlay(pugi::xml_node disk, const std::string& overlay, const std::string& socket);

// Returns the user that runs the QEMU of the domain `xml`. libvirt does not label NBD sockets, so
// they must belong to this user. Precondition: `session` is connected.
[[nodiscard]] Result<uid_t> qemu_uid(libvirt::Session& session, const std::string& xml);

}  // namespace clusterd::block
