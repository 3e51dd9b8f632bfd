// The list of VMs in `clusterctl status` and `clusterctl get vms`.
#pragma once

#include <cstddef>
#include <string>
#include <vector>

#include "clusterd/ctl/core/command.h"
#include "clusterd/model/api/vm_filter.h"

namespace clusterd::ctl {

struct VmSelection {
  // The longest list that `status` prints without --all or a filter.
  static constexpr std::size_t kMaxRows = 50;

  VmFilter filter;
  bool all = false;
};

// Returns a failed reply if the filter names an unknown node, or if its name matches no VM.
[[nodiscard]] std::optional<ControlReply> check_filter(const StatusReport& status,
                                                       const VmFilter& filter);

// Returns the options that set `filter`, which must have static storage duration.
[[nodiscard]] std::vector<Argument> filter_arguments(VmFilter& filter);

// Returns the table of the VMs that match the filter. Without a filter or `all`, more than kMaxRows
// VMs are shortened to those with a problem and a count for each state.
[[nodiscard]] std::string format_vms(const StatusReport& status, const VmSelection& selection);

// Queries the status, and prints it with `format` or, with --json, with only the VMs that match.
// Returns the exit code. Fails if check_filter() does.
[[nodiscard]] int print_status(const Options& options, const VmFilter& filter,
                               const std::function<std::string(const StatusReport&)>& format);

}  // namespace clusterd::ctl
