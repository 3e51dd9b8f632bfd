#include "clusterd/ctl/drill/fence_steps.h"

#include <algorithm>

#include "clusterd/adapters/corosync/corosync_settings.h"
#include "clusterd/base/text.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/drill/clean_up.h"
#include "clusterd/ctl/update/update_run.h"
#include "clusterd/model/limits.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/ctl_drill.h"
#include "clusterd/notices/drill.h"
#include "clusterd/notices/status.h"
#include "clusterd/notices/watchdog.h"

namespace clusterd::ctl::drill {
namespace {

std::variant<Json, Notice> query_forecast(const Options& options, const WhatIf& question) {
  const ControlReply reply = send_request(options, question);
  if (reply.payload.empty()) return notice::several_reasons(reply.notices);
  return Json::parse(reply.payload);
}

class FenceSteps {
 public:
  FenceSteps(DrillSession& session, Canary& canary, const FenceOrder& order)
      : session_(session), canary_(canary), order_(order) {}

  void run() {
    for (const FenceMethod& method : order_.methods) {
      if (session_.first_failure()) {
        session_.step("fence", subject_of(method),
                      [] { return skipped(notice::drill_needs_earlier_step()); });
        continue;
      }
      session_.step("fence", subject_of(method), [&] { return fence(method); });
      if (std::exchange(is_drained_, false)) {
        session_.step("rejoin", node_, [&] { return rejoin(); });
      }
    }
    if (!moved_.empty() && !session_.first_failure()) {
      session_.step("return", node_, [&] { return return_vms(); });
    }
  }

 private:
  [[nodiscard]] std::string subject_of(const FenceMethod& method) const {
    return node_ + " by " + (method.empty() ? "watchdog" : joined(method, "+"));
  }

  Failure wait_for_node(const char* goal, Duration limit,
                        const std::function<Poll(const NodeReport&)>& check) {
    return session_.wait_for_status(goal, limit, [&](const StatusReport& status) {
      const auto node = std::ranges::find(status.nodes, node_, &NodeReport::name);
      if (node == status.nodes.end()) return Poll{notice::drill_node_unusable(node_), true};
      return check(*node);
    });
  }

  // A node that has just booted receives no VM until it has checked its resources.
  Failure bring_canary() {
    return session_.wait("migrated", {}, [&] {
      if (canary_.node() == node_) return Poll{};
      return Poll{canary_.migrate(node_), !canary_.is_usable()};
    });
  }

  Failure drain() {
    if (Failure obstacle = session_.wait("safe to fence", {}, [&] {
          return Poll{fence_obstacle(session_.options(), order_, canary_.name())};
        })) {
      return obstacle;
    }
    if (Failure failure = session_.wait_for_status("online", {}, [&](const StatusReport& status) {
          for (const VmReport& vm : status.vms) {
            if (vm.node == node_ && vm.name != canary_.name()) moved_.insert(vm.name);
          }
          return Poll{};
        })) {
      return failure;
    }
    if (Failure failure = canary_.declare(true)) return failure;
    if (Failure failure = session_.send(RecordDrillDrain{node_})) return failure;
    is_drained_ = true;
    const NodeCommand command{
        .name = node_, .kind = NodeCommandKind::drain, .wait = true, .reason = "drill"};
    return session_.run_task(TaskKind::drain, node_,
                             [&] { return session_.request(command, kLongStep); });
  }

  // Until a device has reported "on" in this boot, its "off" confirms nothing (R17).
  // `why_no_watchdog` is set if the node has no watchdog, and that is no fault.
  Failure await_method(const FenceMethod& method, Failure& why_no_watchdog) {
    const FenceMethod& used = method.empty() ? order_.fallback : method;
    return wait_for_node("ready to be fenced", {}, [&](const NodeReport& node) {
      const bool has_watchdog = node.watchdog.has_value();
      why_no_watchdog = has_watchdog ? Failure() : notice::drill_no_watchdog();
      if (has_watchdog) times_.wait = node.watchdog->wait;
      if (method.empty() && has_watchdog && !node.watchdog->armed) {
        const Failure& problem = node.watchdog->problem;
        const bool lacks_heartbeat = problem == notice::watchdog_awaits_second_path;
        // After the drill's own fence, the node joins before its storage heartbeat works again.
        if (was_armed_ || !lacks_heartbeat) {
          return Poll{notice::drill_fence_rejected(node_, problem), !lacks_heartbeat};
        }
        why_no_watchdog = problem;  // a default watchdog stays off without a heartbeat (R20)
        return Poll{};
      }
      was_armed_ = was_armed_ || (has_watchdog && node.watchdog->armed);
      for (const NodeReport::Device& device : node.fence_devices) {
        const bool is_used = std::ranges::count(used, device.name) != 0;
        if (is_used && !device.verified) return Poll{notice::drill_device_silent(device.name)};
      }
      // It was armed in an earlier boot, and is armed again a moment after the node has joined.
      if (method.empty() && had_watchdog_ && !has_watchdog)
        return Poll{notice::drill_no_watchdog()};
      had_watchdog_ = had_watchdog_ || has_watchdog;
      return Poll{};
    });
  }

