// The limits of the files that `apply` reads. Each follows from what a cluster can store
// (model/limits.h), so that every export can be read back.
#pragma once

#include <cstddef>
#include <vector>

#include "clusterd/model/config/check.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/limits.h"

namespace clusterd::config {

// Of all files together. The most verbose section, a list of probes, takes less than five bytes of
// YAML for each stored byte.
inline constexpr std::size_t kMaxYamlBytes = 5 * limits::kDeclarations;
// The keys and values of all files together. No section has one for every two stored bytes.
inline constexpr std::size_t kMaxYamlValues = limits::kDeclarations / 2;
inline constexpr std::size_t kMaxYamlDepth = 32;
// What anchors and aliases may copy in all files together: the text of each value, and a fixed
// amount for its node.
inline constexpr std::size_t kMaxAliasBytes = limits::kDeclarations;
inline constexpr std::size_t kAliasBytesPerValue = 48;
// One for each VM, of which a cluster can store fewer.
inline constexpr std::size_t kMaxYamlFiles = limits::kElements;
// Each VM may have a directory with its XML, its cloud-init data and some other files.
inline constexpr std::size_t kMaxDirectoryEntries = 10 * kMaxYamlFiles;
// A cluster cannot store this many even of the smallest VMs whose XML is generated.
inline constexpr std::size_t kMaxGeneratedVms = 60'000;
inline constexpr std::size_t kMaxXmlDepth = 256;  // as in libxml2, which libvirt uses

// Returns an error if no cluster could store the declarations, or receive them in one request. It
// is linear in their size, and works both before and after generate_domains().
[[nodiscard]] std::vector<Finding> check_request_size(const Declarations& declarations);

}  // namespace clusterd::config
