// Queries libvirt through virsh. libvirt has no connection timeout, so each call runs in a process
// that can be killed.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"

namespace clusterd::host {

// Runs the virsh command `words` against `uri`, and returns its output. Fails with libvirt's
// message, or after `timeout`.
[[nodiscard]] Result<std::string> run_virsh(const std::string& uri, std::vector<std::string> words,
                                            Duration timeout = Duration(30'000));

// Returns the names of the storage pools at `uri` whose volumes are block devices or network disks,
// including inactive pools. Fails like run_virsh. The types are those of libvirt's storage.rst.
[[nodiscard]] Result<std::set<std::string>> block_pools(const std::string& uri);

}  // namespace clusterd::host
