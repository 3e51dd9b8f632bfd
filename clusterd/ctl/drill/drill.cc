#include "clusterd/ctl/drill/drill.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>

#include "clusterd/base/rfc3339.h"
#include "clusterd/base/text.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/new_file.h"
#include "clusterd/ctl/core/random_uuid.h"
#include "clusterd/ctl/drill/clean_up.h"
#include "clusterd/ctl/drill/drill_report.h"
#include "clusterd/ctl/drill/fence_steps.h"
#include "clusterd/ctl/drill/vm_steps.h"
#include "clusterd/ctl/setup/setup_plan.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/ctl_drill.h"
#include "clusterd/notices/ctl_operator.h"
#include "clusterd/notices/drill.h"
#include "clusterd/os/file.h"
#include "clusterd/os/wall_clock.h"

namespace clusterd::ctl::drill {
namespace {

constexpr const char* kReportDirectory = "/var/lib/clusterd/drills";

struct DrillArguments {
  DrillSetup setup;
  std::string fence;
  std::set<std::string> by;
  bool spend_reserve = false;
  bool fault_tolerance = false;
  std::string report;
  bool scheduled = false;
  bool clean_up = false;
};

ControlReply rejection(Notice cause) {
  return {ReplyCode::rejected, {std::move(cause)}};
}

// Cleans up after the drill in the status, unless that is still running.
ControlReply remove_remains(const Options& options, const DrillReport& drill) {
  if (!drill.run) return {ReplyCode::done, {notice::drill_no_remains()}};
  const std::string name = canary_name(drill.run->canary);
  if (!drill.abandoned) return rejection(notice::drill_in_progress(name, drill.run->by));
  DrillSession session(options, drill.run->canary);
  if (ControlReply taken = session.acquire(RenewDrill{}); taken.code != ReplyCode::done)
    return taken;
  const StepOutcome outcome = clean_up(session);
  const bool is_clean = outcome.state == StepState::passed;
  session.begin_clean_up();
  const Failure unrecorded = session.send(EndDrill{.is_clean = is_clean});
  if (!is_clean) return rejection(notice::drill_not_clean(outcome.detail));
  if (unrecorded) return rejection(*unrecorded);
  ControlReply reply{ReplyCode::done, {notice::drill_remains_removed(name)}};
  if (outcome.detail != notice::drill_cleaned_up) reply.notices.push_back(outcome.detail);
  return reply;
}

class Drill {
 public:
  Drill(const Options& options, const DrillArguments& given, const DrillHosts& hosts,
        const DrillPlan& plan, StatusReport status)
      : options_(options), given_(given), hosts_(hosts), plan_(plan) {
    summary_ = {.began = wall_now(), .node = hosts.self(), .status = std::move(status)};
  }

  int run() {
    if (const Failure invalid = plan_fence()) return reject(options_, *invalid);
    identify_devices();
    if (const Failure obstacle = confirm_fence()) return reject(options_, *obstacle);
    DrillSession session(options_, VmId{random_uuid()});
    const ControlReply begun = session.acquire(BeginDrill{given_.scheduled});
    if (begun.code != ReplyCode::done) return finish(options_, begun);
    record_identities(session);
    for (const NodeReport& node : summary_.status.nodes) {
      if (std::ranges::count(plan_.skipped, node.name) == 0) continue;
      session.step("check", node.name,
                   [&] { return skipped(notice::drill_node_skipped(text_of(node.state))); });
    }
    for (const std::string& node : plan_.without_copy) {
      session.step("check", node,
                   [&] { return skipped(notice::drill_node_lacks_copy(node, plan_.storage)); });
    }
    Canary canary(session, hosts_, plan_);
    run_vm_steps(session, canary, plan_, hosts_.self());
    if (fence_) run_fence_steps(session, canary, *fence_);
    // A signal that has arrived ends the process with the session, after this output.
    return conclude(session);
  }

 private:
  struct Identity {
    std::string node;
    std::string device;
    StepOutcome outcome;
    bool was_swapped = false;  // in the last drill
  };

