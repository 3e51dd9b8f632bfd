#include "clusterd/engine/calibration.h"

#include <algorithm>

#include "clusterd/engine/queries.h"
#include "clusterd/model/fence_box.h"

namespace clusterd {
namespace {

constexpr Duration kReadAgain{60000};  // a device of a member that did not say "on"
// While some member has not asked yet, or got no answer.
constexpr Duration kNextReader{300000};

struct Due {
  ClusterTime last;  // when the host's devices were read last
  NodeId target;
};

// When this device is to be read again. `readers` members may ask it.
ClusterTime due_time(const ClusterState& state, const NodeState& node, const Calibration& device,
                     std::size_t readers) {
  if (device.reading != Power::on) return device.at + kReadAgain;
  const Duration interval = state.config.cluster.timers.calibration_interval;
  const bool all_reach_it = device.unheard.empty() && node.asked_by.size() >= readers;
  return device.at + (all_reach_it ? interval : std::min(interval, kNextReader));
}

// nullopt: its devices are not to be read now.
std::optional<Due> due_reading(const ClusterState& state, NodeId id, ClusterTime now, bool busy,
                               std::size_t readers, std::optional<ClusterTime>& next) {
  const NodeState& node = state.nodes.at(id);
  const NodeDeclaration* declaration = node_declaration(state, id);
  const Member* member = member_of(state, id);
  if (declaration == nullptr || member == nullptr || member->boot == BootId{} || node.power ||
      is_replaced(state, id)) {
    return std::nullopt;
  }
  bool due = false;
  for (const auto& level : declaration->fencing) {
    for (const std::string& device : level) {
      const auto found = node.calibration.find(device);
      if (found == node.calibration.end() || found->second.boot != member->boot) {
        due = true;
        continue;
      }
      if (found->second.past == DevicePast::refuted) continue;
      if (busy && off_counts(node, device, member->boot)) continue;
      const ClusterTime at = due_time(state, node, found->second, readers);
      due = due || at <= now;
      if (at > now) sooner(next, at);
    }
  }
  if (!due) return std::nullopt;
  Due reading{{}, id};
  for (const auto& [reader, at] : node.asked_by) reading.last = std::max(reading.last, at);
  return reading;
}

// Another node than the target asks: that is the path a fence would take. Members take turns, so
// that a device that one of them cannot reach is found before the night that needs it: whoever
// asked longest ago. Alone, a node asks its own.
NodeId next_reader(const ClusterState& state, NodeId target) {
  std::vector<NodeId> able = fence_executors(state, target);
  if (able.empty()) return target;
  const auto first = static_cast<std::ptrdiff_t>(target.value % able.size());
  std::rotate(able.begin(), able.begin() + first, able.end());  // not all begin with the same one
  const NodeState& node = state.nodes.at(target);
  const auto earlier = [&](NodeId a, NodeId b) {
    const auto asked = [&](NodeId id) {
      const auto found = node.asked_by.find(id);
      return found == node.asked_by.end() ? ClusterTime{} : found->second;
    };
    return asked(a) < asked(b);
  };
  // Somebody got no answer: the last one that did tells whether it is the device or the way to it.
  for (const auto& level : node_declaration(state, target)->fencing) {
    for (const std::string& name : level) {
      const auto device = node.calibration.find(name);
      if (device == node.calibration.end() || device->second.missed != 1) continue;
      std::vector<NodeId> heard = able;
      std::erase_if(heard, [&](NodeId id) { return device->second.unheard.contains(id); });
      if (!heard.empty()) return *std::max_element(heard.begin(), heard.end(), earlier);
    }
  }
  return *std::min_element(able.begin(), able.end(), earlier);
}

// Calls at a time, by box.
using Calls = std::map<std::string, std::uint32_t>;

template <class Visit>
void each_device(const ClusterState& state, NodeId id, Visit visit) {
  const NodeDeclaration* declaration = node_declaration(state, id);
  if (declaration == nullptr) return;
  for (const auto& level : declaration->fencing) {
    for (const std::string& name : level) {
      const auto device = state.config.fence_devices.find(name);
      if (device != state.config.fence_devices.end()) {
        visit(device->second, fence_box(name, device->second));
      }
    }
  }
}

void add_calls(const ClusterState& state, NodeId id, Calls& calls) {
  each_device(state, id, [&](const FenceDevice&, const std::string& box) { ++calls[box]; });
}

// A box that nobody asks takes any host's devices: who asks them sends the calls in turn.
bool has_room(const ClusterState& state, NodeId id, const Calls& under_way) {
  Calls own;
  add_calls(state, id, own);
  bool room = true;
  each_device(state, id, [&](const FenceDevice& device, const std::string& box) {
    const auto others = under_way.find(box);
    if (others == under_way.end()) return;
    room = room && others->second + own.at(box) <= device.parallel_calls;
  });
  return room;
}

}  // namespace

std::vector<NodeId> fence_executors(const ClusterState& state, NodeId target) {
  std::vector<NodeId> able;
  for (const auto& [id, member] : state.view.members) {
    const bool acts = member.phase == MemberPhase::synced && !state.nodes.at(id).facts.no_quorum;
    if (id != target && acts) able.push_back(id);
  }
  const auto reaches_all = [&calibration = state.nodes.at(target).calibration](NodeId id) {
    return std::none_of(calibration.begin(), calibration.end(), [&](const auto& device) {
      return device.second.reading != Power::unknown && device.second.unheard.contains(id);
    });
  };
  std::stable_partition(able.begin(), able.end(), reaches_all);
  return able;
}

void plan_calibration(const ClusterState& state, ClusterTime now, bool busy, PowerPlan& plan) {
  const auto synced =
      std::count_if(state.view.members.begin(), state.view.members.end(),
                    [](const auto& member) { return member.second.phase == MemberPhase::synced; });
  std::vector<Due> due;
  for (const auto& [id, node] : state.nodes) {
    const std::size_t readers =
        static_cast<std::size_t>(synced) - (synced_member(state, id) == nullptr ? 0U : 1U);
    const auto reading = due_reading(state, id, now, busy, readers, plan.next);
    if (reading) due.push_back(*reading);
  }
  if (due.empty()) return;
  Calls under_way;
  for (const auto& [id, node] : state.nodes) {
    if (node.power) add_calls(state, id, under_way);
  }
  for (const OperatePower& intent : plan.intents) add_calls(state, intent.target.node, under_way);
  // Who has waited longest goes first: a host with a slow device would else keep the others out.
  std::stable_sort(due.begin(), due.end(),
                   [](const Due& a, const Due& b) { return a.last < b.last; });
  for (const Due& reading : due) {
    const NodeId id = reading.target;
    if (!has_room(state, id, under_way)) continue;
    plan.intents.push_back(OperatePower{
        PowerOpKind::read_power, Host{id, state.view.members.at(id).boot}, next_reader(state, id)});
    add_calls(state, id, under_way);
  }
}

}  // namespace clusterd
