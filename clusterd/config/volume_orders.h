// What the volumes of a VM without XML are created from: images, sizes and cloud-init data.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "clusterd/model/config/declarations.h"
#include "clusterd/model/vm/volume.h"

namespace clusterd::config {

// Returns whether a network has a static address, which only cloud-init can give to the guest.
[[nodiscard]] bool has_addresses(const VmHardware& hardware);

// Returns whether the text is one line of a file such as authorized_keys.
[[nodiscard]] bool is_public_ssh_key(const std::string& line);

// Returns the files of cloud-init's NoCloud data source, by name. Precondition: `hardware` has its
// `uuid` and `cloud_init`.
[[nodiscard]] std::map<std::string, std::string> seed_files(const std::string& vm,
                                                            const VmHardware& hardware);

// Returns an order for each of declared_volumes(), in that order. Precondition: generate_domains()
// has completed the VM.
[[nodiscard]] std::vector<VolumeOrder> volume_orders(const std::string& name,
                                                     const VmDeclaration& vm);

// Returns what `from` names, without the id of the snapshot. Returns nullopt if it is empty or
// malformed.
[[nodiscard]] std::optional<ClonedDisk> cloned_disk(const std::string& target,
                                                    const DeclaredDisk& disk);

}  // namespace clusterd::config
