// Finds the devices with which a domain runs or last ran, and notices when they change (R31).
#pragma once

#include <filesystem>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "clusterd/model/vm/definition.h"
#include "clusterd/os/directory_watcher.h"
#include "resource-agents/libvirt/connection/session.h"

namespace clusterd::libvirt {

// Returns the devices in a domain's XML. Fails if that is invalid, and then names its `origin`.
[[nodiscard]] Result<std::optional<ObservedDevices>> devices_in(const char* xml,
                                                                const std::string& origin,
                                                                bool saved);

// Returns the devices of an active domain, or nullopt if the domain has just been removed. Fails if
// libvirt does.
[[nodiscard]] Result<std::optional<ObservedDevices>> active_devices(Session& session,
                                                                    virDomainPtr domain);

// Returns the saved devices of an absent domain (SavedDomains), or nullopt if there are none. Fails
// if the file cannot be read or is damaged.
[[nodiscard]] Result<std::optional<ObservedDevices>> saved_devices(const std::string& state_dir,
                                                                   VmId vm);

// Writes or deletes the saved devices. Fails on an I/O error.
[[nodiscard]] Status keep_devices(const std::string& state_dir, const KeepDevices& request);

// Reports each rewrite of a domain's status file. libvirt sends no event for some changes, such as
// a disk-only snapshot, but it saves every change in that file so that it can restart.
class StatusFileWatcher {
 public:
  // `changed` runs on the watcher's thread, until the destructor returns.
  StatusFileWatcher(const std::string& directory, std::function<void(VmId)> changed);

 private:
  void on_change(const std::filesystem::path& directory, const std::set<std::string>& names);

  std::function<void(VmId)> changed_;
  std::map<std::string, std::filesystem::file_time_type> written_;  // at the last full scan
  std::map<std::string, Digest> contents_;
  DirectoryWatcher watcher_;
};

}  // namespace clusterd::libvirt
