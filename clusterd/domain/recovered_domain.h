// Edits the domain XML of a recovery point for the site that recovers it (V10).
#pragma once

#include <map>
#include <set>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/vm/definition.h"

namespace clusterd::domain {

// An *image* is a domain XML with a single disk, which describes where a replica is stored.

// Returns the writable disks of the untrusted domain `xml` whose targets are in `images`. Each has
// the virtual hardware that passes filter_domain(), and the storage of its image. Fails unless
// `xml` is a domain with all these disks.
[[nodiscard]] Result<RunningDevices> recovered_disks(
    const std::string& xml, const std::map<std::string, std::string>& images);

// Fails if `xml` is too large or too deep to be parsed safely, or if recovered_disks() would fail
// for these targets. Accepts any input.
[[nodiscard]] Status check_point_domain(const std::string& xml,
                                        const std::set<std::string>& targets);

// Returns the image of a file that has been renamed to `path`.
[[nodiscard]] std::string renamed_image(const std::string& image, const std::string& path);
// Returns the image of a new qcow2 file at `path`, with the security labels of `neighbor`'s domain.
[[nodiscard]] std::string new_image(const std::string& neighbor, const std::string& path);

// Returns `xml` with another <name>, and all other bytes unchanged. XML without a name stays as it
// is. Precondition: is_name(name).
[[nodiscard]] std::string renamed_domain(const std::string& xml, const std::string& name);

// Returns the result of running_domain() with the CPU model and the machine type as `declared`
// leaves them to the host, because the other site may have other hardware and another QEMU.
[[nodiscard]] std::string for_any_host(const std::string& running, const std::string& declared);

}  // namespace clusterd::domain
