// Decides in which order `clusterctl storage delete` requests its deletions.
#pragma once

#include <set>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/model/api/storage_report.h"

namespace clusterd::ctl {

// Takes names of the form STORAGE/NAME. Returns why nothing is deleted if one of them is unknown,
// or if a VM, a snapshot or a job has it. Otherwise an image comes before its backing file. Those
// that the nodes are likely to refuse come first, so that the command then ends without an effect.
[[nodiscard]] std::variant<std::vector<VolumeName>, Notice> deletion_order(
    const StorageReport& report, const std::set<std::string>& names);

}  // namespace clusterd::ctl
