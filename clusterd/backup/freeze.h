// Freezes and thaws the file systems of a guest through its agent (D3). Every call blocks.
#pragma once

#include <functional>
#include <set>
#include <string>
#include <thread>

#include "clusterd/base/result.h"
#include "clusterd/model/data/backup.h"
#include "clusterd/model/ids.h"
#include "clusterd/os/descriptor.h"
#include "resource-agents/block/job/job_context.h"
#include "resource-agents/libvirt/connection/session.h"

namespace clusterd::backup {

// Succeeds only if the agent reports `thawed`, or if the domain has no channel for an agent. The
// agent answers in order, so an earlier freeze cannot take effect after that report.
[[nodiscard]] Status thaw_guest(libvirt::Session& session, VmId vm);

// Returns the VMs that have a mark: a file that GuestFreeze creates before it freezes the guest,
// and locks while it tries to thaw it. Only a thaw removes the mark.
[[nodiscard]] Result<std::set<VmId>> marked_guests(const std::string& run_dir);

// Thaws the guest if it has a mark that no process has locked. Fails if the guest may be frozen.
[[nodiscard]] Status thaw_abandoned_guest(libvirt::Session& session, const std::string& run_dir,
                                          VmId vm);

// Removes the mark of a guest that thaw_guest() has thawed, unless a process has locked it.
[[nodiscard]] Status forget_freeze(const std::string& run_dir, VmId vm);

// Returns true if the domain has started in the last three minutes, and its agent has not connected
// yet. A capture that is to be quiesced should then wait.
[[nodiscard]] bool agent_is_starting(libvirt::Session& session, VmId vm);

// The freeze of one capture.
class GuestFreeze {
 public:
  // Calls `on_thawed` at most once, on any thread: when the guest is known not to be frozen by this
  // object, and will not be.
  GuestFreeze(const block::JobContext& job, VmId vm, std::function<void()> on_thawed);
  // Waits for the current attempt to thaw the guest, and makes no further one.
  ~GuestFreeze();
  GuestFreeze(const GuestFreeze&) = delete;
  GuestFreeze& operator=(const GuestFreeze&) = delete;

  // Fails if the guest has not confirmed the freeze of a file system. It may still freeze later. A
  // guest whose own backups the freeze may break (copy_only.h) is frozen only if `is_required`.
  [[nodiscard]] Status freeze(bool is_required);
  // Fails unless the guest was frozen until this call. Also fails as soon as `gives_up`, which is
  // polled, returns true. Until the agent reports `thawed`, a thread keeps trying.
  Status thaw(const std::function<bool()>& gives_up);
  // Sets `quiesced`, `detail` and `frozen_for` after both calls.
  void describe(BackupResult& result) const;

 private:
  [[nodiscard]] Status try_freeze(bool is_required);
  void on_thawed();

  const block::JobContext& job_;
  const VmId vm_;
  const std::function<void()> on_thawed_;
  libvirt::CallCounter calls_;
  libvirt::Session session_;  // thaw() passes it to `thawing_`
  Descriptor mark_;           // see marked_guests()
  bool may_be_frozen_ = false;
  bool released_ = false;  // thaw() was called
  Status quiesced_ = ok_status();
  Status copy_only_ = ok_status();
  libvirt::Clock::time_point frozen_at_;
  Duration frozen_for_{0};
  std::jthread thawing_;
};

}  // namespace clusterd::backup
