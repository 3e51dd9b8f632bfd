// The routes of the HTTP API. Each route maps to a read-only request that clusterctl also sends,
// and returns the same JSON, or a part of it. assets/openapi.json describes the routes, and the
// codec derives the schemas of their responses.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <set>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/model/api/control.h"
#include "clusterd/ports/report_reader.h"
#include "clusterd/ports/website.h"

namespace clusterd::web {

using Parameters = std::vector<std::pair<std::string, std::string>>;

// Typed access to the path and query parameters of a request.
class Arguments {
 public:
  explicit Arguments(Parameters all) : all_(std::move(all)) {}

  // Returns the first value, or an empty string if the parameter is absent.
  [[nodiscard]] std::string text(const char* name) const;
  [[nodiscard]] std::set<std::string> texts(const char* name) const;
  // Return nullopt if the parameter is absent or invalid. An invalid value also sets rejection().
  [[nodiscard]] std::optional<std::uint64_t> number(const char* name);
  [[nodiscard]] std::optional<ClusterTime> time(const char* name);
  [[nodiscard]] std::optional<TaskId> task(const char* name);

  void reject(Notice cause) { rejection_ = std::move(cause); }
  [[nodiscard]] const std::optional<Notice>& rejection() const { return rejection_; }

 private:
  Parameters all_;
  std::optional<Notice> rejection_;
};

struct Route {
  const char* path;                     // such as "/api/v1/vms/{name}/explain"
  std::vector<const char*> parameters;  // the permitted query parameters
  ControlRequest (*request)(Arguments& arguments);
  // If set, returns the response in place of the reply to the request, of which it has only a part.
  // `name` is the parameter in the path, if there is one.
  HttpResponse (*select)(ReportReader& reader, const std::string& name) = nullptr;
};

[[nodiscard]] const std::vector<Route>& routes();

// Returns the values of the route's path parameters, or nullopt if the path does not match.
[[nodiscard]] std::optional<Parameters> match_route(const Route& route, const std::string& path);

// Returns the notice for the first of `given` that is not `known`.
[[nodiscard]] std::optional<Notice> check_parameters(const Parameters& given,
                                                     const std::vector<const char*>& known);

// Returns the route's request, or why a parameter is invalid or one of `given` is unknown.
[[nodiscard]] std::variant<ControlRequest, Notice> route_request(const Route& route,
                                                                 Parameters from_path,
                                                                 const Parameters& given);

// Returns the request for the daemon, or an error response: 404 for an unknown path, and 400 for an
// unknown or invalid parameter.
[[nodiscard]] std::variant<ControlRequest, HttpResponse> api_request(const HttpRequest& request);

// Returns the response to `request`, for which api_request() has returned `query`.
[[nodiscard]] HttpResponse api_response(const HttpRequest& request, const ControlRequest& query,
                                        ReportReader& reader);

// Returns the JSON response of an outdated node with `mark` as the key `outdated`.
[[nodiscard]] HttpResponse with_outdated_mark(HttpResponse response,
                                              const std::optional<Notice>& mark);

// Returns a response with this body. Invalid UTF-8 is replaced.
[[nodiscard]] HttpResponse json_response(int status, const nlohmann::json& body);

// Returns a response with the body {"code": ..., "error": the text of `cause`}.
[[nodiscard]] HttpResponse api_error(int status, const Notice& cause);

// Returns 404 for an object that this node does not know. Unless the node is `synced`, the object
// may exist nevertheless, and the status is 503.
[[nodiscard]] HttpResponse api_not_found(const Notice& cause, bool synced);

// Returns the cause of a reply that has no payload.
[[nodiscard]] Notice rejection_of(const ControlReply& reply);

// Compares two secrets in a time that depends only on their lengths.
[[nodiscard]] bool is_same_secret(std::string_view a, std::string_view b);

}  // namespace clusterd::web
