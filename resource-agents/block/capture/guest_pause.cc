#include "resource-agents/block/capture/guest_pause.h"

#include <unistd.h>

#include <cerrno>
#include <thread>

#include "clusterd/os/file.h"
#include "resource-agents/block/guest/active_domain.h"
#include "resource-agents/libvirt/inventory/brief_pause.h"
#include "resource-agents/libvirt/operations/migration.h"

namespace clusterd::block {
namespace {

// The file exists while the guest may be paused. It needs no sync, because a crash of the host also
// ends the guest.
std::string pause_mark(const std::string& directory) {
  return directory + "/paused";
}

bool is_paused_on_request(virDomainPtr domain) {
  int state = 0;
  int reason = 0;
  return virDomainGetState(domain, &state, &reason, 0) == 0 && state == VIR_DOMAIN_PAUSED &&
         reason == VIR_DOMAIN_PAUSED_USER;
}

}  // namespace

Status begin_in_pause(libvirt::Session& session, virDomainPtr domain, const std::string& directory,
                      const PauseWindow& window, const std::function<Status()>& begin,
                      PauseOutcome& outcome) {
  using libvirt::Clock;
  const auto requested = Clock::now();
  if (requested >= window.earliest || !is_guest_running(domain)) return begin();
  const VmId vm = libvirt::id_of(domain);
  const libvirt::BriefPause pause(vm);
  Status done = write_file(pause_mark(directory), "", [](int) { return 0; });
  // QEMU completes and flushes the guest's requests before this call returns.
  if (done && session.call("virDomainSuspend", [&] { return virDomainSuspend(domain); }) < 0) {
    done = libvirt::last_error("cannot pause the guest");
  }
  const auto paused = Clock::now();
  outcome.delay += std::chrono::ceil<Duration>(paused - requested);
  if (done && paused <= window.earliest) {
    done = begin();
    if (done) std::this_thread::sleep_until(window.latest);
    outcome.covered = done && is_paused_on_request(domain);
    const Status resumed = end_guest_pause(session, vm, directory);
    return done ? resumed : done;
  }
  const Status resumed = end_guest_pause(session, vm, directory);
  return !done ? done : resumed ? begin() : resumed;
}

Status end_guest_pause(libvirt::Session& session, VmId vm, const std::string& directory) {
  const std::string mark = pause_mark(directory);
  if (::access(mark.c_str(), F_OK) != 0 && errno == ENOENT) return ok_status();
  const auto domain = find_active_domain(session, vm);
  if (!domain) return domain.error();
  const Status resumed = libvirt::resume_if_paused(session, vm, VIR_DOMAIN_PAUSED_USER);
  if (!resumed) return resumed;
  return ::unlink(mark.c_str()) == 0 ? ok_status() : system_error("cannot remove " + mark, errno);
}

}  // namespace clusterd::block
