#include "clusterd/web/api.h"

#include <algorithm>
#include <charconv>
#include <nlohmann/json.hpp>

#include "clusterd/base/rfc3339.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/tasks.h"
#include "clusterd/notices/web.h"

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

std::variant<ControlRequest, Notice> route_request(const Route& route, Parameters from_path,
                                                   const Parameters& given) {
  const auto& known = route.parameters;
  for (const auto& [name, value] : given) {
    if (std::find(known.begin(), known.end(), name) == known.end()) {
      return notice::api_unknown_parameter(name, known);
    }
  }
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
      {"/api/v1/status", {}, [](Arguments&) -> ControlRequest { return GetStatus{}; }},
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
      {"/api/v1/failovers", {}, [](Arguments&) -> ControlRequest { return GetFailovers{}; }},
      {"/api/v1/failovers/{id}",
       {},
       [](Arguments& given) -> ControlRequest { return GetFailovers{given.number("id")}; }},
      {"/api/v1/tasks", {}, [](Arguments&) -> ControlRequest { return GetTasks{}; }},
      {"/api/v1/tasks/{task}",
       {},
       [](Arguments& given) -> ControlRequest { return GetTasks{given.task("task")}; }},
      {"/api/v1/vms/{name}/explain",
       {},
       [](Arguments& given) -> ControlRequest { return ExplainVm{given.text("name")}; }},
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

HttpResponse json_response(int status, const nlohmann::json& body) {
  return {status, "application/json",
          body.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace)};
}

HttpResponse api_error(int status, const Notice& cause) {
  return json_response(status, {{"code", cause.code()}, {"error", render(cause)}});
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
