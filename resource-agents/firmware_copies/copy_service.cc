#include "resource-agents/firmware_copies/copy_service.h"

#include <poll.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <filesystem>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <system_error>
#include <thread>
#include <utility>

#include "clusterd/base/result.h"
#include "clusterd/base/serialize.h"
#include "clusterd/base/uuid.h"
#include "clusterd/model/ids.h"
#include "clusterd/os/file.h"
#include "clusterd/os/safe_file.h"
#include "clusterd/os/start_thread.h"
#include "fencing/storage/heartbeat_protocol.h"
#include "resource-agents/firmware_copies/copy_device.h"
#include "resource-agents/firmware_copies/copy_queue.h"
#include "resource-agents/firmware_copies/known_files.h"
#include "resource-agents/firmware_copies/peer_copies.h"
#include "resource-agents/firmware_copies/stored_copies.h"
#include "resource-agents/libvirt/firmware/firmware_copy.h"
#include "resource-agents/libvirt/firmware/firmware_keys.h"

namespace clusterd::firmware_copies {
namespace {

namespace firmware = libvirt::firmware;
using std::filesystem::path;

constexpr std::chrono::seconds kStoreRetry{2};

void print_problem(const Error& error) {
  std::fprintf(stderr, "%s\n", error.message.c_str());
}

// Prints a failure unless it is `last`, which it updates.
void print_new_problem(const Status& status, const std::string& context, std::string& last) {
  const std::string problem = status ? "" : status.error().message;
  if (std::exchange(last, problem) != problem && !status) print_problem(status.error().in(context));
}

void serve_storage(CopyQueue& queue, CopyDevice device, NodeId self, const std::string& name) {
  std::string problem;
  while (!queue.is_closed()) {
    const auto copy = queue.front();
    if (!copy) {
      device.close();
      pollfd wait{queue.fd(), POLLIN, 0};
      ::poll(&wait, 1, -1);
      continue;
    }
    const Status stored = store_copy(device, self, *copy);
    queue.finish(*copy, stored.ok());
    print_new_problem(stored, "Cannot copy UEFI variables and TPM state to " + name, problem);
    if (stored) continue;
    device.close();
    std::this_thread::sleep_for(kStoreRetry);
  }
}

}  // namespace

CopyService::CopyService(std::string state_dir, std::string socket)
    : state_dir_(std::move(state_dir)),
      socket_(std::move(socket)),
      watcher_(kCopyDelay,
               [this](const std::string& directory, const std::set<std::string>& names) {
                 is_reading_ = true;
                 on_change(directory, names);
                 is_reading_ = false;
               }) {
  // The watcher would notice a new directory only after a second.
  const std::string followed = firmware::followed_directory(state_dir_);
  if (std::error_code error; std::filesystem::exists(state_dir_, error)) {
    if (const Status made = make_directories(followed, 0700); !made) print_problem(made.error());
  }
  watcher_.watch(followed);
  watcher_.watch(path(socket_).parent_path());
  start_thread_without_signals([this] {
    exchange_copies(peers_, state_dir_, [this] {
      const std::lock_guard lock(mutex_);
      offer_uncaptured(peers_);
    });
  }).detach();
}

bool CopyService::is_busy() {
  const std::lock_guard lock(mutex_);
  return is_reading_ || peers_.is_draining() ||
         std::ranges::any_of(storages_, [](const auto& one) { return one.second->is_draining(); });
}

void CopyService::on_change(const std::string& directory, const std::set<std::string>& names) {
  // A guest can keep this thread busy, so it gives up the priority that the lease needs.
  ::setpriority(PRIO_PROCESS, static_cast<id_t>(::gettid()), 0);
  const auto is_named = [&](const path& file) {
    return file.parent_path() == directory && (names.empty() || names.contains(file.filename()));
  };
  if (directory == firmware::followed_directory(state_dir_)) return read_followed(names);
  if (is_named(storage::saved_request_path(socket_))) read_storages();
  if (!directories_.contains(directory)) return;
  for (const auto& [vm, followed] : followed_) {
    for (const firmware::FollowedFile& file : followed.files) {
      if (is_named(file.path)) copy_file(vm, followed, file, !names.empty());
    }
  }
}

void CopyService::read_followed(std::set<std::string> names) {
  const path directory = firmware::followed_directory(state_dir_);
  if (names.empty()) {
    const auto listed = list_directory(directory, IfMissing::empty);
    if (!listed) return print_problem(listed.error());
    names.insert(listed.value().begin(), listed.value().end());
    for (const auto& [vm, followed] : followed_) names.insert(vm.str());
  }
  for (const std::string& name : names) {
    const auto uuid = Uuid::parse(name);
    if (!uuid) continue;  // a draft
    const auto bytes = read_file(directory / name);
    if (!bytes) print_problem(bytes.error());
    // The list of a deleted VM is missing, and a power loss can leave an empty one.
    if (bytes)
      follow({*uuid}, from_bytes<FollowedVm>(bytes.value().value_or("")).value_or(FollowedVm{}));
  }
  std::set<std::string> needed;
  for (const auto& [vm, followed] : followed_) {
    for (const auto& file : followed.files) needed.insert(path(file.path).parent_path());
  }
  for (const std::string& watched : std::exchange(directories_, needed)) {
    if (!needed.contains(watched)) watcher_.unwatch(watched);
  }
  for (const std::string& wanted : needed) watcher_.watch(wanted);
}

void CopyService::follow(VmId vm, const FollowedVm& followed) {
  for (const firmware::FollowedFile& file : followed_[vm].files) {
    const std::lock_guard lock(mutex_);
    uncaptured_.erase(file.location);
    problems_.erase(file.location);
  }
  followed_[vm] = followed;
  if (followed.files.empty()) followed_.erase(vm);
  for (const firmware::FollowedFile& file : followed.files) copy_file(vm, followed, file, false);
}

// A change is copied even if the daemon has captured it, because that capture may never be logged.
void CopyService::copy_file(VmId vm, const FollowedVm& followed, const firmware::FollowedFile& file,
                            bool has_changed) {
  const auto keys = firmware::KeyRing::load(followed.key_file, firmware::key_directory(state_dir_));
  const auto made = keys ? firmware::make_copy(keys.value(), vm, file) : keys.error();
  print_new_problem(made ? ok_status() : made.error(), "Cannot copy " + file.path,
                    problems_[file.location]);
  if (!made) return;
  const std::optional<Copy>& copy = made.value();
  if (!copy || (!has_changed && copy->modified == file.captured)) return;
  const std::lock_guard lock(mutex_);
  uncaptured_[file.location] = *copy;
  peers_.push(*copy);
  for (const auto& [name, queue] : storages_) queue->push(*copy);
}

void CopyService::read_storages() {
  const auto saved = storage::read_saved_request(socket_);
  if (!saved) return print_problem(saved.error());
  const std::optional<storage::HeartbeatRequest>& request = saved.value();
  if (!request) return;
  const bool is_same_node =
      request->cluster == request_.cluster && request->self.node == request_.self.node;
  request_ = *request;
  std::set<std::string> paths;
  for (const auto& [name, place] : request_.paths) paths.insert(place);
  if (const Status added = add_known_files(state_dir_, paths); !added) print_problem(added.error());
  const std::lock_guard lock(mutex_);
  std::erase_if(storages_, [&](const auto& one) {
    const bool ends = !is_same_node || !paths.contains(one.first);
    if (ends) one.second->close();
    return ends;
  });
  for (const std::string& place : paths) {
    if (storages_.contains(place)) continue;
    const auto queue = storages_[place] = std::make_shared<CopyQueue>();
    offer_uncaptured(*queue);
    start_thread_without_signals([queue, place, socket = socket_, cluster = request_.cluster,
                                  self = request_.self.node] {
      serve_storage(*queue, {place, socket, cluster, CopyDevice::Access::write}, self, place);
    }).detach();
  }
}

void CopyService::offer_uncaptured(CopyQueue& queue) const {
  for (const auto& [location, copy] : uncaptured_) queue.push(copy);
}

}  // namespace clusterd::firmware_copies
