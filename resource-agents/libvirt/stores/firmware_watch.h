// FirmwareWatch posts FirmwareChanged and FirmwareKeysChanged. Thread-safe.
#pragma once

#include <filesystem>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <string>

#include "clusterd/os/directory_watcher.h"
#include "resource-agents/libvirt/connection/shared_state.h"
#include "resource-agents/libvirt/stores/firmware_store.h"

namespace clusterd::libvirt {

class FirmwareWatch {
 public:
  // `store` and `outbox` must outlive this object.
  FirmwareWatch(FirmwareStore& store, Outbox& outbox);

  // Makes the next change to a watched file of the VM cause an event. Further changes cause none
  // until the next call, so a guest that writes continuously cannot flood the engine.
  void arm(VmId vm);
  // Sets the files of the VM that are watched. A file that was not watched before causes an event,
  // because it may have changed since it was read.
  void set_paths(VmId vm, const FirmwarePaths& paths);

 private:
  void on_change(const std::string& directory, const std::set<std::string>& names);
  void check_keys();

  FirmwareStore& store_;
  Outbox& outbox_;
  const std::set<std::string> key_directories_;
  std::optional<firmware::KeyRing> keys_;  // used only by the watcher's thread
  std::mutex mutex_;
  std::map<VmId, std::set<std::filesystem::path>> files_;
  std::set<VmId> armed_;
  DirectoryWatcher watcher_;  // last, because its thread uses the other members
};

}  // namespace clusterd::libvirt