  Failure plan_fence() {
    const std::string& node = given_.fence;
    if (node.empty()) return std::nullopt;
    if (node == hosts_.self()) {
      return notice::drill_fence_rejected(node, notice::drill_fence_own_node());
    }
    if (std::ranges::count(plan_.without_copy, node) != 0) {
      return notice::drill_node_lacks_copy(node, plan_.storage);
    }
    if (std::ranges::count(plan_.nodes, node) == 0) {
      const auto& selected = given_.setup.nodes;
      const bool is_selected = selected.empty() || selected.contains(node);
      return (is_selected ? notice::drill_node_unusable : notice::drill_fence_needs_nodes)(node);
    }
    if (plan_.nodes.size() < 2) return notice::drill_fence_needs_nodes(node);
    const NodeDeclaration& declared = hosts_.config().nodes.at(node);
    const auto methods = fence_methods(node, declared, given_.by);
    if (const auto* invalid = std::get_if<Notice>(&methods)) return *invalid;
    fence_ = {.node = node,
              .methods = std::get<std::vector<FenceMethod>>(methods),
              .fallback = declared.fencing.empty() ? FenceMethod{} : declared.fencing.front(),
              .needs_watchdog = given_.by.contains("watchdog"),
              .risk = {.spends_reserve = given_.spend_reserve}};
    const NodeReport* report = setup::status_of_node(summary_.status, node);
    if (report == nullptr || report->kind == NodeKind::voter) return std::nullopt;
    if (fence_->needs_watchdog) {
      return notice::drill_fence_rejected(node, notice::drill_satellite_has_no_watchdog());
    }
    std::erase(fence_->methods, FenceMethod{});  // the empty method is the watchdog
    if (fence_->methods.empty()) return notice::drill_no_fence_method(node);
    return std::nullopt;
  }

  // A device may belong to a node that is not tested, so all online nodes are compared.
  void identify_devices() {
    std::vector<std::string> online;
    for (const NodeReport& node : summary_.status.nodes) {
      const bool is_up = node.state == NodeStatus::online || node.state == NodeStatus::maintenance;
      if (is_up && node.role != NodeRole::quorum) online.push_back(node.name);
    }
    summary_.hosts = hosts_.inspect(online);
    for (const NodeReport& node : summary_.status.nodes) {
      if (std::ranges::count(plan_.nodes, node.name) == 0) continue;
      for (const NodeReport::Device& device : node.fence_devices) {
        if (!hosts_.config().fence_devices.contains(device.name)) continue;
        identities_.push_back({node.name, device.name,
                               hosts_.identify(node.name, device.name, summary_.hosts),
                               device.proof.failure == notice::drill_device_swapped});
      }
    }
  }

  // A swapped device makes the drill fail before any fence, so there is nothing to confirm.
  Failure confirm_fence() {
    const auto is_swapped = [](const Identity& one) {
      return one.outcome.state == StepState::failed;
    };
    if (!fence_ || std::ranges::any_of(identities_, is_swapped)) return std::nullopt;
    for (const FenceMethod& method : fence_->methods) {
      for (const std::string& device : method.empty() ? fence_->fallback : method) {
        const auto is_proof = [&](const Identity& one) {
          return one.node == fence_->node && one.device == device &&
                 one.outcome.state == StepState::passed;
        };
        if (std::ranges::none_of(identities_, is_proof)) fence_->risk.unidentified.insert(device);
      }
    }
    if (Failure obstacle = fence_obstacle(options_, *fence_, "")) return obstacle;
    std::vector<Notice> warnings{notice::drill_fence_warning(fence_->node)};
    if (const auto& unidentified = fence_->risk.unidentified; !unidentified.empty()) {
      warnings.push_back(notice::drill_identity_warning(unidentified));
    }
    for (const Notice& warning : warnings) {
      options_.json ? print_progress(options_, warning) : print_error(render(warning) + ".");
    }
    if (ask_to_confirm(options_, "Continue?", fence_->node)) return std::nullopt;
    return notice::drill_not_confirmed(fence_->node);
  }

  void record_identities(DrillSession& session) const {
    for (const Identity& one : identities_) {
      if (!session.step("identify", one.device, [&] { return one.outcome; })) return;
      const bool is_swapped = one.outcome.state == StepState::failed;
      if (!is_swapped && !(one.was_swapped && one.outcome.state == StepState::passed)) continue;
      session.record_proof({one.node, ProvenPart::device, one.device,
                            is_swapped ? Failure(one.outcome.detail) : Failure(), false});
    }
  }

