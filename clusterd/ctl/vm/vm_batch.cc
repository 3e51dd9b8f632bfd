// The `clusterctl vm` commands for several VMs.
#include <algorithm>

#include "clusterd/ctl/cluster/operator_commands.h"
#include "clusterd/notices/ctl_operator.h"

namespace clusterd::ctl {

int command_vms(const Options& options, VmCommand request, const NameSelection& selection) {
  using Kind = VmCommandKind;
  if (selection.names.size() == 1) {
    request.name = *selection.names.begin();
    return run_command(options, request);
  }
  if (request.kind == Kind::start && !request.to.empty()) {
    return finish(options, {ReplyCode::usage, {notice::ctl_batch_confirmation()}});
  }
  const auto selected = query_selected(options, Selectable::vms, selection);
  if (const auto* failed = std::get_if<ControlReply>(&selected)) return finish(options, *failed);
  const bool skips_unmanaged =
      selection.names.empty() && request.kind != Kind::manage && request.kind != Kind::unmanage;
  ControlReply total;
  const auto add = [&](const ControlReply& reply) {
    total.code = std::max(total.code, reply.code);
    total.notices.insert(total.notices.end(), reply.notices.begin(), reply.notices.end());
  };
  std::set<std::string> remaining;
  for (const VmReport& vm : std::get<StatusReport>(selected).vms) {
    if (skips_unmanaged && vm.desired == DesiredState::unmanaged) {
      total.notices.push_back(notice::ctl_batch_unmanaged(vm.name));
    } else {
      remaining.insert(vm.name);
    }
  }
  if (remaining.empty()) {
    add({ReplyCode::rejected, {notice::ctl_selector_no_match(selection.selector)}});
  }
  // `start_after` can make one VM wait for another, so all commands are sent before the wait.
  const bool waits_at_end = request.wait && (request.kind == Kind::start || is_stop(request.kind));
  if (waits_at_end) request.wait = false;
  NameSelection accepted;
  while (!remaining.empty()) {
    request.name = remaining.extract(remaining.begin()).value();
    ControlReply reply = send_request(options, request);
    if (reply.code == ReplyCode::done) accepted.names.insert(request.name);
    if (reply.code == ReplyCode::done && waits_at_end) continue;
    add(reply);
    if (reply.code == ReplyCode::done) continue;
    total.notices.push_back(notice::ctl_batch_failed(request.name));
    // What prevents one VM from starting again may affect the next one too.
    if (reply.code != ReplyCode::rejected || request.kind == Kind::restart) break;
  }
  if (!remaining.empty()) total.notices.push_back(notice::ctl_batch_not_sent(remaining));
  if (waits_at_end && accepted.is_set()) {
    ControlReply reached = wait_for_state(options, Selectable::vms, accepted,
                                          request.kind == Kind::start ? "running" : "stopped");
    // The commands stay in effect.
    if (reached.code != ReplyCode::done) reached.code = ReplyCode::unknown;
    add(reached);
  }
  return finish(options, total);
}

}  // namespace clusterd::ctl
