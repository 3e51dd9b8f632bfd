#include "tests/sim/timeline.h"

#include <fmt/core.h>

#include <cctype>
#include <string_view>
#include <utility>

#include "clusterd/base/rfc3339.h"
#include "clusterd/engine/admin/status/cluster_status.h"
#include "clusterd/model/api/names.h"
#include "clusterd/notices/render.h"
#include "tests/sim/describe.h"

namespace clusterd::sim {
namespace {

constexpr std::string_view kBelow = "                       ";

// Returns whether the effect accompanies every delivery, and so is not a decision.
bool is_routine(const Effect& effect) {
  if (const auto* sent = std::get_if<Multicast>(&effect)) {
    return std::holds_alternative<Ack>(sent->message.body);
  }
  return std::holds_alternative<AppendToLog>(effect) || std::holds_alternative<SyncLog>(effect);
}

std::string without_digits(std::string text) {
  std::erase_if(text, [](char c) { return std::isdigit(static_cast<unsigned char>(c)) != 0; });
  return text;
}

std::string excluded_nodes(const Controller& controller, ClusterTime now, const StartVm& start) {
  const ClusterState& state = controller.state();
  const auto vm = state.vms.find(start.vm);
  if (vm == state.vms.end()) return {};
  const auto report = explain_vm(state, controller.local_view(), vm->second.name, now);
  std::string text;
  for (const auto& candidate : report->nodes) {
    if (!candidate.reason) continue;
    text += fmt::format("{}not on {}: {}", text.empty() ? "" : ", ", candidate.node,
                        render(candidate.reason));
  }
  return text.empty() ? text : vm->second.name + " " + text;
}

void add_below(std::string& below, const std::string& text) {
  if (!text.empty()) below += std::string(below.empty() ? "" : "\n") + std::string(kBelow) + text;
}

}  // namespace

void Timeline::begin(const Controller& controller, const std::string& product) {
  const ClusterState& state = controller.state();
  const auto own = state.nodes.find(controller.self().node);
  const std::string name = own == state.nodes.end() ? "" : " (" + own->second.name + ")";
  const ClusterTime now = controller.cluster_time(Instant{});
  print_(fmt::format("recorded by clusterd {} on node {}{}, {}, feature level {}", product,
                     controller.self().node.value, name, format_time(now).substr(0, 10),
                     state.feature_level));
  next_event_ = state.next_event;
  reasons_.clear();
}

bool Timeline::append_history(const ClusterState& state, std::string& below) {
  const std::string before = below;
  for (auto event = state.history.lower_bound(next_event_); event != state.history.end(); ++event) {
    add_below(below, "history " + describe_notice(event->second.notice));
  }
  next_event_ = state.next_event;
  return below != before;
}

bool Timeline::append_reasons(const Controller& controller, Instant now, std::string& below) {
  const StatusReport status =
      report_status(controller.state(), controller.local_view(), controller.cluster_time(now));
  const std::string before = below;
  std::map<std::string, std::string> reasons;
  const auto note = [&](const std::string& name, std::string_view state,
                        const std::optional<Notice>& reason) {
    const std::string text = reason ? fmt::format("is {}: {}", state, render(*reason)) : "";
    const std::string plain = without_digits(text);
    if (reason && reasons_[name] != plain) add_below(below, name + " " + text);
    reasons[name] = plain;
  };
  note("this node", "blocked", status.blocked_by);
  for (const NodeReport& node : status.nodes) note(node.name, name_of(node.state), node.reason);
  for (const VmReport& vm : status.vms) note(vm.name, name_of(vm.state), vm.reason);
  reasons_ = std::move(reasons);
  return below != before;
}

void Timeline::add_step(std::uint64_t step, const Controller& controller, Instant now,
                        const Event& event, const Effects& effects) {
  std::string below;
  bool decided = append_history(controller.state(), below);
  if (std::holds_alternative<InputsDrained>(event)) {
    decided = append_reasons(controller, now, below) || decided;
  }
  const ClusterTime time = controller.cluster_time(now);
  std::string actions;
  for (const Effect& effect : effects) {
    if (is_routine(effect) && !every_step_) continue;
    decided = true;
    actions += (actions.empty() ? " -> " : "; ") + describe_effect(effect, controller.state());
    const auto* sent = std::get_if<Multicast>(&effect);
    const auto* start = sent == nullptr ? nullptr : std::get_if<StartVm>(&sent->message.body);
    if (start != nullptr) add_below(below, excluded_nodes(controller, time, *start));
  }
  if (!decided && !every_step_) return;
  const std::string time_of_day = format_time(time).substr(11, 12);
  print_(fmt::format("{:8}  {}  {}{}", step, time_of_day, describe_event(event, controller.state()),
                     actions));
  if (!below.empty()) print_(below);
}

}  // namespace clusterd::sim
