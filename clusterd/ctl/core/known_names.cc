#include "clusterd/ctl/core/known_names.h"

#include <algorithm>

#include "clusterd/ctl/core/format.h"
#include "clusterd/notices/core.h"

namespace clusterd::ctl {

std::optional<ControlReply> check_known_names(const Options& options, const std::string& vm,
                                              const std::string& node) {
  if (vm.empty() && node.empty()) return std::nullopt;
  const ControlReply reply = send_request(options, GetStatus{});
  if (reply.code != ReplyCode::done) return reply;
  const Json status = Json::parse(reply.payload);
  for (const bool is_vm : {true, false}) {
    const std::string& name = is_vm ? vm : node;
    std::vector<std::string> known;
    for (const Json& one : status.at(is_vm ? "vms" : "nodes")) known.push_back(field(one, "name"));
    if (name.empty() || std::ranges::find(known, name) != known.end()) continue;
    const ControlReply history = send_request(
        options, GetHistory{.vm = is_vm ? name : "", .node = is_vm ? "" : name, .newest = 1});
    if (history.code != ReplyCode::done) return history;
    if (!Json::parse(history.payload).at("events").empty()) continue;
    return ControlReply{ReplyCode::rejected,
                        {is_vm ? notice::unknown_vm(name) : notice::unknown_node(name, known)}};
  }
  return std::nullopt;
}

}  // namespace clusterd::ctl
