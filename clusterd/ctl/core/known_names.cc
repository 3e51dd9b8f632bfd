#include "clusterd/ctl/core/known_names.h"

#include <algorithm>

#include "clusterd/codec/json_report.h"
#include "clusterd/ctl/core/vm_queries.h"
#include "clusterd/model/api/names.h"
#include "clusterd/notices/core.h"

namespace clusterd::ctl {

std::optional<ControlReply> check_known_names(const Options& options, const std::string& vm,
                                              const std::string& node) {
  if (vm.empty() && node.empty()) return std::nullopt;
  if (node.empty()) {
    const ControlReply listed = send_request(options, GetVms{vm, ""});
    if (listed.code == ReplyCode::done) return std::nullopt;
    if (is_daemon_unreachable(listed)) return listed;
  }
  const auto fetched = fetch_status(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return *failed;
  const auto& status = std::get<StatusReport>(fetched);
  for (const bool is_vm : {true, false}) {
    const std::string& name = is_vm ? vm : node;
    const auto known = is_vm ? names_in(status.vms) : names_in(status.nodes);
    if (name.empty() || std::ranges::find(known, name) != known.end()) continue;
    const ControlReply history = send_request(
        options, GetHistory{.vm = is_vm ? name : "", .node = is_vm ? "" : name, .newest = 1});
    if (history.code != ReplyCode::done) return history;
    if (!read_report<HistoryPage<>>(Json::parse(history.payload)).events.empty()) continue;
    return ControlReply{ReplyCode::rejected,
                        {is_vm ? notice::unknown_vm(name) : notice::unknown_node(name, known)}};
  }
  return std::nullopt;
}

}  // namespace clusterd::ctl
