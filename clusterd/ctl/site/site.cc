// `clusterctl site`, and its subcommands that change the owner or the direction of a plan.
#include "clusterd/ctl/site/site.h"

#include <fmt/core.h>

#include <set>
#include <vector>

#include "clusterd/base/text.h"
#include "clusterd/codec/json_notice.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/reached.h"
#include "clusterd/ctl/site/site_status.h"
#include "clusterd/ctl/vm/lost_snapshots.h"
#include "clusterd/notices/ctl_operator.h"
#include "clusterd/notices/site_operations.h"
#include "clusterd/notices/site_status.h"

namespace clusterd::ctl {
namespace {

// Only one command runs, so the subcommands share the storage of their arguments.
SiteCommand site_request;

// Returns the names of the VMs whose disks a reprotect at this site would overwrite.
std::string diverged_vms(const RecoveryPlanReport& plan) {
  std::string names;
  for (const ReplicaReport& vm : plan.vms) {
    if (vm.state == ReplicaCondition::diverged) add_to_list(names, vm.vm);
  }
  return names;
}

// Describes a failover or a resume at a site that is not cleared.
std::string describe_claim(const SiteCommand& request, const RecoveryPlanReport& plan) {
  const std::string& peer = plan.peer;
  const bool from_replicas = request.kind == SiteOpKind::failover && !plan.owner;
  const auto point = request.point || request.newest ? request.point : plan.instant;
  const std::string text =
      from_replicas ? format_data_loss(plan, point)
                    : fmt::format(
                          "The VMs start from this site's disks. If {} has taken the plan "
                          "over, they lack all that was written there.\n",
                          peer);
  if (!plan.peer_reachable) return text;
  return text + fmt::format(
                    "Site {} was in contact a few seconds ago. The operation is rejected if "
                    "it responds again.\n",
                    peer);
}

// Returns what the operation would do and destroy. It is empty if the command only follows an
// operation that an earlier command has begun.
std::string describe_consequences(const SiteCommand& request, const RecoveryPlanReport& plan) {
  using enum SiteOpKind;
  if (request.kind == failover || request.kind == resume) {
    return plan.cleared ? "" : describe_claim(request, plan);
  }
  if (plan.operation || plan.owner != (request.kind == switchover)) return "";
  const std::string& peer = plan.peer;
  std::string vms;
  for (const ReplicaReport& vm : plan.vms) add_to_list(vms, vm.vm);
  if (plan.owner) return fmt::format("Stop here, and start at {} with all data: {}\n", peer, vms);
  std::string text;
  if (const std::string diverged = diverged_vms(plan); !diverged.empty()) {
    text = fmt::format(
        "Overwrite this site's disks with those of {0}: {1}\nAll writes that never "
        "reached {0} are lost, unless you copy these disks first.\n",
        peer, diverged);
  }
  if (request.kind != failback) return text;
  return text + fmt::format("Stop at {}, and start here with all data: {}\n", peer, vms);
}

bool may_overwrite_disks(SiteOpKind kind) {
  return kind == SiteOpKind::reprotect || kind == SiteOpKind::failback;
}

// Asks for the confirmation that the request lacks, and adds it. If the operator does not give it,
// the daemon rejects the request and names the missing option.
void ask_for_confirmation(const Options& options, const RecoveryPlanReport& plan,
                          SiteCommand& request) {
  const SiteOpKind kind = request.kind;
  if (kind == SiteOpKind::failover || kind == SiteOpKind::resume) {
    if (!request.confirm_down.empty() || plan.cleared) return;
    if (request.use_old_disks && plan.blocked_by == notice::plan_disputed) return;
    request.confirm_down =
        prompt(options, fmt::format("If a host of {0} is still running, the VMs will run twice.\n"
                                    "Type {0} to confirm that all of its hosts are off: ",
                                    plan.peer));
  } else if (may_overwrite_disks(kind)) {
    if (request.overwrite || plan.owner || diverged_vms(plan).empty()) return;
    request.overwrite = ask_to_confirm(options, "Overwrite these disks?", request.plan);
  }
}

// Names the snapshots of the disks that become replicas here. Returns a reply if the operator does
// not agree. A reprotect and a failback have a confirmation already, because they overwrite disks.
std::optional<ControlReply> confirm_lost_snapshots(const Options& options,
                                                   const RecoveryPlanReport& plan,
                                                   const SiteCommand& request) {
  const bool hands_over = request.kind == SiteOpKind::switchover && plan.owner && !plan.operation;
  std::set<std::string> vms;
  for (const ReplicaReport& vm : plan.vms) {
    const bool is_overwritten =
        may_overwrite_disks(request.kind) && vm.state == ReplicaCondition::diverged;
    if (hands_over || is_overwritten) vms.insert(vm.vm);
  }
  if (vms.empty()) return std::nullopt;
  auto fetched = fetch_lost_snapshots(options, vms);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return *failed;
  auto& lost = std::get<std::vector<Notice>>(fetched);
  for (const Notice& notice : lost) {
    if (!options.json) print_text(render(notice) + "\n");
  }
  if (lost.empty() || !hands_over || request.dry_run || ask_to_confirm(options, "Continue?")) {
    return std::nullopt;
  }
  lost.push_back(notice::ctl_not_confirmed());
  return ControlReply{ReplyCode::rejected, std::move(lost)};
}

int run_site_operation(const Options& options, SiteCommand request) {
  const auto fetched = fetch_plan(options, request.plan);
  if (const auto* failure = std::get_if<ControlReply>(&fetched)) return finish(options, *failure);
  const auto& plan = std::get<RecoveryPlanReport>(fetched);
  const Json details{{"plan", json_of(plan)}};
  // The operator is not asked to confirm an operation that would be rejected anyway.
  SiteCommand trial = request;
  trial.dry_run = true;
  const ControlReply checked = send_request(options, trial);
  if (checked.code != ReplyCode::done) return finish(options, checked, details);
  if (is_already_reached(options, trial, {ReplyCode::rejected, checked.notices})) {
    return finish(options, checked, details);
  }
  if (!options.json) print_text(describe_consequences(request, plan));
  if (const auto refusal = confirm_lost_snapshots(options, plan, request)) {
    return finish(options, *refusal, details);
  }
  if (request.dry_run) return finish(options, checked, details);
  // The checks add the differences between the guests' disks and those with which they would start.
  std::vector<Notice> differences;
  if (!checked.notices.empty())
    differences.assign(checked.notices.begin() + 1, checked.notices.end());
  if (!differences.empty() && !options.json) {
    for (const Notice& difference : differences) print_text(render(difference) + "\n");
    request.accept_disks = ask_to_confirm(options, "Start the VMs with those disks?");
    // The daemon would let a failover proceed onto a larger device.
    if (!request.accept_disks && options.terminal) {
      const ControlReply declined{ReplyCode::rejected,
                                  {notice::plan_disks_unconfirmed(differences.back())}};
      return finish(options, declined, details);
    }
  }
  if (!options.json) ask_for_confirmation(options, plan, request);
  ControlReply reply = follow_site_operation(options, request);
  if (options.json)
    reply.notices.insert(reply.notices.end(), differences.begin(), differences.end());
  return finish(options, reply, details);
}

// `arguments` fill in `site_request`.
Command operation_command(const char* name, SiteOpKind kind, const char* help,
                          std::vector<Argument> arguments = {}) {
  arguments.insert(arguments.begin(), plan_argument(site_request.plan));
  arguments.push_back(
      {"--dry-run", &site_request.dry_run, "Run the checks and show the consequences only"});
  return {name, help, std::move(arguments), [kind](const Options& options) {
            site_request.kind = kind;
            site_request.overwrite = options.yes && may_overwrite_disks(kind);
            site_request.accept_disks = options.yes;
            return run_site_operation(options, site_request);
          }};
}

Commands operation_commands() {
  using Kind = SiteOpKind;
  SiteCommand& request = site_request;
  const Argument down{"--confirm-down", &request.confirm_down,
                      "Name the other site to confirm that all of its hosts are off"};
  const Argument force{"--force", &request.force, "Proceed although a replica is late or failing"};
  return {
      operation_command("switchover", Kind::switchover,
                        "Move a plan's VMs to the other site without losing data", {force}),
      operation_command("failover", Kind::failover,
                        "Start a plan's VMs here after the loss of the other site",
                        {{"--point", &request.point,
                          "Use the newest recovery points that are not later than this"},
                         {"--newest", &request.newest,
                          "Use the newest point of each VM instead of their shared instant"},
                         down}),
      operation_command("resume", Kind::resume,
                        "Start a plan's VMs although the other site cannot confirm the owner",
                        {down,
                         {"--use-old-disks", &request.use_old_disks,
                          "Take the plan back, and give up all that the other site has written"}}),
      operation_command("reprotect", Kind::reprotect,
                        "Turn this site's diverged disks into replicas of the owner's"),
      operation_command("failback", Kind::failback,
                        "Reprotect, and then move a plan's VMs back to this site", {force}),
      operation_command("cancel", Kind::cancel, "Cancel the open operation of a plan")};
}

}  // namespace

Argument plan_argument(std::string& target) {
  return {.name = "plan", .target = &target, .help = "Name of the recovery plan", .required = true};
}

ControlReply follow_site_operation(const Options& options, const ControlRequest& request) {
  std::set<std::string> shown;  // the daemon repeats its progress
  ControlReply reply = send_request(options, request, [&](const ControlReply& progress) {
    if (options.json || options.quiet) return;
    std::set<std::string> lines;
    for (const Json& step : notice_json(progress.notices)) {
      // A phase lists no VMs during the moment before the next one begins.
      const Json& args = step.at("args");
      if (args.contains("vms") && field(args, "vms").empty()) continue;
      const std::string line = field(step, "message");
      if (lines.insert(line).second && !shown.contains(line)) print_error(line);
    }
    shown = std::move(lines);
  });
  if (reply.code == ReplyCode::unknown) {
    reply.notices.push_back(notice::ctl_site_operation_detached());
  }
  return reply;
}

Commands site_commands() {
  Commands site{site_status_command(), site_points_command(), site_check_command()};
  for (const auto define : {site_test_commands, operation_commands, site_pairing_commands}) {
    for (Command& command : define()) site.push_back(std::move(command));
  }
  return {{.name = "site",
           .help = "Replicate VMs to another site, and recover them there",
           .subcommands = site}};
}

}  // namespace clusterd::ctl
