// Refreshes the results of the nodes' periodic checks.
#pragma once

#include "clusterd/ctl/core/session.h"

namespace clusterd::ctl {

// Has all nodes check the resources of the VMs and the backup repositories again, and waits up to
// 12 seconds for their results. Returns the reply, which is a denial for users other than
// administrators. After any failure, the nodes still repeat their checks within 30 seconds.
// libvirt also validates the XML of all VMs again, for which only `with_xml` waits.
[[nodiscard]] ControlReply repeat_checks(Options options, bool with_xml = false);

}  // namespace clusterd::ctl
