#include "clusterd/web/site.h"

#include <fmt/core.h>

#include <algorithm>
#include <cctype>
#include <fstream>
#include <nlohmann/json.hpp>
#include <sstream>

#include "clusterd/codec/json_schemas.h"
#include "clusterd/codec/outdated_mark.h"
#include "clusterd/model/api/query_cost.h"
#include "clusterd/model/config/query_digests.h"
#include "clusterd/notices/access.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/runtime.h"
#include "clusterd/web/actions.h"
#include "clusterd/web/api.h"
#include "clusterd/web/assets.h"

namespace clusterd::web {
namespace {

struct File {
  std::string_view path;
  const char* type;
};
constexpr File kFiles[] = {{"/page.css", "text/css; charset=utf-8"},
                           {"/page.js", "text/javascript; charset=utf-8"},
                           {"/actions.js", "text/javascript; charset=utf-8"},
                           {"/login.js", "text/javascript; charset=utf-8"},
                           {"/vms.js", "text/javascript; charset=utf-8"},
                           {"/points.js", "text/javascript; charset=utf-8"},
                           {"/load.js", "text/javascript; charset=utf-8"},
                           {"/console.js", "text/javascript; charset=utf-8"},
                           {"/icon.svg", "image/svg+xml"}};
constexpr const char* kStream = "/api/v1/events";

// Returns nullopt if the Debian package of the script is not installed.
std::optional<HttpResponse> installed_script(const std::string& path) {
  std::ostringstream text;
  if (!(text << std::ifstream("/usr/share" + path).rdbuf())) return std::nullopt;
  return HttpResponse{200, "text/javascript; charset=utf-8", text.str()};
}

// Serves only Chart.js and the modules of noVNC's library, and not the pages of noVNC. The single
// dot excludes "..".
std::optional<HttpResponse> library_script(const std::string& path) {
  if (path == "/javascript/chart.js/chart.min.js") return installed_script(path);
  const bool in_library = path.starts_with("/novnc/core/") || path.starts_with("/novnc/vendor/");
  if (!in_library || !path.ends_with(".js") || path.find('.') != path.rfind('.')) {
    return std::nullopt;
  }
  return installed_script(path);
}

// Returns "nodeConfirmDead" for "/api/v1/nodes/{name}/confirm-dead".
std::string operation_id(std::string_view path) {
  constexpr std::string_view kObject = "s/{name}";
  path.remove_prefix(kApiRoot.size() + 1);
  std::string id(path.substr(0, path.find(kObject)));
  for (std::size_t i = id.size() + kObject.size(); i < path.size(); ++i) {
    if (!std::isalnum(path[i])) continue;
    id += std::isalnum(path[i - 1]) ? path[i] : static_cast<char>(std::toupper(path[i]));
  }
  return id;
}

nlohmann::ordered_json openapi_operation(const Action& action) {
  auto operation = nlohmann::ordered_json::parse(asset("openapi-action.json"));
  operation["operationId"] = operation_id(action.route.path);
  operation["summary"] = action.title;
  operation["description"] =
      fmt::format("{} Requires the role {}.", action.effect, yaml_value(role_for(action)));
  auto& schema = operation["requestBody"]["content"]["application/json"]["schema"];
  const auto all = std::exchange(schema["properties"], nlohmann::ordered_json::object());
  for (const char* key : action.route.parameters) schema["properties"][key] = all.at(key);
  for (const char* key : {"snapshot", "repository", "point", "confirm"}) {
    if (schema["properties"].contains(key)) schema["required"].push_back(key);
  }
  // This must come last, because a new key invalidates the references into its object.
  if (schema.contains("required")) operation["requestBody"]["required"] = true;
  return operation;
}

// Adds the optional key `outdated` to the schemas of errors and of the responses to queries.
void describe_outdated_key(nlohmann::ordered_json& document) {
  using Pointer = nlohmann::ordered_json::json_pointer;
  const Pointer body("/get/responses/200/content/application~1json/schema/$ref");
  std::set<std::string> schemas{"#/components/schemas/Error"};
  for (const auto& path : document.at("paths")) {
    if (path.contains(body)) schemas.insert(path.at(body).get<std::string>());
  }
  for (const std::string& schema : schemas) {
    document.at(Pointer(schema.substr(1))).at("properties")["outdated"] = {
        {"$ref", "#/components/schemas/Notice"}};
  }
}

std::string openapi_document() {
  auto document = nlohmann::ordered_json::parse(asset("openapi.json"));
  document.at("components").at("schemas").update(nlohmann::ordered_json::parse(api_schemas()));
  describe_outdated_key(document);
  for (const Action& action : actions()) {
    document["paths"][action.route.path]["post"] = openapi_operation(action);
  }
  return document.dump(2);
}

}  // namespace

Site::Site(std::string node, TakeSnapshot take_snapshot, bool with_actions)
    : take_snapshot_(std::move(take_snapshot)), page_(std::move(node), with_actions) {}

std::optional<HttpResponse> Site::static_file(const std::string& path) {
  if (auto runbook = page_.runbook(path)) return runbook;
  if (auto script = library_script(path)) return script;
  for (const File& file : kFiles) {
    if (path != file.path) continue;
    const std::string_view name = file.path.substr(file.path.rfind('/') + 1);
    return HttpResponse{200, file.type, std::string(asset(name))};
  }
  if (path != "/api/v1/openapi.json") return std::nullopt;
  static const std::string kDocument = openapi_document();
  return HttpResponse{200, "application/json", kDocument};
}

// A browser sends its session only from a script, which this page loads. So it is not an error.
HttpResponse Site::get_without_login(const HttpRequest& request) {
  if (Page::shows_status(request.path)) return page_.login(request.path);
  if (auto file = static_file(request.path)) return std::move(*file);
  return api_error(401, notice::access_login_required());
}

std::string Site::slow_kind(const HttpRequest& request) {
  if (Page::shows_status(request.path)) return Page::has_forecast(request) ? "forecast" : "page";
  const auto query = api_request(request);
  const auto* valid = std::get_if<ControlRequest>(&query);
  return valid == nullptr || is_quick_query(*valid) ? "" : std::to_string(valid->index());
}

HttpResponse Site::get(const HttpRequest& request) {
  if (Page::shows_status(request.path)) {
    if (const auto reader = take_snapshot_(request.bindings)) return page_.get(request, *reader);
    return {503, "text/plain; charset=utf-8", render(notice::main_loop_unresponsive()) + "\n"};
  }
  if (auto file = static_file(request.path)) return std::move(*file);
  if (request.path == kStream) return open_stream(request);
  if (!request.path.starts_with("/api/")) {
    return {404, "text/plain; charset=utf-8", "Not found. The web console is at /\n"};
  }
  const auto query = api_request(request);
  if (const auto* error = std::get_if<HttpResponse>(&query)) return *error;
  const auto reader = take_snapshot_(request.bindings);
  if (!reader) return api_error(503, notice::main_loop_unresponsive());
  return api_response(request, std::get<ControlRequest>(query), *reader);
}

// The stream begins with the next event, unless the client names the last event that it received.
HttpResponse Site::open_stream(const HttpRequest& request) {
  auto query = request.query;
  if (!request.last_event.empty()) query = {{"after", request.last_event}};
  Arguments arguments(std::move(query));
  HttpResponse response;
  response.stream = arguments.number("after");
  if (arguments.rejection()) return api_error(400, *arguments.rejection());
  if (!response.stream) response.stream = last_event();
  return response;
}

std::uint64_t Site::last_event() {
  GetHistory last;
  last.newest = 1;
  const auto reader = take_snapshot_({});
  if (!reader) return 0;
  const auto found = reader->history(last);
  const auto* history = std::get_if<HistoryLines>(&found);
  return history == nullptr || history->lines.empty() ? 0 : history->lines.back().sequence;
}

std::string Site::events_after(std::uint64_t& seen, const Bindings& bindings) {
  // A stream also passes the events that are hidden, or each update would search them again.
  const std::uint64_t searched = reads_all_vms(bindings) ? 0 : last_event();
  const auto reader = take_snapshot_(bindings);
  if (!reader) return {};
  const auto found = reader->history(GetHistory{seen, {}, "", "", {}, 0});
  const auto* history = std::get_if<HistoryLines>(&found);
  if (history == nullptr) return {};
  std::string text;
  for (const HistoryLine& event : history->lines) {
    seen = event.sequence;
    text += fmt::format("event: history\nid: {}\ndata: {}\n\n", seen, event.json);
  }
  hide_query_digests(text);
  if (!history->more) seen = std::max(seen, searched);
  if (const auto mark = reader->outdated()) {
    text += fmt::format("event: outdated\ndata: {}\n\n", with_outdated_key("{}", mark));
  }
  return text;
}

}  // namespace clusterd::web
