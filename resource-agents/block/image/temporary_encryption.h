// The scratch files of captures and the overlays of test copies receive the blocks that a guest
// sees. For a VM with an encrypted disk, they are LUKS images whose passphrase is only in memory.
#pragma once

#include <string>

#include "clusterd/base/result.h"

namespace clusterd::block {

// Returns whether libvirt decrypts a disk of the domain `xml`, or one of its backing files.
[[nodiscard]] bool has_encrypted_disk(const std::string& xml);

// Returns a new random passphrase for the temporary images of the domain `xml`, or an empty text if
// it has no encrypted disk. Fails if the host has no source of random numbers.
[[nodiscard]] Result<std::string> temporary_passphrase(const std::string& xml);

// Returns a LUKS1 header with a new master key, followed by the key material for `passphrase`,
// which must be random. It takes milliseconds to create and to open. qemu-img would spend seconds
// of each replication cycle on timing the key derivation. Fails if GnuTLS does.
[[nodiscard]] Result<std::string> new_luks_header(const std::string& passphrase);

}  // namespace clusterd::block
