// Freezes and thaws the file systems of a guest through its agent (D3). Every call blocks.
#pragma once

#include <functional>
#include <set>
#include <string>
#include <thread>
#include <utility>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"
#include "clusterd/os/descriptor.h"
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
  // object, and will not be. `uri` is that of `session`.
  GuestFreeze(libvirt::Session& session, std::string uri, VmId vm, std::function<void()> on_thawed)
      : session_(session), uri_(std::move(uri)), vm_(vm), on_thawed_(std::move(on_thawed)) {}
  // Waits for the current attempt to thaw the guest, and makes no further one.
  ~GuestFreeze();
  GuestFreeze(const GuestFreeze&) = delete;
  GuestFreeze& operator=(const GuestFreeze&) = delete;

  // Fails if the guest has not confirmed the freeze of a file system. It may still freeze later.
  [[nodiscard]] Status freeze();
  // Fails unless the guest was frozen until this call. If the agent does not report `thawed`, a
  // thread keeps trying.
  Status thaw();

 private:
  void on_thawed();

  libvirt::Session& session_;
  const std::string uri_;
  const VmId vm_;
  const std::function<void()> on_thawed_;
  Descriptor mark_;  // see marked_guests()
  bool may_be_frozen_ = false;
  bool released_ = false;  // thaw() was called
  std::jthread retries_;
};

}  // namespace clusterd::backup
