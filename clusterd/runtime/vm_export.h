// Serves ExportDomain.
#pragma once

#include <string>

#include "clusterd/model/api/control.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns VmExport::excerpt. Precondition: `config` declares the VM.
[[nodiscard]] Configuration excerpt_for_vm(const Configuration& config, const std::string& name);

// Returns the encoding of a VmExport (model/api/vm_export.h), or rejects a VM that is not declared.
[[nodiscard]] ControlReply vm_export_reply(const ExportDomain& request, const ClusterState& state);

}  // namespace clusterd
