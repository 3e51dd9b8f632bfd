#include "resource-agents/firmware_copies/peer_copies.h"

#include <fmt/core.h>

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <functional>
#include <string>
#include <string_view>
#include <thread>

#include "clusterd/adapters/corosync/side_group.h"
#include "clusterd/base/result.h"
#include "clusterd/base/serialize.h"
#include "clusterd/base/time.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/firmware.h"
#include "clusterd/os/safe_file.h"
#include "resource-agents/firmware_copies/copy_queue.h"
#include "resource-agents/libvirt/firmware/firmware_copy.h"

namespace clusterd::firmware_copies {
namespace {

using PeerClock = std::chrono::steady_clock;

// The number is the version of the packets.
constexpr std::string_view kCopyGroup = "clusterd-firmware-1";
constexpr Duration kRejoinInterval{2000};
constexpr Duration kResendInterval{100};
// Guests choose how much they write, and must not load the ring. A node sends up to 2 MiB at once,
// and then 128 KiB in a second.
constexpr std::chrono::microseconds kTimePerByte{8};
constexpr std::chrono::seconds kBurstTime{16};

void save_received(const std::string& state_dir, const std::string& bytes) {
  const auto copy = from_bytes<CopyQueue::Copy>(bytes);
  Status saved =
      copy ? make_directories(libvirt::firmware::received_directory(state_dir, copy->vm), 0700)
           : Error{"it is malformed"};
  if (copy && saved)
    saved = replace_file(received_path(state_dir, copy->vm, copy->location), bytes);
  if (saved) return;
  std::fprintf(stderr, "Cannot save the copy of a firmware file from another node: %s\n",
               saved.error().message.c_str());
}

// Sends the next copy if the rate allows it. Returns the time until the next call.
Duration send_next(corosync::SideGroup& group, CopyQueue& queue,
                   PeerClock::time_point& paid_until) {
  const auto copy = queue.front();
  if (!copy) return std::chrono::minutes(1);
  const auto now = PeerClock::now();
  if (paid_until - now > kBurstTime) return kResendInterval;
  // Corosync takes no message while it forms a ring.
  const bool sent = group.send(to_bytes(*copy)).ok();
  queue.finish(*copy, sent);
  if (!sent) return kResendInterval;
  paid_until = std::max(paid_until, now) + kTimePerByte * static_cast<int>(copy->content.size());
  return Duration(0);
}

}  // namespace

std::string received_path(const std::string& state_dir, VmId vm, FirmwareLocation location) {
  return fmt::format("{}/{}", libvirt::firmware::received_directory(state_dir, vm), location.value);
}

// A failure to join is not logged, because it is normal on a satellite.
void exchange_copies(CopyQueue& queue, const std::string& state_dir,
                     const std::function<void()>& on_join) {
  PeerClock::time_point paid_until;
  for (;; std::this_thread::sleep_for(kRejoinInterval)) {
    const auto joined = corosync::SideGroup::join(kCopyGroup);
    if (!joined) {
      if (const auto copy = queue.front()) queue.finish(*copy, false);
      continue;
    }
    corosync::SideGroup& group = *joined.value();
    while (const auto received = group.receive(send_next(group, queue, paid_until), queue.fd())) {
      for (const auto& [sender, bytes] : received.value()) {
        if (sender != group.self()) save_received(state_dir, bytes);
      }
      if (group.take_joined()) on_join();
    }
  }
}

}  // namespace clusterd::firmware_copies