  StepOutcome fence(const FenceMethod& method) {
    Failure why_no_watchdog;
    if (Failure failure = await_method(method, why_no_watchdog)) return failed(*failure);
    if (method.empty() && why_no_watchdog) {
      if (order_.methods.size() == 1 && !order_.needs_watchdog) {
        return failed(notice::drill_no_fence_method(node_));
      }
      return (order_.needs_watchdog ? failed : skipped)(*why_no_watchdog);
    }
    Failure failure = bring_canary();
    if (!failure) failure = drain();
    if (!failure) failure = canary_.await_records(Canary::Boot::same);
    if (!failure) failure = session_.stop_reason();
    if (failure) return failed(*failure);
    const auto ring = corosync::read_corosync_settings();
    if (!ring) return failed(notice::external_message(ring.error().message));
    times_.token = ring.value().token;
    times_.consensus = ring.value().consensus;
    const auto before = session_.events({.newest = 1});
    if (before.empty()) return failed(notice::drill_needs_earlier_step());
    if (Failure rejected = session_.send(FenceForDrill{node_, method})) return failed(*rejected);
    return observe(method, before.back().event.sequence);
  }

  StepOutcome observe(const FenceMethod& method, std::uint64_t after) {
    FenceEvidence evidence;
    Failure failure = session_.wait("fenced", kLongStep, [&] {
      evidence = fence_evidence(session_.events({.after_sequence = after, .newest = 0}), node_);
      const bool has_ended = evidence.requested && (evidence.dead || evidence.survived);
      return Poll{has_ended ? Failure() : notice::drill_awaits_fence(node_)};
    });
    if (failure) return failed(*failure);
    failure = evaluate_fence(evidence, node_, method, times_);
    const Duration confirmed = evidence.dead.value_or(*evidence.requested) - *evidence.requested;
    for (const std::string& device : method) {
      session_.record_proof({node_, ProvenPart::device, device, failure});
    }
    tested_watchdog_ = method.empty() && !failure;
    if (method.empty()) {
      session_.record_proof({node_, ProvenPart::watchdog, "", failure, true, confirmed});
    }
    if (!failure) failure = canary_.await_records(Canary::Boot::next, kLongStep);
    if (failure) return failed(*failure);
    Duration recovered{0};
    for (const NamedEvent& one : session_.events({.after_sequence = after, .vm = canary_.name()})) {
      if (one.event.kind == EventKind::vm_running) recovered = one.event.at - *evidence.requested;
    }
    return passed(notice::drill_fenced(confirmed, recovered, canary_.state().found));
  }

  StepOutcome rejoin() {
    Failure failure = wait_for_node("online", kLongStep, [&](const NodeReport& node) {
      if (node.state == NodeStatus::maintenance || node.state == NodeStatus::online) return Poll{};
      return Poll{notice::drill_awaits_node(node_, text_of(node.state), node.reason)};
    });
    if (!failure) failure = release_node(session_);
    // The next fence and the return of the VMs need the node's copies.
    const auto has_copy = [&](const MirrorReport& mirror) {
      return std::ranges::count(mirror.copies, node_, &MirrorCopyReport::node) != 0;
    };
    if (!failure) failure = session_.await_mirrors(has_copy);
    if (!failure) failure = canary_.declare(false);
    // Only the node itself knows whether it was reset by the hardware or in software.
    if (!failure && tested_watchdog_) {
      failure = wait_for_node("online", {}, [](const NodeReport& node) {
        return Poll{node.watchdog_proof.failure, true};
      });
    }
    return failure ? failed(*failure) : passed(notice::drill_node_returned());
  }

  // A VM may have been stopped or deleted meanwhile, or have failed back by itself.
  StepOutcome return_vms() {
    for (const std::string& name : moved_) {
      const VmCommand back{.name = name, .kind = VmCommandKind::migrate, .to = node_};
      const Failure failure = session_.wait_for_status("migrated", {}, [&](const auto& status) {
        const auto vm = std::ranges::find(status.vms, name, &VmReport::name);
        if (vm == status.vms.end() || vm->node.empty() || vm->node == node_) return Poll{};
        return Poll{session_.run_task(TaskKind::migration, name,
                                      [&] { return session_.request(back, kLongStep); })};
      });
      if (failure) return failed(notice::drill_vm_not_returned(name, node_, *failure));
    }
    return passed(notice::drill_vms_returned(moved_));
  }

