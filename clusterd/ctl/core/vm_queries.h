// Queries about a few VMs, whose cost does not depend on the number of the others.
#pragma once

#include <string>
#include <variant>
#include <vector>

#include "clusterd/ctl/core/selection.h"
#include "clusterd/ctl/core/session.h"
#include "clusterd/model/api/vm_export.h"

namespace clusterd::ctl {

// Returns whether the query for all VMs would only wait for the same failure. After any other
// failure of a query about one VM, it gives the exact error.
[[nodiscard]] bool is_daemon_unreachable(const ControlReply& reply);

// Returns the reply to ExportDomain, or the failed reply.
[[nodiscard]] std::variant<VmExport, ControlReply> fetch_vm_export(const Options& options,
                                                                   const std::string& name);

struct StoredVms {
  Configuration config;
  bool is_excerpt = false;
};

// Like fetch_configuration(), but the result may lack all VMs other than those of `names` and the
// sources of their cloned disks. It is whole if there are no or many names, or if the first one is
// not declared.
[[nodiscard]] std::variant<StoredVms, ControlReply> fetch_stored_vms(
    const Options& options, std::vector<std::string> names);

// The same for a caller that reads only the VMs of `names`, and the other sections.
[[nodiscard]] std::variant<Configuration, ControlReply> fetch_configuration_of(
    const Options& options, const std::vector<std::string>& names);

// Like query_selected() for VMs, but only `synced` and `vms` of the result are valid. The notices
// in these may have only their text (read_report()).
[[nodiscard]] std::variant<StatusReport, ControlReply> query_vms(const Options& options,
                                                                 const NameSelection& selection);

}  // namespace clusterd::ctl