  int conclude(DrillSession& session) {
    const Failure stop = session.stop_reason();
    const Failure failure = session.first_failure();
    const auto latest = fetch_status(session.options());  // with the canary
    const auto* status = std::get_if<StatusReport>(&latest);
    summary_.nfs_locks = nfs_forecasts(status != nullptr ? *status : summary_.status);
    session.begin_clean_up();
    const auto cleaned = session.step("clean up", "", [&] { return clean_up(session); });
    const bool is_clean = cleaned && cleaned->state == StepState::passed;
    EndDrill end{.is_clean = is_clean};
    if (failure || !stop) end.result = DrillResult{given_.setup, failure};
    const Failure unrecorded = session.is_taken_over() ? Failure() : session.send(end);
    summary_.steps = session.results();
    summary_.result =
        failure ? notice::drill_failed(*failure) : stop.value_or(notice::drill_passed());
    const bool has_passed = !failure && !stop && is_clean && !unrecorded;
    ControlReply reply{has_passed ? ReplyCode::done : ReplyCode::rejected, {summary_.result}};
    if (cleaned && !is_clean) reply.notices.push_back(notice::drill_not_clean(cleaned->detail));
    if (unrecorded) reply.notices.push_back(*unrecorded);
    if (has_passed) add_omissions(reply);
    reply.notices.insert(reply.notices.end(), summary_.nfs_locks.begin(), summary_.nfs_locks.end());
    Json details = drill_details(summary_);
    write_report(reply, details);
    return finish(options_, reply, details);
  }

  void add_omissions(ControlReply& reply) const {
    std::vector<std::string> omitted;
    for (const StepResult& one : summary_.steps) {
      if (one.outcome.state != StepState::skipped) continue;
      omitted.push_back(one.step + (one.subject.empty() ? "" : " " + one.subject));
    }
    if (!omitted.empty()) reply.notices.push_back(notice::drill_not_proven(omitted));
    if (!fence_) reply.notices.push_back(notice::drill_fence_not_tested());
  }

  void write_report(ControlReply& reply, Json& details) const {
    std::string path = given_.report;
    Status written = ok_status();
    if (path.empty()) {
      std::string time = format_time(summary_.began).substr(0, sizeof "2026-12-17T03:12:07" - 1);
      std::erase(time, ':');
      path = std::string(kReportDirectory) + "/" + time + "Z.md";
      written = create_private_directory(kReportDirectory);
    }
    if (written) written = write_new_file(path, format_drill_report(summary_));
    if (written) {
      details["report"] = path;
      return reply.notices.push_back(notice::drill_report_written(path));
    }
    reply.code = ReplyCode::rejected;
    reply.notices.push_back(notice::ctl_write_failed(written.error().message));
  }

