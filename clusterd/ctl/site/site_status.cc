// `clusterctl site status`.
#include "clusterd/ctl/site/site_status.h"

#include <fmt/core.h>

#include <algorithm>

#include "clusterd/base/rfc3339.h"
#include "clusterd/base/units.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/progress_bar.h"
#include "clusterd/ctl/core/table.h"
#include "clusterd/ctl/site/site.h"
#include "clusterd/model/api/site_report.h"
#include "clusterd/notices/site_status.h"

namespace clusterd::ctl {
namespace {

std::string format_open_operation(const Json& plan) {
  const Json& open = plan.at("operation");
  return open.is_null() ? "-" : fmt::format("{} ({})", field(open, "kind"), field(open, "phase"));
}

std::string format_plan_role(const Json& plan) {
  const bool reachable = plan.at("peer_reachable").get<bool>();
  const char* role = plan.at("role") != "owner" ? "standby for"
                     : reachable                ? "replicated to"
                                                : "not replicating to";
  return fmt::format("{} {}{}", role, field(plan, "peer"), reachable ? "" : " (unreachable)");
}

std::string format_plan_test(const Json& plan) {
  if (plan.at("test_state").is_null()) return "see " + field(plan, "peer");
  const Json& last = plan.at("last_test");
  const std::string open = plan.at("test_since").is_null() ? "" : "; a test is open";
  if (last.is_null()) return "never" + open;
  return fmt::format("{}, {}{}", field(last, "outcome"), field(last, "ended"), open);
}

std::string format_replica_detail(const Json& replica) {
  if (!replica.at("reason").is_null()) return field(replica, "reason");
  const auto total = replica.at("transfer").at("total").get<std::uint64_t>();
  const auto done = replica.at("transfer").at("done").get<std::uint64_t>();
  return total == 0 ? "" : format_progress("of " + format_size(total), done, total, 60);
}

std::string format_site_problems(const Json& recovery, bool colour) {
  std::string text;
  const std::string label = colourize("Problem", Colour::red, colour);
  const auto add = [&](const Json& problem, const std::string& prefix = "") {
    if (problem.is_null()) return;
    text += fmt::format("{}: {}{}\n", label, prefix, field(problem, "message"));
  };
  for (const Json& plan : recovery.at("plans")) add(plan.at("blocked_by"));
  for (const Json& site : recovery.at("sites")) {
    add(site.at("reason"));
    for (const Json& refusal : site.at("refused_plans")) add(refusal);
  }
  for (const Json& plan : recovery.at("plans")) {
    const std::string prefix = field(plan, "name") + ": ";
    add(plan.at("reason"));
    if (const Json& open = plan.at("operation"); !open.is_null()) {
      for (const Json& error : open.at("errors")) add(error);
    } else if (const Json& last = plan.at("last_operation"); !last.is_null()) {
      const Json& failure = last.at("failure");
      if (!failure.is_null()) {
        text += fmt::format("Note: {}the last operation, a {}, ended at {}: {}\n", prefix,
                            field(last, "kind"), field(last, "ended"), field(failure, "message"));
      }
    }
    for (const Json& error : plan.at("after_start_errors")) add(error);
    for (const Json& problem : plan.at("problems")) add(problem, prefix);
    add(plan.at("test_reason"));
  }
  return text.empty() ? "" : text + "\n";
}

// Returns the status, with only the plan `name` and its site unless `name` is empty.
std::variant<Json, ControlReply> fetch_site_status(const Options& options,
                                                   const std::string& name) {
  ControlReply reply = send_request(options, GetStatus{});
  if (reply.code != ReplyCode::done) return reply;
  Json status = Json::parse(reply.payload);
  if (name.empty()) return status;
  Json& recovery = status.at("disaster_recovery");
  const std::string declared = join_names(recovery.at("plans"), "name");
  const auto keep = [&](const char* list, const std::string& wanted) {
    std::erase_if(recovery.at(list).get_ref<Json::array_t&>(),
                  [&](const Json& item) { return item.at("name") != wanted; });
  };
  keep("plans", name);
  if (recovery.at("plans").empty()) {
    return ControlReply{ReplyCode::rejected, {notice::ctl_plan_unknown(name, declared)}};
  }
  keep("sites", field(recovery.at("plans").front(), "peer"));
  return status;
}

int show_site_status(const Options& options, const std::string& name) {
  const auto fetched = fetch_site_status(options, name);
  if (const auto* failure = std::get_if<ControlReply>(&fetched)) return finish(options, *failure);
  const Json& status = std::get<Json>(fetched);
  if (options.json) {
    print_json(status.at("disaster_recovery"));
    return 0;
  }
  if (!status.at("cluster").at("synced").get<bool>()) {
    print_text(colourize("This node is not synced", Colour::yellow, options.terminal) +
               ": the following information may be outdated\n");
  }
  print_text(format_disaster_recovery(status.at("disaster_recovery"), options.terminal));
  return 0;
}

}  // namespace

std::string format_disaster_recovery(const Json& recovery, bool colour) {
  Table sites({"SITE", "REACHABLE", "PAIRED UNTIL"});
  for (const Json& site : recovery.at("sites")) {
    sites.add({field(site, "name"), site.at("reachable").get<bool>() ? "yes" : "no",
               field(site, "certificate_expires", "not paired")});
  }
  Table plans({"PLAN", "ROLE", "OTHER SITE", "GENERATION", "STATE", "RPO", "OPERATION", "TEST"});
  Table vms({"VM", "PLAN", "REPLICA", "AGE", "TRAFFIC", "DETAIL"});
  for (const Json& plan : recovery.at("plans")) {
    plans.add({field(plan, "name"),
               field(plan, "role") + (plan.at("blocked_by").is_null() ? "" : ", blocked"),
               field(plan, "peer"), field(plan, "generation"), field(plan, "state"),
               format_duration(duration_field(plan, "rpo_ms").value_or(Duration(0))),
               format_open_operation(plan), format_plan_test(plan)});
    for (const Json& vm : plan.at("vms")) {
      const auto age = duration_field(vm, "age_ms");
      vms.add({field(vm, "name"), field(plan, "name"), field(vm, "state"),
               age ? format_duration(*age) : "-",
               format_size(vm.at("bytes_sent").get<std::uint64_t>()), format_replica_detail(vm)});
    }
  }
  if (sites.empty() && plans.empty()) return "No other site is declared, so no VM is replicated\n";
  return format_site_problems(recovery, colour) + sites.str() + "\n" +
         (plans.empty() ? "This site has no recovery plan\n" : plans.str()) +
         (vms.empty() ? "" : "\n" + vms.str());
}

std::string format_plan_summaries(const Json& status, bool colour) {
  if (!status.contains("disaster_recovery")) return "";
  std::string text;
  for (const Json& plan : status.at("disaster_recovery").at("plans")) {
    const Json& vms = plan.at("vms");
    const auto current = std::count_if(vms.begin(), vms.end(), [](const Json& vm) {
      return vm.at("state") == yaml_value(ReplicaCondition::ok);
    });
    const std::string share = fmt::format("{} of {}", current, count_of(vms.size(), "VM"));
    text += fmt::format(
        "Plan {}: {}, {} within the RPO{}{}. See `clusterctl site status`\n", field(plan, "name"),
        format_plan_role(plan),
        colourize(share, Colour::yellow, colour && !plan.at("protected").get<bool>()),
        plan.at("state") == yaml_value(ReplicaCondition::not_ready) ? ", not ready for a failover"
                                                                    : "",
        plan.at("operation").is_null() ? "" : ", " + format_open_operation(plan));
  }
  return text;
}

std::string format_data_loss(const Json& plan, std::optional<ClusterTime> point) {
  Table table({"VM", "RECOVERY POINT", "AGE", "DETAIL"});
  for (const Json& vm : plan.at("vms")) {
    const std::string name = field(vm, "name");
    const auto newest = parse_time(field(vm, "point_time"));
    const auto oldest = parse_time(field(vm, "oldest_point_time"));
    const Duration age = duration_field(vm, "age_ms").value_or(Duration(0));
    if (!newest && vm.at("state") == yaml_value(ReplicaCondition::unknown)) {
      table.add({name, "unknown", "-", "the receiving node has not reported its points"});
    } else if (!newest) {
      table.add({name, "none", "-", "this VM cannot be recovered"});
    } else if (!point || *point >= *newest) {
      table.add({name, format_time(*newest), format_duration(age), ""});
    } else if (oldest && *oldest > *point) {
      table.add({name, "none", "-", "its oldest point is " + format_time(*oldest)});
    } else {
      table.add({name, "up to " + format_time(*point),
                 "at least " + format_duration(age + (*newest - *point)),
                 "its points until " + format_time(*newest) + " are not used"});
    }
  }
  return table.str() + fmt::format(
                           "\nEach VM loses all that it wrote at {} after its recovery "
                           "point.\n",
                           field(plan, "peer"));
}

std::variant<Json, ControlReply> fetch_plan(const Options& options, const std::string& plan) {
  if (plan.empty()) return ControlReply{ReplyCode::usage, {notice::ctl_plan_unknown(plan, "")}};
  auto fetched = fetch_site_status(options, plan);
  const Json* status = std::get_if<Json>(&fetched);
  if (status == nullptr) return fetched;
  return status->at("disaster_recovery").at("plans").front();
}

Command site_status_command() {
  static std::string plan;
  return {"status",
          "Show the other sites, the recovery plans and the age of each replica",
          {{"plan", &plan, "Show only this recovery plan"}},
          [](const Options& options) { return show_site_status(options, plan); }};
}

}  // namespace clusterd::ctl
