// Pauses a guest across a moment that is known only approximately, so that a capture that begins
// during the pause has the disks of that moment (V9).
#pragma once

#include <functional>
#include <string>

#include "clusterd/base/result.h"
#include "resource-agents/libvirt/connection/session.h"

namespace clusterd::block {

struct PauseWindow {
  libvirt::Clock::time_point earliest;  // the moment is not before this, and not after `latest`
  libvirt::Clock::time_point latest;
  Duration lead{0};  // the pause is requested this long before `earliest`
};

struct PauseOutcome {
  bool covered = false;                // the guest was paused throughout the window
  libvirt::Clock::time_point ready{};  // when the capture could have begun
  Duration waited{0};                  // for the time of the request
  Duration delay{0};  // from that time, or from a late call, until the guest was paused
};

// Pauses the guest, calls `begin`, and resumes the guest at the end of the window. If the window
// can no longer be covered or the guest is not running, it only calls `begin`. `directory` belongs
// to a job, for which end_guest_pause() must be called after a failure. Fails if libvirt or `begin`
// does. Sets `covered` in `outcome`, and adds to its `delay`.
[[nodiscard]] Status begin_in_pause(libvirt::Session& session, virDomainPtr domain,
                                    const std::string& directory, const PauseWindow& window,
                                    const std::function<Status()>& begin, PauseOutcome& outcome);

// Resumes the guest if begin_in_pause() has left it paused, also in an earlier process. Fails if
// libvirt does, and must then be called again.
[[nodiscard]] Status end_guest_pause(libvirt::Session& session, VmId vm,
                                     const std::string& directory);

}  // namespace clusterd::block
