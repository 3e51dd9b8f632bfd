#include "resource-agents/volumes/host_guard.h"

#include <fcntl.h>
#include <unistd.h>

#include <chrono>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/model/vm/guest_devices.h"
#include "clusterd/os/block_devices.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/os/file.h"
#include "clusterd/os/safe_file.h"
#include "clusterd/os/transient_unit.h"
#include "resource-agents/drbd/programs.h"
#include "resource-agents/libvirt/connection/session.h"
#include "resource-agents/volumes/guest_rules.h"
#include "resource-agents/volumes/host_use.h"
#include "resource-agents/volumes/survey.h"

namespace clusterd::volumes {
namespace {

// The script has the same paths. The rules must be on the root file system, which udev reads first.
constexpr const char* kGuardScript = "/usr/share/clusterd/guest-disks";
constexpr const char* kInstalledRules = "/etc/udev/rules.d/63-clusterd-guests.rules";
constexpr const char* kRulesDraft = "/run/clusterd/guests.rules";
constexpr const char* kInitramfsRecord = "/var/lib/clusterd/initramfs-rules";

bool has_udev() {
  return has_systemd() && ::access("/run/udev/control", F_OK) == 0;
}

Result<std::string> content_of(const std::string& path) {
  const auto content = read_file(path);
  if (!content) return content.error();
  return content.value().value_or("");
}

// The daemon's sandbox has no write access to /etc and /boot.
Status run_guard_script(const std::string& action) {
  std::vector<std::string> command = transient_unit("clusterd-guest-disks-" + action + ".service",
                                                    "Hide the disks of guests from this host");
  command.insert(command.end(), {"--property=TimeoutStartSec=15min", kGuardScript, action});
  const auto ran = drbd::run_program(command, std::chrono::minutes(16));
  return ran ? ok_status() : ran.error().in("cannot update the " + action);
}

// Returns whether the host has rules afterwards.
Result<bool> install_guest_rules(const std::map<std::string, GuestDevice>& devices) {
  if (!has_udev()) return false;
  const auto installed = content_of(kInstalledRules);
  if (!installed) return installed.error();
  const std::string rules = guest_rules(devices, installed.value());
  if (rules == installed.value()) return !rules.empty();
  Status done = replace_file(kRulesDraft, rules);
  if (done) done = run_guard_script("rules");
  if (!done) return done.error();
  return !rules.empty();
}

// Returns false if dpkg is running, whose triggers would write the same file.
Result<bool> rebuild_initramfs() {
  const auto rules = content_of(kInstalledRules);
  if (!rules) return rules.error();
  const auto recorded = content_of(kInitramfsRecord);
  if (!recorded) return recorded.error();
  const std::string early = early_rules(rules.value());
  if (early == recorded.value()) return true;
  const Descriptor dpkg(::open("/var/lib/dpkg/lock-frontend", O_RDWR | O_CLOEXEC));
  const struct flock whole{.l_type = F_WRLCK};
  if (dpkg && ::fcntl(dpkg.get(), F_OFD_SETLK, &whole) != 0) return false;
  Status done = run_guard_script("initramfs");
  if (done) done = replace_file(kInitramfsRecord, early);
  if (!done) return done.error();
  return true;
}

}  // namespace

void HostGuard::set_devices(std::set<std::string> devices) {
  const std::scoped_lock lock(mutex_);
  devices_ = std::move(devices);
}

// The volumes of an inactive pool have no path yet. Those in a directory are looked up only once.
std::string HostGuard::path_of(libvirt::Session& session, const std::string& name) {
  if (file_volumes_.contains(name)) return file_volumes_.at(name);
  const auto path = path_of_disk(session, name);
  if (!path) return "";
  if (path.value() != name && !path.value().starts_with("/dev/"))
    file_volumes_[name] = path.value();
  return path.value();
}

DevicesGuarded HostGuard::enforce(libvirt::Session& session) {
  const std::scoped_lock rules_lock(rules_mutex_);
  std::unique_lock lock(mutex_);
  if (!devices_) return {};
  const std::set<std::string> names = *devices_;
  DeviceGuard guard{initramfs_problem_};
  lock.unlock();
  std::erase_if(file_volumes_, [&](const auto& one) { return !names.contains(one.first); });
  const MountedDevices mounted = read_mounted_devices();
  std::map<std::string, GuestDevice> devices;
  for (const std::string& name : names) {
    GuestDevice guest{path_of(session, name)};
    if (file_volumes_.contains(name)) continue;
    guest.device = BlockDevice::at(guest.path);
    const HostUse use = guest.device ? find_host_use(*guest.device, mounted) : HostUse{};
    if (!use.description.empty()) guard.used[guest.path] = use.description;
    if (!use.is_essential) devices[name] = std::move(guest);
  }
  const auto has_rules = install_guest_rules(devices);
  if (!has_rules) guard.problem = has_rules.error().message;
  if (guard == DeviceGuard{} && !has_rules.value()) return {};
  return {std::move(guard)};
}

void HostGuard::refresh_initramfs() {
  const std::unique_lock running(initramfs_mutex_, std::try_to_lock);
  if (!running || !has_udev() || std::chrono::steady_clock::now() < retry_at_) return;
  const auto rebuilt = rebuild_initramfs();
  if (rebuilt && !rebuilt.value()) return;
  if (!rebuilt) retry_at_ = std::chrono::steady_clock::now() + std::chrono::minutes(15);
  const std::scoped_lock lock(mutex_);
  initramfs_problem_ = rebuilt ? "" : rebuilt.error().message;
}

}  // namespace clusterd::volumes
