#include "clusterd/web/site.h"

#include <nlohmann/json.hpp>

#include "clusterd/base/overloaded.h"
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
                           {"/icon.svg", "image/svg+xml"},
                           {"/api/v1/openapi.json", "application/json"}};
constexpr const char* kStream = "/api/v1/events";

HttpAnswer http_answer(ControlReply reply) {
  // A refusal with JSON is an answer, too: what-if says so that not every VM has a place.
  if (!reply.json.empty()) return {200, "application/json", std::move(reply.json)};
  if (reply.code == ReplyCode::usage) return api_error(400, reply.message);
  return api_error(reply.code == ReplyCode::unavailable ? 503 : 404, reply.message);
}

}  // namespace

Site::Site(std::string host, Look look) : look_(std::move(look)), page_(std::move(host)) {}

HttpAnswer Site::get(const HttpRequest& request) {
  if (request.path == "/") return page_.get(request, look_());
  for (const File& file : kFiles) {
    if (request.path != file.path) continue;
    return {200, file.type, std::string(asset(file.path.substr(file.path.rfind('/') + 1)))};
  }
  if (request.path == kStream) return open_stream(request);
  if (!request.path.starts_with("/api/")) {
    return {404, "text/plain; charset=utf-8", "there is nothing here; the page is at /\n"};
  }
  return std::visit(
      overloaded{[](const HttpAnswer& refusal) { return refusal; },
                 [&](const ControlRequest& wanted) { return http_answer(look_()(wanted)); }},
      api_request(request));
}

// Begins with what happens next, unless the client names the last event that it knows.
HttpAnswer Site::open_stream(const HttpRequest& request) {
  auto query = request.query;
  if (!request.last_event.empty()) query = {{"after", request.last_event}};
  Arguments said(std::move(query));
  HttpAnswer answer;
  answer.stream = said.number("after");
  if (!said.problem().empty()) return api_error(400, said.problem());
  if (!answer.stream) {
    GetHistory last;
    last.newest = 1;
    const ControlReply reply = look_()(last);
    const auto history = nlohmann::json::parse(reply.json, nullptr, false);
    answer.stream = 0;
    if (!history.is_discarded() && !history.at("events").empty()) {
      answer.stream = history.at("events").back().at("sequence").get<std::uint64_t>();
    }
  }
  return answer;
}

std::string Site::news(std::uint64_t& seen) {
  const ControlReply reply = look_()(GetHistory{seen, {}, "", "", {}, 0});
  if (reply.json.empty()) return {};
  const auto history = nlohmann::ordered_json::parse(reply.json);
  std::string text;
  for (const auto& event : history.at("events")) {
    seen = event.at("sequence");
    text += "event: history\nid: " + std::to_string(seen) + "\ndata: " + event.dump() + "\n\n";
  }
  return text;
}

}  // namespace clusterd::web
