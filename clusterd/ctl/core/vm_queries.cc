#include "clusterd/ctl/core/vm_queries.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/codec/json_report.h"
#include "clusterd/config/plan_excerpt.h"
#include "clusterd/model/serialization.h"
#include "clusterd/notices/access.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/requests.h"

namespace clusterd::ctl {
namespace {

bool fails_with(const ControlReply& reply, NoticeCode code) {
  return !reply.notices.empty() && reply.notices.front() == code;
}

// Returns nullopt if the whole configuration is needed. A VM that is missing after the first reply
// was either missing in its version too, or that version is outdated, which a change would show.
std::optional<std::variant<StoredVms, ControlReply>> fetch_excerpt(const Options& options,
                                                                   std::vector<std::string> names) {
  const std::size_t named = names.size();
  std::optional<Configuration> all;
  for (std::size_t i = 0; i < names.size(); ++i) {
    if (names.size() > config::kMaxExcerptVms) return std::nullopt;
    auto fetched = fetch_vm_export(options, names[i]);
    if (const auto* failed = std::get_if<ControlReply>(&fetched)) {
      if (is_daemon_unreachable(*failed) || fails_with(*failed, notice::access_denied)) {
        return *failed;
      }
      if (all && fails_with(*failed, notice::unknown_vm)) continue;
      return std::nullopt;
    }
    Configuration& excerpt = std::get<VmExport>(fetched).excerpt;
    for (const std::string& source : config::clone_sources(excerpt)) {
      if (i < named && std::ranges::count(names, source) == 0) names.push_back(source);
    }
    if (!all) {
      all = std::move(excerpt);
      continue;
    }
    if (all->version != excerpt.version) return std::nullopt;
    all->vms.overlay(excerpt.vms);
    all->domain_xml.overlay(excerpt.domain_xml);
  }
  if (!all) return std::nullopt;
  return StoredVms{std::move(*all), true};
}

// Adds the VMs of an inventory to `status`. A tree for thousands would take far more memory.
void add_inventory(const std::string& text, StatusReport& status) {
  const auto take_vm = [&](int depth, Json::parse_event_t event, Json& value) {
    if (depth != 2 || event != Json::parse_event_t::object_end) return true;
    status.vms.push_back(read_report<VmReport>(value));
    return false;
  };
  const Json rest = Json::parse(text, take_vm);
  status.synced = status.synced && rest.at("synced").get<bool>();
}

}  // namespace

// An outdated node calls itself unavailable if it does not know a VM.
bool is_daemon_unreachable(const ControlReply& reply) {
  return reply.code == ReplyCode::unavailable &&
         !fails_with(reply, notice::request_node_unavailable);
}

std::variant<VmExport, ControlReply> fetch_vm_export(const Options& options,
                                                     const std::string& name) {
  ControlReply reply = send_request(options, ExportDomain{name});
  if (reply.code != ReplyCode::done) return reply;
  if (auto exported = from_bytes<VmExport>(reply.payload)) return std::move(*exported);
  return ControlReply{ReplyCode::rejected, {notice::ctl_reply_unreadable()}};
}

std::variant<StoredVms, ControlReply> fetch_stored_vms(const Options& options,
                                                       std::vector<std::string> names) {
  if (auto excerpt = fetch_excerpt(options, std::move(names))) return std::move(*excerpt);
  auto whole = fetch_configuration(options);
  if (const auto* failed = std::get_if<ControlReply>(&whole)) return *failed;
  return StoredVms{std::get<Configuration>(std::move(whole))};
}

std::variant<Configuration, ControlReply> fetch_configuration_of(
    const Options& options, const std::vector<std::string>& names) {
  auto fetched = fetch_stored_vms(options, names);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return *failed;
  return std::move(std::get<StoredVms>(fetched).config);
}

std::variant<StatusReport, ControlReply> query_vms(const Options& options,
                                                   const NameSelection& selection) {
  std::vector<GetVms> queries;
  queries.reserve(selection.names.size() + 1);
  for (const std::string& name : selection.names) queries.push_back({name, ""});
  if (!selection.selector.empty()) queries.push_back({"", selection.selector});
  const auto is_valid = [](const std::string& name) { return is_name(name); };
  if (selection.names.empty() == selection.selector.empty() ||
      queries.size() > config::kMaxExcerptVms || !std::ranges::all_of(selection.names, is_valid) ||
      (!selection.selector.empty() && !parse_selector(selection.selector))) {
    return query_selected(options, Selectable::vms, selection);
  }
  StatusReport status;
  status.synced = true;
  for (const GetVms& query : queries) {
    ControlReply reply = send_request(options, query);
    if (is_daemon_unreachable(reply)) return reply;
    if (reply.code != ReplyCode::done) return query_selected(options, Selectable::vms, selection);
    add_inventory(reply.payload, status);
  }
  return status;
}

}  // namespace clusterd::ctl
