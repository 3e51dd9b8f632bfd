#include "clusterd/ctl/vm/snapshot.h"

#include <array>
#include <chrono>
#include <ctime>

#include "clusterd/base/rfc3339.h"
#include "clusterd/base/serialize.h"
#include "clusterd/base/text.h"
#include "clusterd/ctl/cluster/operator_commands.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/progress_bar.h"
#include "clusterd/ctl/core/table.h"
#include "clusterd/ctl/core/vm_queries.h"
#include "clusterd/ctl/vm/vm_batch.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/ctl_operator.h"
#include "clusterd/notices/ctl_vm.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/snapshots.h"
#include "clusterd/notices/vm_selectors.h"

namespace clusterd::ctl {
namespace {

struct SnapshotArguments {
  SnapshotCommand request;
  bool no_wait = false;
  std::set<std::string> selected;  // the VMs to list; empty: all
};
SnapshotArguments given_snapshot;

const char* consistency_of(const DiskSnapshot& snapshot) {
  if (!snapshot.complete) return "-";
  return !snapshot.running ? "stopped" : snapshot.quiesced ? "quiesced" : "crash";
}

int list_snapshots(const Options& options) {
  auto fetched = fetch_snapshots(options, given_snapshot.request.vm);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return finish(options, *failed);
  auto& report = std::get<SnapshotListReport>(fetched);
  std::erase_if(report.snapshots, [](const SnapshotReport& one) {
    return !given_snapshot.selected.empty() && !given_snapshot.selected.contains(one.vm);
  });
  if (options.json) {
    print_json_text(to_json(report));
    return 0;
  }
  Table table({"VM", "SNAPSHOT", "TIME", "STATE", "CONSISTENCY", "BY", "DESCRIPTION"});
  std::string problems;
  for (const auto& [vm, snapshot, state, reason, later, reverted] : report.snapshots) {
    table.add({vm, snapshot.name, format_time(snapshot.date), std::string(yaml_value(state)),
               consistency_of(snapshot), or_dash(snapshot.by), or_dash(snapshot.description)});
    if (state != SnapshotStatus::unusable) continue;
    problems += "\n" + render(notice::snapshot_not_ready(vm, snapshot.name, reason));
  }
  print_text(table.empty() ? render(notice::snapshots_none()) + "\n"
                           : table.str() + problems + (problems.empty() ? "" : "\n"));
  return 0;
}

ControlReply send_snapshot_command(const Options& options, SnapshotAction action) {
  SnapshotCommand request = given_snapshot.request;
  request.action = action;
  request.wait = !given_snapshot.no_wait;
  return run_long_task(options, request);
}

// The default name is the present time in UTC, such as 20270102-031500.
int create_snapshot(const Options& options) {
  SnapshotCommand& request = given_snapshot.request;
  if (request.name.empty()) {
    const std::time_t now = std::chrono::system_clock::to_time_t(std::chrono::system_clock::now());
    std::tm parts{};
    std::array<char, 32> text{};
    std::strftime(text.data(), text.size(), "%Y%m%d-%H%M%S", ::gmtime_r(&now, &parts));
    request.name = text.data();
  }
  if (!is_name(request.name)) {
    return finish(options, {ReplyCode::usage, {notice::snapshot_name_invalid(request.name)}});
  }
  if (request.description != sanitize_line(request.description, kSnapshotDescriptionLimit)) {
    return finish(options, {ReplyCode::usage,
                            {notice::snapshot_description_invalid(kSnapshotDescriptionLimit)}});
  }
  return finish(options, send_snapshot_command(options, SnapshotAction::create),
                {{"snapshot", request.name}});
}

// Returns the snapshot that the command names, or the failed reply.
std::variant<SnapshotReport, ControlReply> fetch_named_snapshot(const Options& options) {
  const SnapshotCommand& request = given_snapshot.request;
  const auto fetched = fetch_snapshots(options, request.vm);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return *failed;
  for (const SnapshotReport& one : std::get<SnapshotListReport>(fetched).snapshots) {
    if (one.snapshot.name == request.name) return one;
  }
  return ControlReply{ReplyCode::rejected, {notice::snapshot_unknown(request.vm, request.name)}};
}

// Waits until the VM runs again, unless it is meant to stay stopped.
void await_reverted_vm(const Options& options, ControlReply& reply) {
  const NameSelection selection{{given_snapshot.request.vm}, ""};
  const auto selected = query_vms(options, selection);
  const auto* status = std::get_if<StatusReport>(&selected);
  if (status != nullptr && status->vms.at(0).desired != DesiredState::running) return;
  const ControlReply started = wait_for_state(options, Selectable::vms, selection, "running");
  reply.code = started.code;
  reply.notices.insert(reply.notices.end(), started.notices.begin(), started.notices.end());
}

int revert_to_snapshot(const Options& options) {
  const auto fetched = fetch_named_snapshot(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return finish(options, *failed);
  const auto& [vm, snapshot, state, reason, later, reverted] = std::get<SnapshotReport>(fetched);
  if (reason) return reject(options, notice::snapshot_not_ready(vm, snapshot.name, reason));
  const Notice warning = notice::revert_warning(vm, format_time(snapshot.date));
  if (!later.empty() && !options.json) print_error(render(notice::revert_keeps_disks(later)));
  if (!ask_to_confirm(options, render(warning) + ". Continue?")) {
    return finish(options, {ReplyCode::rejected, {warning, notice::ctl_not_confirmed()}});
  }
  ControlReply reply = send_snapshot_command(options, SnapshotAction::revert);
  if (reply.code != ReplyCode::done || given_snapshot.no_wait) return finish(options, reply);
  if (!later.empty() && options.json) reply.notices.push_back(notice::revert_keeps_disks(later));
  await_reverted_vm(options, reply);
  return finish(options, reply);
}

int delete_named_snapshot(const Options& options) {
  const auto fetched = fetch_named_snapshot(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return finish(options, *failed);
  return finish(options, send_snapshot_command(options, SnapshotAction::remove));
}

}  // namespace

std::variant<SnapshotListReport, ControlReply> fetch_snapshots(const Options& options,
                                                               const std::string& vm) {
  if (!vm.empty() && !is_name(vm)) {
    return ControlReply{ReplyCode::rejected, {notice::unknown_vm(vm)}};
  }
  const ControlReply reply = send_request(options, GetSnapshots{vm, true});
  if (reply.code != ReplyCode::done) return reply;
  if (auto report = from_bytes<SnapshotListReport>(reply.payload)) return std::move(*report);
  return ControlReply{ReplyCode::rejected, {notice::ctl_reply_unreadable()}};
}

Command vm_snapshot_command() {
  SnapshotCommand& request = given_snapshot.request;
  const Argument vm{
      .name = "vm", .target = &request.vm, .help = "Name of the VM", .required = true};
  const Argument name{
      .name = "name", .target = &request.name, .help = "Name of the snapshot", .required = true};
  const Argument no_wait{"--no-wait", &given_snapshot.no_wait,
                         "Return as soon as the task is accepted"};
  const Command create{
      "create",
      "Take a snapshot of the disks and the firmware state of a VM",
      {vm,
       {"name", &request.name, "Name of the snapshot (default: the present time)"},
       {"--description", &request.description, "One line of text, which the list shows"},
       no_wait},
      create_snapshot};
  const Command list{"list",
                     "List the snapshots of a VM, or of all VMs",
                     {{"vm", &request.vm, "Name of the VM"}},
                     list_snapshots};
  const Command revert{
      "revert",
      "Power a VM off, return its disks to a snapshot, and start it again",
      {vm,
       name,
       {"--keep-firmware", &request.keep_firmware, "Keep the present UEFI variables and TPM state"},
       no_wait},
      revert_to_snapshot};
  const Command remove{"delete", "Delete a snapshot", {vm, name, no_wait}, delete_named_snapshot};
  const Commands commands{
      for_each_vm(create),
      with_vm_selector(list, {.name = "vm", .take_all = names_into(given_snapshot.selected)}),
      with_vm_selector(revert, {.name = "vm", .loss = notice::ctl_batch_revert}),
      with_vm_selector(remove, {.name = "vm", .loss = notice::ctl_batch_delete_snapshot})};
  return {.name = "snapshot",
          .help = "Create, list, revert to or delete the snapshots of a VM",
          .subcommands = commands};
}

}  // namespace clusterd::ctl
