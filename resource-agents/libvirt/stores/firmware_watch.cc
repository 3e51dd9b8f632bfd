#include "resource-agents/libvirt/stores/firmware_watch.h"

#include <algorithm>
#include <utility>

namespace clusterd::libvirt {
namespace {

constexpr std::chrono::milliseconds kFirmwareWatchDelay{100};

std::optional<firmware::KeyRing> readable_keys(FirmwareStore& store) {
  auto ring = store.keys();  // each listing and each capture reports an error
  return ring ? std::optional(std::move(ring).value()) : std::nullopt;
}

}  // namespace

FirmwareWatch::FirmwareWatch(FirmwareStore& store, Outbox& outbox)
    : store_(store),
      outbox_(outbox),
      key_directories_{store.key_directory(),
                       std::filesystem::path(store.key_file()).parent_path()},
      keys_(readable_keys(store)),
      watcher_(kFirmwareWatchDelay,
               [this](const std::string& directory, const std::set<std::string>& names) {
                 on_change(directory, names);
               }) {
  for (const std::string& directory : key_directories_) watcher_.watch(directory);
}

void FirmwareWatch::arm(VmId vm) {
  const std::lock_guard lock(mutex_);
  armed_.insert(vm);
}

void FirmwareWatch::set_paths(VmId vm, const FirmwarePaths& paths) {
  std::set<std::filesystem::path> files;
  for (const auto& [kind, path] : paths) {
    std::error_code error;
    const auto target = std::filesystem::weakly_canonical(path, error);
    files.insert(error ? std::filesystem::path(path) : target);
  }
  const std::lock_guard lock(mutex_);
  const auto before = std::exchange(files_[vm], files);
  if (files.empty()) {
    files_.erase(vm);
    armed_.erase(vm);
  }
  if (files == before) return;
  std::set<std::string> needed = key_directories_;
  for (const auto& [id, watched] : files_) {
    for (const auto& file : watched) needed.insert(file.parent_path());
  }
  for (const auto& file : before) {
    if (!needed.contains(file.parent_path())) watcher_.unwatch(file.parent_path());
  }
  for (const auto& file : files) watcher_.watch(file.parent_path());
  if (armed_.erase(vm) != 0) outbox_.post(FirmwareChanged{vm});
}

void FirmwareWatch::on_change(const std::string& directory, const std::set<std::string>& names) {
  if (key_directories_.contains(directory)) check_keys();
  const auto changed = [&](const std::filesystem::path& file) {
    return file.parent_path() == directory && (names.empty() || names.contains(file.filename()));
  };
  const std::lock_guard lock(mutex_);
  for (const auto& [vm, files] : files_) {
    if (!armed_.contains(vm) || std::ranges::none_of(files, changed)) continue;
    armed_.erase(vm);
    outbox_.post(FirmwareChanged{vm});
  }
}

void FirmwareWatch::check_keys() {
  auto keys = readable_keys(store_);
  if (keys == keys_) return;
  keys_ = std::move(keys);
  outbox_.post(FirmwareKeysChanged{});
}

}  // namespace clusterd::libvirt
