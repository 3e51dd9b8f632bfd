// Reports how the running VMs differ from their declarations.
#pragma once

#include "clusterd/model/api/report.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns the report without DefinitionReport::pending (reconfigure/change_rules.h).
[[nodiscard]] DefinitionReport report_definition(const ClusterState& state, const VmId& id);

// Adds the alarms for the definitions in `report.vms`.
void report_definition_alarms(const ClusterState& state, StatusReport& report);

}  // namespace clusterd