  DrillSession& session_;
  Canary& canary_;
  const FenceOrder& order_;
  const std::string& node_ = order_.node;
  std::set<std::string> moved_;  // the VMs that the drains have migrated
  ResetTimes times_;
  bool is_drained_ = false;
  bool had_watchdog_ = false;
  bool was_armed_ = false;
  bool tested_watchdog_ = false;  // the last fence was by the watchdog, and seemed to pass
};

}  // namespace

Failure fence_obstacle(const Options& options, const FenceOrder& order, const std::string& canary) {
  const auto fetched = fetch_status(options);
  if (const auto* reply = std::get_if<ControlReply>(&fetched)) return failure_of(*reply);
  const auto& status = std::get<StatusReport>(fetched);
  const auto drain = query_forecast(options, {.drain = {order.node}});
  const auto loss = query_forecast(options, {.down = {order.node}});
  for (const auto* forecast : {&drain, &loss}) {
    if (const auto* failure = std::get_if<Notice>(forecast)) return *failure;
  }
  const Json& drained = std::get<Json>(drain);
  std::vector<Notice> causes;
  for (const UndeclaredReport& vm : status.undeclared) {
    if (vm.node == order.node) causes.push_back(notice::drill_node_has_undeclared(vm.name));
  }
  for (const Json& vm : drained.at("staying")) {
    if (field(vm, "node") != order.node || field(vm, "vm") == canary) continue;
    causes.push_back(notice::drill_vm_stays(field(vm, "vm"), field(vm, "reason")));
  }
  std::set<std::string> stopped = update::stopped_vms(drained);
  stopped.erase(canary);
  if (!stopped.empty()) causes.push_back(notice::drill_drain_stops_vms(stopped));
  if (causes.empty()) {
    causes = update::outage_obstacles(json_of(status), drained,
                                      {.node = order.node, .may_reboot = false});
  }
  // The operator's drain must not end with the drill.
  if (update::is_drained(json_of(status), order.node)) causes = {notice::drill_node_drained()};
  const auto reserve = read_report<ForecastReport>(std::get<Json>(loss)).reserve;
  if (Failure risk = reserve_obstacle(status, reserve, order.risk, canary);
      risk && causes.empty()) {
    causes.push_back(*risk);
  }
  if (causes.empty()) return std::nullopt;
  return notice::drill_fence_rejected(order.node, notice::several_reasons(causes));
}

void run_fence_steps(DrillSession& session, Canary& canary, const FenceOrder& order) {
  FenceSteps(session, canary, order).run();
}

FenceEvidence fence_evidence(const std::vector<NamedEvent>& events, const std::string& node) {
  FenceEvidence evidence;
  for (const auto& [event, where, vm] : events) {
    if (evidence.dead || evidence.survived) break;
    const auto note_first = [&, at = event.at](std::optional<ClusterTime>& time) {
      time = time.value_or(at);
    };
    if (where != node) {
      if (event.kind == EventKind::node_lost) evidence.others_lost.insert(where);
    } else if (!evidence.requested) {
      if (event.kind == EventKind::command) evidence.requested = event.at;
    } else if (event.kind == EventKind::fence_started) {
      note_first(evidence.device_began);
    } else if (event.kind == EventKind::node_lost) {
      note_first(evidence.lost);
    } else if (event.kind == EventKind::node_dead) {
      evidence.dead = event.at;
    } else if (event.kind == EventKind::node_joined) {
      evidence.survived = event.at;
    } else if (event.kind == EventKind::fence_failed) {
      if (!evidence.cause) evidence.cause = event.notice;
      if (!evidence.lost) evidence.survived = event.at;
    }
  }
  return evidence;
}

Failure evaluate_fence(const FenceEvidence& evidence, const std::string& node,
                       const FenceMethod& method, const ResetTimes& times) {
  const auto& [requested, device_began, lost, dead, survived, cause, others_lost] = evidence;
  if (method.empty()) {
    // The token may have been resting for a fifth of its timeout when the node went down.
    const Duration shortest_loss = times.token / 2 + times.consensus;
    const ClusterTime limit =
        std::min(*requested + times.wait, device_began.value_or(limits::kLatest));
    if (dead && lost.value_or(*dead) < limit + shortest_loss) return std::nullopt;
    return notice::drill_watchdog_did_not_reset(node, limit - *requested);
  }
  if (dead && device_began && !cause && others_lost.empty()) return std::nullopt;
  const Notice failure = notice::drill_device_failed(method, node, cause);
  return others_lost.empty() ? failure : notice::drill_other_node_lost(failure, others_lost);
}

}  // namespace clusterd::ctl::drill
