// Queries on the declared mirrors. A VM uses a mirror by having its device as the source of a disk.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "clusterd/model/config/declarations.h"

namespace clusterd {

// Returns /dev/drbdMINOR.
[[nodiscard]] std::string mirror_device(const MirrorDeclaration& mirror);

// Returns the name of the mirror whose device is `path`, or null. The path is /dev/drbdMINOR,
// /dev/drbd/by-res/NAME or /dev/drbd/by-res/NAME/0. The result points into `config`.
[[nodiscard]] const std::string* mirror_at(const Configuration& config, std::string_view path);

// Returns the names of the mirrors that the devices write or read, also as a backing file.
[[nodiscard]] std::set<std::string> mirrors_of(const Configuration& config, const Devices& devices);

// Returns the name of the mirror that the device writes as a raw, unencrypted disk, or null. Only
// such a disk has the size of its mirror.
[[nodiscard]] const std::string* raw_mirror_of(const Configuration& config,
                                               const DeviceFacts& device);

// Returns whether libvirt takes a backing file of the device from the header of an image, because
// the domain XML has no <backingStore> there. That file may be a mirror.
[[nodiscard]] bool has_probed_backing(const DeviceFacts& device);

// Returns whether the mirror is declared with a copy on the node.
[[nodiscard]] bool has_copy_on(const MirrorDeclaration& mirror, const std::string& node);

// Returns the names of the nodes that have a copy of every mirror of the devices, or nullopt if the
// devices use no mirror.
[[nodiscard]] std::optional<std::set<std::string>> nodes_with_copies(const Configuration& config,
                                                                     const Devices& devices);

// Returns whether one node has a copy of every mirror of the plan's declared VMs. That holds if
// they use none. Only such a node can receive the plan's replicas at this site.
[[nodiscard]] bool has_node_with_all_copies(const Configuration& config, const RecoveryPlan& plan);

// Returns the IP address at which the node replicates the mirror. It is empty only in a
// configuration that check() rejects.
[[nodiscard]] std::string mirror_address(const Configuration& config,
                                         const MirrorDeclaration& mirror, const std::string& node);

}  // namespace clusterd
