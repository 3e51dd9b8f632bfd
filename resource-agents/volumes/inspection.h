// Answers the questions about this host's storage, domains, networks and keys (R44). Every call can
// block.
#pragma once

#include "clusterd/model/api/inquiry.h"
#include "resource-agents/block/job/job_runner.h"

namespace clusterd::volumes {

// Answers all except those about needs, and changes nothing. A question that cannot be examined
// gets no answer, or one with the cause.
[[nodiscard]] Answers inspect_host(block::JobRunner& runner, libvirt::Session& session,
                                   const Questions& questions);

}  // namespace clusterd::volumes
