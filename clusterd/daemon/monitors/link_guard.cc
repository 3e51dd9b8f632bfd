#include "clusterd/daemon/monitors/link_guard.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "clusterd/daemon/monitors/link_rules.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/links.h"
#include "clusterd/notices/render.h"
#include "fencing/watchdog/boottime.h"

namespace clusterd::node_daemon {
namespace {

using corosync::LinkPath;
using corosync::PathGrade;

// A large cluster has longer rounds, so that a node sends at most 125 small probes in a second.
Duration round_length(std::size_t links) {
  return std::max(Duration(250), Duration(8) * static_cast<Duration::rep>(links));
}

Notice link_problem(const corosync::PathResult& quality) {
  if (quality.lossy) return notice::link_loses_packets(std::uint32_t{quality.loss});
  if (quality.slow) return notice::link_delays_packets();
  if (quality.size_limit == 0U) return notice::link_drops_small_packets(corosync::kSmallestPacket);
  return notice::link_drops_large_packets(*quality.size_limit);
}

}  // namespace

LinkGuard::LinkGuard(Loop& loop, const Controller& controller, const RingMonitor& ring,
                     std::uint16_t port, Hooks hooks)
    : loop_(loop),
      controller_(controller),
      ring_(ring),
      port_(port),
      hooks_(std::move(hooks)),
      started_(watchdog::boottime()),
      table_(controller.self().node, controller.self().incarnation.value),
      sockets_(controller.self().node, port) {
  start_applying();
  timer_ = loop_.add_timer(round_length(0), [this] { run_round(); });
}

void LinkGuard::run_round() {
  const Duration length = round_length(applied_.links ? applied_.links->endpoints.size() : 0);
  timer_ = loop_.add_timer(length, [this] { run_round(); });
  // More than the probes of all nodes, which are foreign too while the key is being replaced.
  constexpr Duration::rep kFloodPerSecond = 1000;
  constexpr Duration kFloodAlarm{30000};
  for (const auto& [link, foreign] : sockets_.receive(table_)) {
    if (foreign < kFloodPerSecond * length.count() / 1000) continue;
    flooded_until_[link] = watchdog::boottime() + kFloodAlarm;
  }
  for (const auto& probe : table_.next_round(ring_facts(), length)) sockets_.send(probe);

  const corosync::LinkRemedy& remedy = table_.remedy();
  const bool is_calm = remedy == corosync::LinkRemedy{} && !table_.knows_of_faults() &&
                       applied_.blocked.empty() && applied_.corosync_runs && !applied_.error;
  const Duration pause = remedy != applied_.remedy ? Duration(0) : Duration(is_calm ? 20000 : 1000);
  if (applied_at_ && watchdog::boottime() - *applied_at_ >= pause) start_applying();

  if (std::exchange(has_fault_, table_.lacks_sound_links()) != table_.lacks_sound_links()) {
    FaultsObserved event{ConditionKind::cluster_link, {}};
    if (has_fault_) event.faults["corosync"] = "no link to most other nodes is sound";
    hooks_.post(std::move(event));
  }
  update_alarms();
}

corosync::RingFacts LinkGuard::ring_facts() const {
  const NodeIdentity& self = controller_.self();
  return ring_facts_of(controller_.state(), {self.node, self.boot},
                       {.ring = ring_,
                        .links = applied_.links,
                        .now = watchdog::boottime(),
                        .corosync_runs = applied_.corosync_runs,
                        .knows_of_faults = table_.knows_of_faults(),
                        .ring_change = ring_change_,
                        .removal = removal_});
}

void LinkGuard::start_applying() {
  // A new daemon leaves its predecessor's MTU in place until it has measured the links itself.
  constexpr Duration kFirstResults{15000};
  applied_at_.reset();
  worker_.submit([this, before = applied_, remedy = table_.remedy(), self = controller_.self().node,
                  has_measured = watchdog::boottime() - started_ >= kFirstResults] {
    return [this, after = apply(before, remedy, self, has_measured)] { on_applied(after); };
  });
}

LinkGuard::Applied LinkGuard::apply(Applied applied, const corosync::LinkRemedy& remedy,
                                    NodeId self, bool may_restore_mtu) {
  applied.remedy = remedy;
  applied.error.reset();
  const auto read = corosync::read_knet_links(applied.links ? &*applied.links : nullptr);
  if (!read) applied.error = read.error();
  if (read) applied.corosync_runs = read.value().has_value();
  if (read && read.value()) applied.links = read.value();
  if (!applied.links) return applied;
  if (applied.corosync_runs && (remedy.mtu || may_restore_mtu)) {
    if (Status set = corosync::limit_knet_mtu(remedy.mtu); !set) applied.error = set.error();
  }
  const Instant now = watchdog::boottime();
  std::set<LinkPath> blocked = links_to_block(*applied.links, remedy, self);
  const bool expires = !blocked.empty() && now - applied.blocked_at >= corosync::kBlockLifetime / 4;
  if (blocked == applied.blocked && !expires) return applied;
  if (Status done = corosync::block_links(*applied.links, blocked); !done) {
    applied.error = done.error();
    return applied;
  }
  applied.blocked = std::move(blocked);
  applied.blocked_at = now;
  return applied;
}

void LinkGuard::on_applied(Applied applied) {
  applied_at_ = watchdog::boottime();
  applied_ = std::move(applied);
  if (!applied_.links) return;
  if (Status opened = sockets_.configure(*applied_.links); !opened) applied_.error = opened.error();
  std::map<LinkPath, std::uint32_t> mtus;
  for (const auto& [path, endpoint] : applied_.links->endpoints) {
    if (path.node != controller_.self().node) mtus[path] = endpoint.mtu;
  }
  table_.set_paths(mtus);
}

void LinkGuard::update_alarms() {
  // Longer than the pause after which a change of the nodelist is read.
  constexpr Duration kUnmeasuredLimit{45000};
  std::map<std::string, Notice> alarms;
  if (applied_.error) {
    alarms.emplace("error", notice::alarm_link_control_failed(applied_.error->message));
  }
  if (has_left()) alarms.emplace("left", notice::alarm_left_ring());
  const Instant now = watchdog::boottime();
  for (const auto& [link, until] : flooded_until_) {
    if (now >= until) continue;
    alarms.emplace(fmt::format("flood {}", link),
                   notice::alarm_probe_port_flooded(std::uint32_t{port_}, std::to_string(link)));
  }
  for (const auto& [first, second] : table_.splits()) {
    const auto& names = applied_.links->names;
    if (!names.contains(first) || !names.contains(second)) continue;  // removed from the nodelist
    alarms.emplace(fmt::format("split {} {}", first.value, second.value),
                   notice::alarm_link_severed(names.at(first), names.at(second)));
  }
  const FlatSet<NodeId> group = ring_.group();
  erase_if(unmeasured_since_, [&](const auto& node) { return !group.contains(node.first); });
  if (applied_.links && !applied_.links->endpoints.empty()) {
    for (const NodeId node : group) unmeasured_since_.try_emplace(node, now);
    unmeasured_since_.erase(controller_.self().node);
    for (const auto& [id, member] : controller_.state().view.voters) {
      if (member.phase == MemberPhase::unwritable) unmeasured_since_.erase(id);  // sends no probes
    }
    for (const NodeId node : ring_.silent()) unmeasured_since_.erase(node);
  }
  for (const auto& [path, quality] : table_.measured()) {
    unmeasured_since_.erase(path.node);
    if (quality.grade() == PathGrade::sound) continue;
    const std::string& name = applied_.links->names.at(path.node);
    alarms.emplace(
        fmt::format("link {} {} {}", path.link, name, quality.lossy),
        notice::alarm_link_degraded(std::to_string(path.link), name, link_problem(quality)));
  }
  for (const auto& [node, since] : unmeasured_since_) {
    if (now - since < kUnmeasuredLimit) continue;
    const std::string name = node_name(controller_.state(), node);
    alarms.emplace("silent " + name, notice::alarm_link_unmeasured(name, std::uint32_t{port_}));
  }
  const auto before = std::exchange(alarms_, std::move(alarms));
  for (const auto& [key, alarm] : alarms_) {
    if (!before.contains(key)) hooks_.warn(render(alarm));
  }
  for (const auto& [key, alarm] : before) {
    if (!alarms_.contains(key)) hooks_.warn("Resolved: " + render(alarm));
  }
}

void LinkGuard::add_alarms(std::vector<Notice>& alarms) const {
  for (const auto& [key, alarm] : alarms_) alarms.push_back(alarm);
}

void LinkGuard::complete(RingSnapshot& ring) {
  ring_change_ = Duration(static_cast<Duration::rep>(ring.ring_change * 1000));
  removal_ = Duration(static_cast<Duration::rep>((ring.token + ring.consensus) * 1000));
  for (const auto& [path, quality] : table_.measured()) {
    for (RingSnapshot::Link& link : ring.links) {
      if (link.link != path.link || link.node != applied_.links->names.at(path.node)) continue;
      link.quality = {quality.loss / 100.0,
                      quality.size_limit.value_or(applied_.links->endpoints.at(path).mtu),
                      quality.grade() == PathGrade::sound, applied_.blocked.contains(path)};
    }
  }
}

}  // namespace clusterd::node_daemon
