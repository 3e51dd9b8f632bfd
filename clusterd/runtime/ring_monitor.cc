#include "clusterd/runtime/ring_monitor.h"

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <utility>

#include "clusterd/base/prng.h"
#include "clusterd/notices/daemon.h"
#include "clusterd/notices/status.h"

namespace clusterd {
namespace {

// A probe has the magic number, one byte that is 1 if the sender receives its own probes, the time
// of sending, and padding. Only the sender reads the time, so its byte order does not matter.
constexpr std::string_view kProbeMagic = "CLDP";
constexpr std::size_t kProbeFlagAt = kProbeMagic.size();
constexpr std::size_t kProbeTimeAt = kProbeFlagAt + 1;
constexpr std::size_t kSmallProbeSize = kProbeTimeAt + sizeof(std::int64_t);

// A large message that a link drops holds up all later messages, including the pings that renew the
// watchdog leases (R20). A large probe would turn that fault into a reset of every host.
std::size_t probe_size(const ClusterState& state) {
  return has_armed_watchdog(state) ? kSmallProbeSize : RingMonitor::kProbeSize;
}

}  // namespace

bool has_armed_watchdog(const ClusterState& state) {
  return std::ranges::any_of(state.nodes, [](const auto& node) {
    return node.second.watchdog && node.second.watchdog->armed;
  });
}

std::string RingMonitor::probe(const ClusterState& state, Instant now) const {
  const std::size_t size = probe_size(state);
  std::string bytes(kProbeMagic);
  bytes += now - proven_at_ < 3 * kInterval ? '\1' : '\0';
  // Constant padding would shrink to a small frame with knet's compression.
  for (Prng padding(0); bytes.size() < size;) bytes += static_cast<char>(padding.next());
  const std::int64_t sent = now.time_since_epoch().count();
  std::memcpy(bytes.data() + kProbeTimeAt, &sent, sizeof sent);
  return bytes;
}

// Corosync delivers in order, so a probe that comes back proves that this node has received all
// earlier messages. It does not prove that any other node has: their own probes report that.
bool RingMonitor::on_message(NodeId sender, std::string_view bytes, Instant now) {
  if (bytes.size() != kProbeSize && bytes.size() != kSmallProbeSize) return false;
  if (!bytes.starts_with(kProbeMagic)) return false;
  if (sender != self_) {
    if (bytes[kProbeFlagAt] == '\1' && missed_.contains(sender)) missed_[sender] = 0;
    return true;
  }
  std::int64_t milliseconds = 0;
  std::memcpy(&milliseconds, bytes.data() + kProbeTimeAt, sizeof milliseconds);
  const Instant sent{Duration(milliseconds)};
  if (sent <= proven_at_ || sent > now) return true;
  proven_at_ = sent;
  // Whatever delayed this probe may have delayed those of the other members too.
  const bool late = now - sent >= kInterval;
  for (auto& [node, missed] : missed_) missed = late ? 0 : std::min(missed + 1, kMaxMissed);
  return true;
}

void RingMonitor::on_view(const ViewChanged& view) {
  ring_ = view.ring;
  missed_.clear();
  for (const GroupMember& member : view.members) {
    if (member.node != self_) missed_[member.node] = 0;
  }
}

FlatSet<NodeId> RingMonitor::group() const {
  FlatSet<NodeId> nodes;
  for (const auto& [node, missed] : missed_) nodes.insert(node);
  return nodes;
}

FlatSet<NodeId> RingMonitor::unconfirmed(Instant now) const {
  FlatSet<NodeId> nodes;
  for (const auto& [node, missed] : missed_) {
    if (missed == kMaxMissed && !is_stalled(now)) nodes.insert(node);
  }
  return nodes;
}

void RingMonitor::report(LocalView& local, Instant now) const {
  local.unconfirmed = unconfirmed(now);
  if (!is_stalled(now)) return;
  local.ring_stalled = true;
  local.active = false;
  local.group.clear();
  local.waiting = notice::ring_not_delivering();
}

std::vector<Notice> link_alarms(const RingSnapshot& ring) {
  std::vector<Notice> alarms;
  for (const RingSnapshot::Link& link : ring.links) {
    const auto works = [&](const auto& other) {
      return other.node == link.node && other.connected;
    };
    if (link.quality && link.quality->blocked) continue;
    if (link.connected || std::ranges::none_of(ring.links, works)) continue;
    alarms.push_back(notice::alarm_link_down(std::to_string(link.link), link.node));
  }
  return alarms;
}

}  // namespace clusterd
