// The disks with which an instantly restored VM starts. The restore job records them on its node,
// and the start that follows puts them into the domain's XML.
#pragma once

#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"

namespace clusterd::libvirt {

// `disks` is a sequence of <disk> elements.
[[nodiscard]] Status record_instant_disks(const std::string& run_dir, VmId vm,
                                          const std::string& disks);
[[nodiscard]] Status forget_instant_disks(const std::string& run_dir, VmId vm);

// Returns `xml` with the recorded disks. Fails if there is no record.
[[nodiscard]] Result<std::string> with_instant_disks(const std::string& run_dir, VmId vm,
                                                     const std::string& xml);

}  // namespace clusterd::libvirt