  const Options& options_;
  const DrillArguments& given_;
  const DrillHosts& hosts_;
  const DrillPlan& plan_;
  DrillSummary summary_;
  std::optional<FenceOrder> fence_;
  std::vector<Identity> identities_;
};

// Returns why no drill can begin on this host now.
Failure start_obstacle(const StatusReport& status, const DrillArguments& given) {
  std::error_code error;
  if (::geteuid() != 0) return notice::drill_needs_host();
  if (!std::filesystem::exists(canary_image(), error)) {
    return notice::drill_needs_image(canary_image());
  }
  if (!given.report.empty() && std::filesystem::exists(given.report, error)) {
    return notice::ctl_write_failed(given.report + " exists already");
  }
  if (status.blocked_by) return notice::drill_cluster_blocked(*status.blocked_by);
  if (!status.synced) return notice::ctl_wait_state_outdated();
  return std::nullopt;
}

// A backup, a restore and the deletion each process the whole LUN. At 100 MB/s, the largest one
// takes three minutes for each.
Failure lun_obstacle(const Configuration& config, const DrillPlan& plan) {
  constexpr std::uint64_t kLargestLun = std::uint64_t{16} << 30;
  if (plan.lun.empty()) return std::nullopt;
  const std::string lun = VolumeName{plan.storage, plan.lun}.str();
  const std::string& path = config.storage.at(plan.storage).luns.at(plan.lun);
  const auto device = File::open(path, O_RDONLY | O_NONBLOCK);
  if (!device) return notice::drill_lun_unreadable(lun, device.error().message);
  const off_t end = ::lseek(device.value().descriptor(), 0, SEEK_END);
  if (end < 0) return notice::drill_lun_unreadable(lun, system_error(path, errno).message);
  const auto size = static_cast<std::uint64_t>(end);
  if (size <= kLargestLun) return std::nullopt;
  return notice::drill_lun_too_large(lun, Bytes{size}, Bytes{kLargestLun});
}

int begin_drill(const Options& options, const DrillArguments& given) {
  auto fetched = fetch_status(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return finish(options, *failed);
  auto& status = std::get<StatusReport>(fetched);
  if (const Failure obstacle = start_obstacle(status, given)) return reject(options, *obstacle);
  const auto stored = fetch_configuration(options);
  if (const auto* failed = std::get_if<ControlReply>(&stored)) return finish(options, *failed);
  const auto storage = fetch_storage(options);
  if (const auto* failed = std::get_if<ControlReply>(&storage)) return finish(options, *failed);
  const DrillHosts hosts(std::get<Configuration>(stored),
                         std::get<StorageReport>(storage).hosts.node);
  const auto planned = plan_drill(hosts.config(), status, std::get<StorageReport>(storage).volumes,
                                  given.setup, hosts.self());
  if (const auto* invalid = std::get_if<Notice>(&planned)) return reject(options, *invalid);
  DrillPlan plan = std::get<DrillPlan>(planned);
  plan.fault_tolerance = plan.fault_tolerance || given.fault_tolerance;
  if (const Failure unusable = lun_obstacle(hosts.config(), plan))
    return reject(options, *unusable);
  return Drill(options, given, hosts, plan, std::move(status)).run();
}

int run_drill(const Options& options, DrillArguments given) {
  if (const auto obstacle = setup::reject_on_satellite()) return reject(options, *obstacle);
  const auto fetched = fetch_status(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return finish(options, *failed);
  const DrillReport& drill = std::get<StatusReport>(fetched).drill;
  if (drill.run || given.clean_up) {
    const ControlReply cleaned = remove_remains(options, drill);
    if (given.clean_up || cleaned.code != ReplyCode::done) return finish(options, cleaned);
    for (const Notice& line : cleaned.notices) print_progress(options, line);
  }
  if (given.scheduled && !drill.due) {
    return finish(options, {ReplyCode::done, {notice::drill_not_due()}});
  }
  if (given.scheduled && drill.last) given.setup = drill.last->setup;
  return begin_drill(options, given);
}

}  // namespace
}  // namespace clusterd::ctl::drill

namespace clusterd::ctl {

Commands drill_commands() {
  static drill::DrillArguments given;
  const std::vector<std::string> choices{"--node",  "--storage", "--network",        "--repository",
                                         "--fence", "--report",  "--fault-tolerance"};
  return {{"drill",
           "Prove starts, migrations, backups and fencing on these hosts, with a canary VM",
           {{"--node", &given.setup.nodes, "Test only this node (repeatable; default: all)"},
            {"--storage", &given.setup.storage,
             "Storage for the canary's disk (default: the one that most VMs use), or STORAGE/LUN "
             "for a free LUN, which is erased"},
            {"--network", &given.setup.networks,
             "BRIDGE[,vlan=NUMBER][,openvswitch=true] or `none` (repeatable; default: those of "
             "the VMs)"},
            {"--repository", &given.setup.repository,
             "Repository for the backup (default: the one that most VMs use)"},
            {"--fault-tolerance", &given.fault_tolerance,
             "Also test a takeover by a secondary (default: if a VM has one)"},
            {"--fence", &given.fence, "Also drain this node, and really fence it"},
            {.name = "--by",
             .target = &given.by,
             .help = "Fence with the level of this device, or with `watchdog` (repeatable; "
                     "default: the first level and the watchdog)",
             .needs = "--fence"},
            {.name = "--spend-reserve",
             .target = &given.spend_reserve,
             .help = "Fence even if the cluster meanwhile tolerates too few further failures",
             .needs = "--fence"},
            {"--report", &given.report,
             "New file for the report (default: one in /var/lib/clusterd/drills)"},
            {.name = "--clean-up",
             .target = &given.clean_up,
             .help = "Only remove what a killed drill has left",
             .excludes = choices},
            {.name = "--scheduled",
             .target = &given.scheduled,
             .help = "Repeat the last drill without its fence if one is due, as "
                     "clusterd-drill.service does",
             .excludes = choices}},
           [](const Options& options) { return drill::run_drill(options, given); }}};
}

}  // namespace clusterd::ctl
