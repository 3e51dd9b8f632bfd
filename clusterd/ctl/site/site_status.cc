// `clusterctl site status`.
#include "clusterd/ctl/site/site_status.h"

#include <fmt/core.h>

#include <algorithm>

#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/progress_bar.h"
#include "clusterd/ctl/core/table.h"
#include "clusterd/ctl/site/site.h"
#include "clusterd/ctl/status/recovery_text.h"
#include "clusterd/notices/plans.h"
#include "clusterd/notices/site_status.h"

namespace clusterd::ctl {
namespace {

std::string format_open_operation(const RecoveryPlanReport& plan) {
  const auto& open = plan.operation;
  return open ? fmt::format("{} ({})", text_of(open->kind), text_of(open->phase)) : "-";
}

std::string format_plan_role(const RecoveryPlanReport& plan) {
  const bool reachable = plan.peer_reachable;
  const char* role = !plan.owner ? "standby for"
                     : reachable ? "replicated to"
                                 : "not replicating to";
  return fmt::format("{} {}{}", role, plan.peer, reachable ? "" : " (unreachable)");
}

std::string format_plan_test(const RecoveryPlanReport& plan) {
  if (!plan.test_state) return "see " + plan.peer;
  const auto& last = plan.last_test;
  const std::string open = plan.test_since ? "; a test is open" : "";
  if (!last) return "never" + open;
  return fmt::format("{}, {}{}", text_of(last->result.outcome), format_time(last->ended), open);
}

std::string format_replica_detail(const ReplicaReport& replica) {
  if (replica.reason) return render(replica.reason);
  const auto [done, total] = replica.transfer;
  return total == 0 ? "" : format_progress("of " + format_size(total), done, total, 60);
}

std::string format_site_problems(const DisasterRecoveryReport& recovery, bool colour) {
  std::string text;
  const std::string label = colourize("Problem", Colour::red, colour);
  const auto add = [&](const std::optional<Notice>& problem, const std::string& prefix = "") {
    if (problem) text += fmt::format("{}: {}{}\n", label, prefix, render(problem));
  };
  for (const RecoveryPlanReport& plan : recovery.plans) add(plan.blocked_by);
  for (const PeerSiteReport& site : recovery.sites) {
    if (site.is_new) {
      text += fmt::format("Note: {}\n", render(site.reason));
    } else {
      add(site.reason);
    }
    for (const Notice& refusal : site.refused_plans) add(refusal);
  }
  for (const RecoveryPlanReport& plan : recovery.plans) {
    const std::string prefix = plan.name + ": ";
    add(plan.reason);
    add(plan.instant_alarm);
    for (const ReplicaReport& vm : plan.vms) add(vm.check_alarm);
    if (plan.operation) {
      for (const Notice& error : plan.operation->errors) add(error);
    } else if (const auto& last = plan.last_operation; last && last->failure) {
      text += fmt::format("Note: {}the last operation, a {}, ended at {}: {}\n", prefix,
                          text_of(last->kind), format_time(last->ended), render(last->failure));
    }
    for (const Notice& error : plan.after_start_errors) add(error);
    for (const Notice& problem : plan.problems) {
      // The table shows the progress of a first copy.
      const bool copies = plan.state == ReplicaCondition::copying;
      if (!copies || !problem.contains(notice::plan_vm_without_point)) add(problem, prefix);
    }
    add(plan.test_reason);
  }
  return text.empty() ? "" : text + "\n";
}

// Returns the status, with only the plan `name` and its site unless `name` is empty.
std::variant<StatusReport, ControlReply> fetch_site_status(const Options& options,
                                                           const std::string& name) {
  auto fetched = fetch_status(options);
  auto* status = std::get_if<StatusReport>(&fetched);
  if (status == nullptr || name.empty()) return fetched;
  DisasterRecoveryReport& recovery = status->disaster_recovery;
  const std::string declared = joined(names_in(recovery.plans));
  std::erase_if(recovery.plans, [&](const auto& plan) { return plan.name != name; });
  if (recovery.plans.empty()) {
    return ControlReply{ReplyCode::rejected, {notice::ctl_plan_unknown(name, declared)}};
  }
  const std::string& peer = recovery.plans.front().peer;
  std::erase_if(recovery.sites, [&](const auto& site) { return site.name != peer; });
  return fetched;
}

int show_site_status(const Options& options, const std::string& name) {
  const auto fetched = fetch_site_status(options, name);
  if (const auto* failure = std::get_if<ControlReply>(&fetched)) return finish(options, *failure);
  const auto& status = std::get<StatusReport>(fetched);
  if (options.json) {
    print_json(json_of(status.disaster_recovery));
    return 0;
  }
  print_text(format_recoveries(status, options.terminal));
  print_text(format_disaster_recovery(status.disaster_recovery, options.terminal));
  return 0;
}

}  // namespace

std::string format_disaster_recovery(const DisasterRecoveryReport& recovery, bool colour) {
  Table sites({"SITE", "REACHABLE", "PAIRED UNTIL"});
  for (const PeerSiteReport& site : recovery.sites) {
    // Only an outdated node has no reason for a site that it does not report as reachable.
    const char* otherwise = site.reason ? "no" : "unknown";
    sites.add({site.name, site.reachable ? "yes" : otherwise,
               site.certificate_expires ? format_time(*site.certificate_expires) : "not paired"});
  }
  Table plans({"PLAN", "ROLE", "OTHER SITE", "GENERATION", "STATE", "RPO", "OPERATION", "TEST"});
  Table vms({"VM", "PLAN", "REPLICA", "AGE", "TRAFFIC", "DETAIL"});
  std::string instants;
  for (const RecoveryPlanReport& plan : recovery.plans) {
    if (plan.instant) {
      instants += fmt::format("The VMs of {} share the instant {}\n", plan.name,
                              format_time(*plan.instant));
    }
    const std::string role = plan.owner ? "owner" : "standby";
    plans.add({plan.name, role + (plan.blocked_by ? ", blocked" : ""), plan.peer,
               std::to_string(plan.generation), text_of(plan.state), format_duration(plan.rpo),
               format_open_operation(plan), format_plan_test(plan)});
    for (const ReplicaReport& vm : plan.vms) {
      vms.add({vm.vm, plan.name, text_of(vm.state), vm.age ? format_duration(*vm.age) : "-",
               format_size(vm.bytes), format_replica_detail(vm)});
    }
  }
  if (sites.empty() && plans.empty()) return "No other site is declared, so no VM is replicated\n";
  return format_site_problems(recovery, colour) + sites.str() + "\n" +
         (plans.empty() ? "This site has no recovery plan\n" : plans.str()) +
         (vms.empty() ? "" : "\n" + vms.str()) + (instants.empty() ? "" : "\n" + instants);
}

std::string format_plan_summaries(const StatusReport& status, bool colour) {
  std::string text;
  for (const PeerSiteReport& site : status.disaster_recovery.sites) {
    if (site.is_new) text += colourize(render(site.reason), Colour::yellow, colour) + "\n";
  }
  for (const RecoveryPlanReport& plan : status.disaster_recovery.plans) {
    if (!status.synced) {
      text += fmt::format("Plan {}: unknown. See `clusterctl site status`\n", plan.name);
      continue;
    }
    const auto current = std::ranges::count(plan.vms, ReplicaCondition::ok, &ReplicaReport::state);
    const std::string share = fmt::format("{} of {}", current, count_of(plan.vms.size(), "VM"));
    text +=
        fmt::format("Plan {}: {}, {} within the RPO{}{}. See `clusterctl site status`\n", plan.name,
                    format_plan_role(plan),
                    colourize(share, Colour::yellow, colour && plan.state != ReplicaCondition::ok),
                    plan.state == ReplicaCondition::not_ready ? ", not ready for a failover"
                    : plan.state == ReplicaCondition::copying ? ", first copy in progress"
                                                              : "",
                    plan.operation ? ", " + format_open_operation(plan) : "");
  }
  return text;
}

std::string format_newest_disks(const RecoveryPlanReport& plan) {
  Table table({"VM", "NEWEST POINT", "DISKS", "DETAIL"});
  for (const ReplicaReport& vm : plan.vms) {
    if (!vm.newest || vm.disks.empty()) continue;
    std::string detail;
    if (!vm.omitted.empty()) detail = "starts without the declared " + joined(vm.omitted);
    if (vm.complete && vm.complete != vm.newest) {
      add_to_list(detail, "the last complete point is " + format_time(*vm.complete));
    }
    table.add({vm.vm, format_time(*vm.newest), format_point_disks(vm.disks), detail});
  }
  return table.empty() ? "" : table.str() + "\n";
}

std::string format_data_loss(const RecoveryPlanReport& plan, std::optional<ClusterTime> point) {
  Table table({"VM", "RECOVERY POINT", "AGE", "DETAIL"});
  for (const ReplicaReport& vm : plan.vms) {
    const Duration age = vm.age.value_or(Duration(0));
    if (!vm.age && vm.state == ReplicaCondition::unknown) {
      table.add({vm.vm, "unknown", "-", "the receiving node has not reported its points"});
    } else if (!vm.newest) {
      table.add({vm.vm, "none", "-", "this VM cannot be recovered"});
    } else if (!point || *point >= *vm.newest) {
      table.add({vm.vm, format_time(*vm.newest), format_duration(age), ""});
    } else if (vm.oldest && *vm.oldest > *point) {
      table.add({vm.vm, "none", "-", "its oldest point is " + format_time(*vm.oldest)});
    } else if (point == plan.instant) {
      table.add({vm.vm, format_time(*point), format_duration(age + (*vm.newest - *point)),
                 "the shared instant; --newest would use " + format_time(*vm.newest)});
    } else {
      table.add({vm.vm, "up to " + format_time(*point),
                 "at least " + format_duration(age + (*vm.newest - *point)),
                 "its points until " + format_time(*vm.newest) + " are not used"});
    }
  }
  std::string disks = format_newest_disks(plan);
  if (point && !disks.empty()) {
    disks += fmt::format("An earlier point can have other disks. See: clusterctl site points {}\n",
                         plan.name);
  }
  return fmt::format("{}\n{}Each VM loses all that it wrote at {} after its recovery point.\n",
                     table.str(), disks, plan.peer);
}

std::variant<RecoveryPlanReport, ControlReply> fetch_plan(const Options& options,
                                                          const std::string& plan) {
  if (plan.empty()) return ControlReply{ReplyCode::usage, {notice::ctl_plan_unknown(plan, "")}};
  const auto fetched = fetch_site_status(options, plan);
  if (const auto* failure = std::get_if<ControlReply>(&fetched)) return *failure;
  return std::get<StatusReport>(fetched).disaster_recovery.plans.front();
}

Command site_status_command() {
  static std::string plan;
  return {"status",
          "Show the other sites, the recovery plans and the age of each replica",
          {{"plan", &plan, "Show only this recovery plan"}},
          [](const Options& options) { return show_site_status(options, plan); }};
}

}  // namespace clusterd::ctl
