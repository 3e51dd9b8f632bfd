// Admits only the peer's kernel to the port of a mirror. DRBD accepts any source address, and a
// program that reaches the ports of both nodes could relay their authentication. The rules are in
// etc/setup/mirror-filter. All functions block, and may be called from several threads.
#pragma once

#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/vm/mirror.h"
#include "resource-agents/drbd/mirror_files.h"

namespace clusterd::drbd {

// Loads the filter if the mirror is new to it, or if the last load was a minute ago, because
// another program may have flushed it. Fails if the rules cannot be loaded. The directory must
// exist.
[[nodiscard]] Status filter_port(const MirrorFiles& files, const MirrorSetup& setup);

// Removes the mirror from the filter, if it is there.
[[nodiscard]] Status release_port(const MirrorFiles& files);

// Loads the result of guest_rules(), and stores it in `directory`, from which mirror-filter
// restores it after a flush. Unless `has_mirrors`, it does so only to remove earlier rules. Fails
// if nft does.
[[nodiscard]] Status filter_guests(const std::string& directory, const std::string& rules,
                                   bool has_mirrors);

}  // namespace clusterd::drbd
