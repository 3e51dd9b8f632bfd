// CopyDomain: the transient domain of one isolated copy of a VM (docs/decisions/0050). Restore
// tests and the tests of recovery plans use it. Every call can block.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "clusterd/base/result.h"
#include "resource-agents/block/copy/test_copy.h"
#include "resource-agents/block/copy/test_network.h"
#include "resource-agents/block/guest/point_firmware.h"
#include "resource-agents/block/job/job_context.h"
#include "resource-agents/libvirt/helper_domains.h"

namespace clusterd::block {

// Fails if this host has less than `bytes` of available memory.
[[nodiscard]] Status check_memory_for_copies(std::uint64_t bytes);

// Fails if the overlays, which grow with the writes of the copies, are about to fill the scratch
// file system.
[[nodiscard]] Status check_room_for_copies(const JobContext& context);

class CopyDomain {
 public:
  // libvirt keeps a log file for each name, so all copies of `vm` for one `purpose` share a name.
  CopyDomain(JobContext& context, const std::string& purpose, const std::string& vm);

  // Creates the paused domain, with its interfaces in `network`. `xml` and `files` are those
  // of the point. No guest code has run when this fails.
  [[nodiscard]] Status create(const std::string& xml, const FirmwareContents& files,
                              const std::map<std::string, TestDisk>& disks,
                              const std::string& declared_xml, TestNetwork& network);
  // These two need a successful create(). After a failure, libvirt::last_error() has the cause.
  [[nodiscard]] bool resume();
  [[nodiscard]] bool exists();
  // Destroys the domain, if there is one. Waits for a libvirtd that is restarting, because its
  // domains outlive it.
  [[nodiscard]] Status remove();

  [[nodiscard]] const libvirt::HelperIdentity& identity() const { return identity_; }
  [[nodiscard]] const TestCopy& devices() const { return copy_; }

 private:
  [[nodiscard]] Status try_to_remove();

  JobContext& context_;
  libvirt::HelperIdentity identity_;
  TestCopy copy_;
  libvirt::Domain domain_;
};

}  // namespace clusterd::block
