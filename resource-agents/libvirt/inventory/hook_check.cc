#include "resource-agents/libvirt/inventory/hook_check.h"

#include <fmt/core.h>
#include <sys/stat.h>
#include <unistd.h>

#include "resource-agents/libvirt/files/domain_xml.h"
#include "resource-agents/libvirt/files/hook_probe.h"
#include "resource-agents/libvirt/inventory/io_threads.h"

namespace clusterd::libvirt {

Status HookCheck::run(Session& session) {
  // All probes of the daemon have the same domain name, so one would make another fail.
  static std::mutex probe_mutex;
  const std::lock_guard only_probe(probe_mutex);
  if (!is_due()) return ok_status();
  const std::string before = circumstances();
  {
    const std::lock_guard lock(mutex_);
    verified_.reset();
  }
  if (::access(hook_.c_str(), X_OK) != 0) {
    return Error{fmt::format(
        "the libvirt hook {} is not installed, so manual starts of cluster VMs cannot be blocked; "
        "reinstall the clusterd package",
        hook_)};
  }
  if (unknown_status_.is_set()) {
    return Error{
        "libvirt's status files have an unknown form, so external migrations cannot be detected; "
        "upgrade clusterd or downgrade libvirt, and then remove " +
        unknown_status_.path()};
  }
  // The call is not counted, because the metrics would show its expected failure as an error.
  const auto create = [&](const std::string& xml) {
    const Domain started(
        virDomainCreateXML(session.connection(), xml.c_str(), VIR_DOMAIN_START_AUTODESTROY));
    return std::string(virGetLastErrorMessage());
  };
  Status called = probes_ ? describe_libvirt(session) : ok_status();
  if (called && probes_) called = probe_hook(Prober::daemon, create);
  const std::lock_guard lock(mutex_);
  if (called) verified_ = before;
  return called;
}

Status HookCheck::describe_libvirt(Session& session) const {
  unsigned long version = 0;
  if (session.call("virConnectGetLibVersion",
                   [&] { return virConnectGetLibVersion(session.connection(), &version); }) < 0) {
    return last_error("cannot read the version of libvirt");
  }
  Status noted = must_drop_io_threads(session) ? no_io_threads_.set() : no_io_threads_.clear();
  if (!noted) return noted;
  return activates_disks_early(version) ? early_activation_.set() : early_activation_.clear();
}

bool HookCheck::is_due() const {
  if (hook_.empty()) return false;
  const std::string now = circumstances();
  const std::lock_guard lock(mutex_);
  return verified_ != now;
}

// libvirt searches for hooks when it starts or is reloaded. No client notices a reload, but the
// times of the hook and its directory show whether one could have missed the hook.
std::string HookCheck::circumstances() const {
  std::string text = fmt::format("{} {}", connections_.load(), unknown_status_.is_set());
  for (const std::string& path : {hook_, hook_.substr(0, hook_.rfind('/'))}) {
    struct stat found{};
    if (::stat(path.c_str(), &found) != 0) continue;
    text += fmt::format(" {}.{}", found.st_ctim.tv_sec, found.st_ctim.tv_nsec);
  }
  return text;
}

}  // namespace clusterd::libvirt
