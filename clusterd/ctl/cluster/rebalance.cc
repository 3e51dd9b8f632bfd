// `clusterctl rebalance`. The search tries hundreds of placements, so it runs here and not in the
// daemon. Each recommended migration is then an ordinary `vm migrate` command.
#include "clusterd/engine/placement/balance/rebalance.h"

#include "clusterd/codec/json_report.h"
#include "clusterd/codec/json_status.h"
#include "clusterd/ctl/cluster/forecast.h"
#include "clusterd/ctl/core/command.h"
#include "clusterd/engine/whatif/offline.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/requests.h"

namespace clusterd::ctl {
namespace {

int run_rebalance(const Options& options, bool dry_run) {
  auto stored = fetch_configuration(options);
  if (const auto* failed = std::get_if<ControlReply>(&stored)) return finish(options, *failed);
  // offline_state() needs the notices in the form that read_status() gives them.
  const ControlReply reply = send_request(options, GetStatus{});
  if (reply.code != ReplyCode::done) return finish(options, reply);
  const auto parsed = read_status(reply.payload);
  const auto* status = std::get_if<StatusReport>(&parsed);
  if (status == nullptr) return reject(options, notice::ctl_reply_unreadable());
  if (!Json::parse(reply.payload).at("cluster").at("synced").get<bool>()) {
    return finish(options, {ReplyCode::unavailable, {notice::request_node_unavailable()}});
  }
  const ClusterState state =
      offline_state(std::move(std::get<Configuration>(stored)), status).state;
  const MeasuredLoad load = measured_load(state, status->scheduling.load);
  const RebalanceReport report = report_rebalance(state, rebalance(state, state.time, {}, load));
  print_text(options.json ? to_json(report) + "\n" : format_rebalance(report));
  if (report.moves.empty() || dry_run) return 0;
  if (!ask_to_confirm(options, "Run these migrations, one at a time?")) {
    return reject(options, notice::ctl_rebalance_not_confirmed());
  }
  // Each migration depends on the previous ones, so the first failure ends the run.
  for (const auto& migration : report.moves) {
    const int code =
        run_command(options, VmCommand{migration.vm, VmCommandKind::migrate, true, migration.to});
    if (code != 0) return code;
  }
  return 0;
}

}  // namespace

Commands rebalance_commands() {
  static bool dry_run = false;
  return {{"rebalance",
           "Live-migrate VMs to preferred nodes, off spare nodes, or to balance load",
           {{"--dry-run", &dry_run, "Only show the recommended migrations"}},
           [](const Options& options) { return run_rebalance(options, dry_run); }}};
}

}  // namespace clusterd::ctl
