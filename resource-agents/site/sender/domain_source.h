// The VmSources of real VMs: captures of an active domain, and qemu-nbd for a stopped one.
#pragma once

#include <memory>

#include "resource-agents/backup/job_runner.h"
#include "resource-agents/site/sender/vm_source.h"

namespace clusterd::site {

struct SourceContext {
  backup::JobRunner& runner;
  libvirt::Session& session;
  backup::JobRunner::Cancelled cancelled;
  std::string program;  // the path of clusterd-replicator
};

// The objects to which `context` refers must outlive the source.
[[nodiscard]] std::unique_ptr<VmSource> make_vm_source(SourceContext context, VmId id,
                                                       const SentVm& sent);

// Removes the bitmaps of replication from the VM, if it is active on this node.
[[nodiscard]] Status remove_replication_bitmaps(backup::JobContext& context, VmId vm);

}  // namespace clusterd::site
