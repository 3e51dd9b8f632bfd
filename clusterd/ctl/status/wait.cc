// `clusterctl wait`.
#include <algorithm>
#include <chrono>
#include <thread>

#include "clusterd/ctl/cluster/operator_commands.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/progress_bar.h"
#include "clusterd/ctl/core/vm_queries.h"
#include "clusterd/ctl/mirror/mirror_commands.h"
#include "clusterd/notices/ctl_operator.h"

namespace clusterd::ctl {
namespace {

constexpr Duration kWaitPollInterval{500};
constexpr Duration kShortestAttempt = 4 * kWaitPollInterval;

// While the daemon of a node is down, the status has only the last known state of its VMs.
bool is_only_last_known(const StatusReport& status, const VmReport& vm) {
  if (vm.state != VmStatus::running && vm.state != VmStatus::paused) return false;
  return std::ranges::any_of(status.nodes, [&](const NodeReport& node) {
    return node.name == vm.node && node.state != NodeStatus::online &&
           node.state != NodeStatus::maintenance;
  });
}

// Returns one notice for each object that does not meet the condition.
std::vector<Notice> unmet_conditions(const StatusReport& status, Selectable kind,
                                     const std::string& condition) {
  std::vector<Notice> unmet;
  const auto check = [&](const auto& object, std::string_view state) {
    if (state == condition) return;
    unmet.push_back(notice::ctl_wait_pending(object.name, state, render(object.reason)));
  };
  if (kind == Selectable::nodes) {
    for (const NodeReport& node : status.nodes) check(node, name_of(node.state));
    return unmet;
  }
  for (const VmReport& vm : status.vms) {
    const VmStatus state = is_only_last_known(status, vm) ? VmStatus::unknown : vm.state;
    const bool by_health = condition == "healthy" && state == VmStatus::running;
    check(vm, by_health ? name_of(vm.health) : name_of(state));
  }
  return unmet;
}

template <class State>
Command wait_command(const char* name, const char* help, Selectable kind, State usual) {
  static NameSelection selection;
  static std::string condition(name_of(usual));
  std::vector<std::string> conditions;
  for (const State state : all_values<State>()) conditions.emplace_back(name_of(state));
  if (kind == Selectable::vms) conditions.emplace_back("healthy");
  return {name,
          help,
          {{"name", &selection.names, "One or more names"},
           selector_argument(selection),
           {.name = "--for",
            .target = &condition,
            .help = "State to wait for (default: " + condition + ")",
            .choices = conditions}},
          [kind](const Options& options) {
            return finish(options, wait_for_state(options, kind, selection, condition));
          }};
}

}  // namespace

ControlReply poll_until(const Options& options, const std::string& condition,
                        const std::function<WaitResult(const Options&)>& check) {
  using Clock = std::chrono::steady_clock;
  const auto deadline = Clock::now() + options.timeout;
  ProgressBar bar(options);
  for (Options attempt = options;; std::this_thread::sleep_for(kWaitPollInterval)) {
    attempt.timeout =
        std::max(std::chrono::duration_cast<Duration>(deadline - Clock::now()), kShortestAttempt);
    const WaitResult checked = check(attempt);
    ControlReply result{ReplyCode::rejected};
    if (const auto* reply = std::get_if<ControlReply>(&checked)) {
      if (reply->code != ReplyCode::unavailable) return *reply;
      result = *reply;
    } else {
      result.notices = std::get<std::vector<Notice>>(checked);
    }
    if (!result.notices.empty()) bar.show(render(result.notices.front()), 0, 0);
    if (Clock::now() < deadline) continue;
    result.notices.push_back(notice::ctl_wait_timed_out(condition, options.timeout));
    return result;
  }
}

ControlReply wait_for_state(const Options& options, Selectable kind, NameSelection selection,
                            const std::string& condition) {
  return poll_until(options, condition, [&](const Options& attempt) -> WaitResult {
    // The reports of the VMs show cheaply that the wait goes on. The whole status must confirm
    // success, a state that depends on the node's, and the cause of a timeout.
    if (kind == Selectable::vms && condition != name_of(VmStatus::unknown) &&
        attempt.timeout > kShortestAttempt) {
      const auto listed = query_vms(attempt, selection);
      if (const auto* failed = std::get_if<ControlReply>(&listed)) return *failed;
      const auto& vms = std::get<StatusReport>(listed);
      if (!vms.vms.empty()) selection = {selected_names(vms, kind), ""};
      auto unmet = unmet_conditions(vms, kind, condition);
      if (vms.synced && !unmet.empty()) return unmet;
    }
    const auto selected = query_selected(attempt, kind, selection);
    if (const auto* failed = std::get_if<ControlReply>(&selected)) return *failed;
    const auto& status = std::get<StatusReport>(selected);
    const std::set<std::string> names = selected_names(status, kind);
    if (names.empty()) {
      return ControlReply{ReplyCode::rejected, {notice::ctl_selector_no_match(selection.selector)}};
    }
    // A VM that leaves its node must not drop out of the selection and so count as done.
    selection = {names, ""};
    if (!status.synced || !status.quorate) {
      return std::vector<Notice>{notice::ctl_wait_state_outdated()};
    }
    if (auto unmet = unmet_conditions(status, kind, condition); !unmet.empty()) return unmet;
    return ControlReply{ReplyCode::done, {notice::ctl_wait_done(names, condition)}};
  });
}

Commands wait_commands() {
  return {{.name = "wait",
           .help = "Wait until VMs, nodes or mirrors have reached a state",
           .subcommands = {wait_command("vm", "Wait until VMs have reached a state",
                                        Selectable::vms, VmStatus::running),
                           wait_command("node", "Wait until nodes have reached a state",
                                        Selectable::nodes, NodeStatus::online),
                           wait_mirror_command()}}};
}

}  // namespace clusterd::ctl
