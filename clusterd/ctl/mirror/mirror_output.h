// Formats the reports of mirrors.
#pragma once

#include <string>
#include <vector>

#include "clusterd/model/api/report.h"

namespace clusterd::ctl {

// Returns a table with one row for each mirror.
[[nodiscard]] std::string format_mirrors(const std::vector<MirrorReport>& mirrors);

// Returns the text of `mirror show`.
[[nodiscard]] std::string format_mirror(const MirrorReport& mirror);

// Returns a line that counts the mirrors in each state, or nothing if there is no mirror.
[[nodiscard]] std::string format_mirror_summary(const StatusReport& status, bool colour);

// Returns what accepting the copy would lose, with its age at `now` if that is known.
[[nodiscard]] Notice acceptance_warning(const std::string& mirror, const MirrorCopyReport& copy,
                                        ClusterTime now);

}  // namespace clusterd::ctl
