// The end of an outgoing migration (R24). libvirt's call returns only when the kernel has freed the
// memory of the source's QEMU, which takes up to a minute. The guest is paused meanwhile, so the
// migration is reported as soon as that QEMU can never run again.
#pragma once

#include <sys/types.h>

#include <future>
#include <map>
#include <mutex>
#include <optional>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"
#include "resource-agents/libvirt/connection/session.h"
#include "resource-agents/libvirt/files/external_migration.h"

namespace clusterd::libvirt {

// Returns the XML of the domain `name` if its guest has left for good, and nullopt if that is not
// proven. `qemu` is a process that had the domain's UUID when the migration began. Makes no call to
// libvirt. The proof has two parts:
//
// - libvirt has saved that the target has confirmed clusterd's migration. QEMU has then flushed and
//   released its disks, and libvirt resumes the guest no more, not even after its own restart.
// - No thread of `qemu` can return to its program (has_ended() in inventory/process_scan.h).
[[nodiscard]] std::optional<std::string> departed_domain(
    const std::string& name, pid_t qemu, const std::string& status_directory = kStatusDirectory,
    const std::string& proc_directory = "/proc");

// The calls to libvirt that continue after the report of their migration. Until such a call
// returns, libvirt may describe the domain as paused. Thread-safe.
class Departures {
 public:
  void add(VmId vm, std::shared_future<Status> call);
  // Blocks until the VM's call has returned, if it has one, and forgets it.
  void finish(VmId vm);
  // Waits for the call of `vm`, or for all calls if that is nullopt. Fails at `deadline`.
  [[nodiscard]] Status await(std::optional<VmId> vm, Clock::time_point deadline) const;

 private:
  using Calls = std::map<VmId, std::shared_future<Status>>;

  [[nodiscard]] Calls calls() const;

  mutable std::mutex mutex_;
  Calls calls_;
};

}  // namespace clusterd::libvirt
