// The routes of the HTTP API. Each route maps to a read-only request that clusterctl also sends,
// and returns the same JSON. assets/openapi.json describes the routes, and the codec derives the
// schemas of their responses.
#pragma once

#include <set>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/model/api/control.h"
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

  [[nodiscard]] const std::optional<Notice>& rejection() const { return rejection_; }

 private:
  Parameters all_;
  std::optional<Notice> rejection_;
};

struct Route {
  const char* path;                     // such as "/api/v1/vms/{name}/explain"
  std::vector<const char*> parameters;  // the permitted query parameters
  ControlRequest (*request)(Arguments& arguments);
};

[[nodiscard]] const std::vector<Route>& routes();

// Returns the request for the daemon, or an error response: 404 for an unknown path, and 400 for an
// unknown or invalid parameter.
[[nodiscard]] std::variant<ControlRequest, HttpResponse> api_request(const HttpRequest& request);

// Returns a response with the body {"code": ..., "error": the text of `cause`}.
[[nodiscard]] HttpResponse api_error(int status, const Notice& cause);

// Returns the cause of a reply that has no payload.
[[nodiscard]] Notice rejection_of(const ControlReply& reply);

}  // namespace clusterd::web
