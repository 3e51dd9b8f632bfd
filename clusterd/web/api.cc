#include "clusterd/web/api.h"

#include <fmt/core.h>

#include <algorithm>
#include <charconv>
#include <nlohmann/json.hpp>

#include "clusterd/base/rfc3339.h"
#include "clusterd/base/text.h"
#include "clusterd/codec/json_report.h"
#include "clusterd/codec/outdated_mark.h"
#include "clusterd/model/config/query_digests.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/ctl_operator.h"
#include "clusterd/notices/requests.h"
#include "clusterd/notices/tasks.h"
#include "clusterd/notices/web.h"
#include "clusterd/web/notice_text.h"

namespace clusterd::web {
namespace {

std::vector<std::string> split_path(const std::string& path) {
  std::vector<std::string> parts(1);
  for (const char c : path) {
    if (c == '/') {
      parts.emplace_back();
    } else {
      parts.back() += c;
    }
  }
  return parts;
}

HttpResponse selected_json(std::string body) {
  hide_query_digests(body);
  return {200, "application/json", std::move(body)};
}

HttpResponse select_nodes(ReportReader& reader, const std::string& name) {
  StatusReport status = reader.nodes();
  std::vector<std::string> known;
  for (const NodeReport& node : status.nodes) known.push_back(node.name);
  if (!name.empty()) {
    std::erase_if(status.nodes, [&](const NodeReport& node) { return node.name != name; });
    if (status.nodes.empty())
      return api_not_found(notice::unknown_node(name, known), status.synced);
  }
  return selected_json(
      fmt::format(R"({{"synced":{},"nodes":{}}})", status.synced, to_json(status.nodes)));
}

HttpResponse select_storage(ReportReader& reader, const std::string& name) {
  StorageReport report = reader.storage();
  std::erase_if(report.pools, [&](const PoolReport& pool) { return pool.name != name; });
  if (report.pools.empty()) return api_not_found(notice::api_unknown_storage(name), report.synced);
  std::erase_if(report.volumes, [&](const VolumeReport& one) { return one.name.storage != name; });
  return selected_json(to_json(report));
}

HttpResponse reply_response(ControlReply reply) {
  // An infeasible what-if is rejected but has a payload, and counts as a successful query.
  if (!reply.payload.empty()) return {200, "application/json", std::move(reply.payload)};
  if (reply.code == ReplyCode::usage) return api_error(400, rejection_of(reply));
  return api_error(reply.code == ReplyCode::unavailable ? 503 : 404, rejection_of(reply));
}

template <class Request>
ControlRequest plain_query(Arguments&) {
  return Request{};
}

// Several selectors must all hold. An empty one is usually an unset variable, and would select
// every VM.
ControlRequest inventory_query(Arguments& given) {
  const std::set<std::string> selectors = given.texts("selector");
  if (selectors.contains("")) given.reject(notice::ctl_selector_invalid(""));
  return GetVms{given.text("name"), joined(selectors, ",")};
}

}  // namespace

std::optional<Parameters> match_route(const Route& route, const std::string& path) {
  const auto wanted = split_path(route.path);
  const auto given = split_path(path);
  if (wanted.size() != given.size()) return std::nullopt;
  Parameters found;
  for (std::size_t i = 0; i < wanted.size(); ++i) {
    if (wanted[i].starts_with('{') && !given[i].empty()) {
      found.emplace_back(wanted[i].substr(1, wanted[i].size() - 2), given[i]);
    } else if (wanted[i] != given[i]) {
      return std::nullopt;
    }
  }
  return found;
}

std::optional<Notice> check_parameters(const Parameters& given,
                                       const std::vector<const char*>& known) {
  for (const auto& [name, value] : given) {
    if (std::find(known.begin(), known.end(), name) == known.end()) {
      return notice::api_unknown_parameter(name, known);
    }
  }
  return std::nullopt;
}

std::variant<ControlRequest, Notice> route_request(const Route& route, Parameters from_path,
                                                   const Parameters& given) {
  if (auto unknown = check_parameters(given, route.parameters)) return std::move(*unknown);
  from_path.insert(from_path.end(), given.begin(), given.end());
  Arguments arguments(std::move(from_path));
  ControlRequest result = route.request(arguments);
  if (arguments.rejection()) return *arguments.rejection();
  return result;
}

std::string Arguments::text(const char* name) const {
  const auto found = std::find_if(all_.begin(), all_.end(),
                                  [&](const auto& argument) { return argument.first == name; });
  return found == all_.end() ? "" : found->second;
}

std::set<std::string> Arguments::texts(const char* name) const {
  std::set<std::string> found;
  for (const auto& [key, value] : all_) {
    if (key == name) found.insert(value);
  }
  return found;
}

std::optional<std::uint64_t> Arguments::number(const char* name) {
  const std::string given = text(name);
  if (given.empty()) return std::nullopt;
  std::uint64_t number = 0;
  const auto [end, error] = std::from_chars(given.data(), given.data() + given.size(), number);
  if (error == std::errc{} && end == given.data() + given.size()) return number;
  rejection_ = notice::api_invalid_number(name);
  return std::nullopt;
}

std::optional<ClusterTime> Arguments::time(const char* name) {
  const std::string given = text(name);
  if (given.empty()) return std::nullopt;
  const auto time = parse_time(given);
  if (!time) rejection_ = notice::api_invalid_time(name);
  return time;
}

std::optional<TaskId> Arguments::task(const char* name) {
  const auto id = TaskId::parse(text(name));
  if (!id) rejection_ = notice::task_id_invalid(text(name));
  return id;
}

const std::vector<Route>& routes() {
  static const std::vector<Route> kRoutes = {
      {"/api/v1/status", {}, plain_query<GetStatus>},
      {"/api/v1/vms", {"selector"}, inventory_query},
      {"/api/v1/vms/{name}", {}, inventory_query},
      {"/api/v1/nodes", {}, plain_query<GetStatus>, select_nodes},
      {"/api/v1/nodes/{name}", {}, plain_query<GetStatus>, select_nodes},
      {"/api/v1/storage", {}, plain_query<GetStorage>},
      {"/api/v1/storage/{name}", {}, plain_query<GetStorage>, select_storage},
      {"/api/v1/history",
       {"after", "since", "until", "vm", "node", "newest"},
       [](Arguments& given) -> ControlRequest {
         const auto after = given.number("after");
         return GetHistory{after.value_or(0),
                           given.time("since"),
                           given.text("vm"),
                           given.text("node"),
                           given.time("until"),
                           given.number("newest").value_or(after ? 0 : GetHistory::kMaxEvents)};
       }},
      {"/api/v1/failovers", {}, plain_query<GetFailovers>},
      {"/api/v1/failovers/{id}",
       {},
       [](Arguments& given) -> ControlRequest { return GetFailovers{given.number("id")}; }},
      {"/api/v1/tasks", {}, plain_query<GetTasks>},
      {"/api/v1/tasks/{task}",
       {},
       [](Arguments& given) -> ControlRequest { return GetTasks{given.task("task")}; }},
      {"/api/v1/vms/{name}/explain",
       {},
       [](Arguments& given) -> ControlRequest { return ExplainVm{given.text("name")}; }},
      {"/api/v1/vms/{name}/snapshots",
       {},
       [](Arguments& given) -> ControlRequest { return GetSnapshots{given.text("name")}; }},
      {"/api/v1/what-if", {"down", "drain"}, [](Arguments& given) -> ControlRequest {
         return WhatIf{given.texts("down"), given.texts("drain")};
       }}};
  return kRoutes;
}

std::variant<ControlRequest, HttpResponse> api_request(const HttpRequest& request) {
  for (const Route& route : routes()) {
    auto parameters = match_route(route, request.path);
    if (!parameters) continue;
    auto result = route_request(route, std::move(*parameters), request.query);
    if (const auto* rejection = std::get_if<Notice>(&result)) return api_error(400, *rejection);
    return std::get<ControlRequest>(std::move(result));
  }
  return api_error(404, notice::api_unknown_path());
}

HttpResponse api_response(const HttpRequest& request, const ControlRequest& query,
                          ReportReader& reader) {
  for (const Route& route : routes()) {
    const auto parameters = route.select ? match_route(route, request.path) : std::nullopt;
    if (!parameters) continue;
    return with_outdated_mark(route.select(reader, Arguments(*parameters).text("name")),
                              reader.outdated());
  }
  ControlReply reply = reader.ask(query);
  const auto mark = outdated_mark_of(reply);
  return with_outdated_mark(reply_response(std::move(reply)), mark);
}

HttpResponse with_outdated_mark(HttpResponse response, const std::optional<Notice>& mark) {
  response.body = with_outdated_key(std::move(response.body), mark);
  return response;
}

HttpResponse json_response(int status, const nlohmann::json& body) {
  return {status, "application/json",
          body.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace)};
}

HttpResponse api_error(int status, const Notice& cause) {
  return json_response(status, {{"code", cause.code()}, {"error", web_text(cause)}});
}

HttpResponse api_not_found(const Notice& cause, bool synced) {
  return synced ? api_error(404, cause) : api_error(503, notice::request_node_unavailable());
}

Notice rejection_of(const ControlReply& reply) {
  return reply.notices.empty() ? notice::external_message("") : reply.notices.front();
}

bool is_same_secret(std::string_view a, std::string_view b) {
  if (a.size() != b.size()) return false;
  volatile int difference = 0;  // keeps the compiler from ending the loop early
  for (std::size_t i = 0; i < a.size(); ++i) difference = difference | (a[i] ^ b[i]);
  return difference == 0;
}

}  // namespace clusterd::web
