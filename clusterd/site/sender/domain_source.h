// The VmSources of real VMs: captures of an active domain, and qemu-nbd for a stopped one.
#pragma once

#include <memory>

#include "clusterd/site/sender/vm_source.h"
#include "resource-agents/block/job/job_runner.h"

namespace clusterd::site {

struct SourceContext {
  block::JobRunner& runner;
  libvirt::Session& session;
  block::JobRunner::Cancelled cancelled;
  // Returns the latest description of the VM, whose declaration can change while it is read.
  std::function<SentVm()> latest{};
  // Returns the time of its first call in the current cycle. A DiskStamp that was valid then counts
  // until the end of that cycle.
  std::function<libvirt::Clock::time_point()> reading_since = libvirt::Clock::now;
};

// The objects to which `context` refers must outlive the source.
[[nodiscard]] std::unique_ptr<VmSource> make_vm_source(SourceContext context, VmId id,
                                                       const SentVm& sent);

}  // namespace clusterd::site
