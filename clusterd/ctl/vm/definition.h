// `clusterctl vm export` and `vm diff`: the domain XML with the changes made while the VM ran.
#pragma once

#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

struct VmXml {
  std::string declared;
  std::string effective;  // with the changes made while the VM ran
};

// Returns the domain XML of the VM `name`, or the reply that explains why it is not available.
[[nodiscard]] std::variant<VmXml, ControlReply> fetch_vm_xml(const Options& options,
                                                             const std::string& name);

[[nodiscard]] Command vm_export_command();
[[nodiscard]] Command vm_diff_command();

}  // namespace clusterd::ctl
