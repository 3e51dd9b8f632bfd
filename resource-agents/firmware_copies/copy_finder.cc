#include "resource-agents/firmware_copies/copy_finder.h"

#include <unistd.h>

#include <chrono>
#include <future>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/base/serialize.h"
#include "clusterd/base/text.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/firmware.h"
#include "clusterd/os/file.h"
#include "clusterd/os/start_thread.h"
#include "fencing/storage/ceph_login.h"
#include "fencing/storage/heartbeat_protocol.h"
#include "resource-agents/firmware_copies/copy_device.h"
#include "resource-agents/firmware_copies/known_files.h"
#include "resource-agents/firmware_copies/peer_copies.h"
#include "resource-agents/firmware_copies/stored_copies.h"
#include "resource-agents/libvirt/firmware/firmware_copy.h"

namespace clusterd::firmware_copies {
namespace {

using Copies = Result<std::vector<Copy>>;

Copies read_received(const std::string& path) {
  const auto read = read_file(path);
  if (!read) return read.error();
  const std::optional<std::string>& bytes = read.value();
  if (!bytes) return std::vector<Copy>();
  const auto copy = from_bytes<Copy>(*bytes);
  if (!copy) return Error{"the copy is damaged"};
  return std::vector{*copy};
}

// A node that has just booted can start a VM before it has read the Ceph key from libvirt.
void await_ceph_login(const std::string& socket, const std::string& path) {
  const auto deadline = std::chrono::steady_clock::now() + CopyFinder::kTimeout;
  const std::string login = storage::ceph_login_path(socket, path);
  while (storage::is_ceph_object(path) && ::access(login.c_str(), F_OK) != 0 &&
         std::chrono::steady_clock::now() < deadline) {
    std::this_thread::sleep_for(std::chrono::milliseconds(50));
  }
}

void add_copies(libvirt::firmware::FoundCopies& found, const std::string& place,
                const Copies& copies) {
  if (!copies) return add_to_list(found.problem, copies.error().in(place).message, "; ");
  found.copies.insert(found.copies.end(), copies.value().begin(), copies.value().end());
}

}  // namespace

libvirt::firmware::FoundCopies CopyFinder::find(VmId vm, FirmwareLocation location) {
  libvirt::firmware::FoundCopies found;
  const std::string received = received_path(state_dir_, vm, location);
  add_copies(found, received, read_received(received));
  const auto saved = storage::read_saved_request(socket_);
  const auto known = read_known_files(state_dir_);
  if (!saved || !known) {
    add_copies(found, "heartbeat storages", saved ? known.error() : saved.error());
    return found;
  }
  const auto request = saved.value().value_or(storage::HeartbeatRequest{});
  std::set<std::string> current;
  for (const auto& [name, path] : request.paths) current.insert(path);
  std::set<std::string> paths = current;
  paths.insert(known.value().begin(), known.value().end());
  std::map<std::string, Lookup> lookups;
  for (const std::string& path : paths) {
    if (still_hangs(path)) continue;
    std::packaged_task<Copies()> task(
        [path, socket = socket_, cluster = request.cluster, location] {
          await_ceph_login(socket, path);
          CopyDevice device(path, socket, cluster, CopyDevice::Access::read);
          return load_copies(device, location);
        });
    lookups[path] = task.get_future().share();
    // The thread is never joined, because it may block on the storage indefinitely.
    start_thread_without_signals(std::move(task)).detach();
  }
  const auto deadline = std::chrono::steady_clock::now() + kTimeout;
  for (const std::string& path : paths) {
    const auto lookup = lookups.find(path);
    Copies copies = Error{"it does not respond"};
    if (lookup != lookups.end() &&
        lookup->second.wait_until(deadline) == std::future_status::ready) {
      copies = lookup->second.get();
    } else if (lookup != lookups.end()) {
      const std::lock_guard lock(mutex_);
      overdue_[path] = lookup->second;
    }
    // A file system that this node has used earlier may no longer exist.
    if (copies || current.contains(path)) add_copies(found, path, copies);
  }
  return found;
}

bool CopyFinder::still_hangs(const std::string& path) {
  const std::lock_guard lock(mutex_);
  const auto overdue = overdue_.find(path);
  return overdue != overdue_.end() &&
         overdue->second.wait_for(std::chrono::seconds(0)) != std::future_status::ready;
}

}  // namespace clusterd::firmware_copies
