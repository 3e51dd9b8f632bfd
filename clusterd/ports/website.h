// Website: read-only content that adapters/http serves. All calls come from the server's thread.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace clusterd {

// All text is URL-decoded, valid UTF-8 and free of control characters.
struct HttpRequest {
  std::string path;
  std::vector<std::pair<std::string, std::string>> query;  // in order; names may repeat
  std::string last_event;  // the id after which an interrupted event stream resumes, if any
};

struct HttpResponse {
  int status = 200;
  const char* type = "application/json";
  std::string body;
  // If set, the response is an event stream that begins after this event, and has no body.
  std::optional<std::uint64_t> stream = std::nullopt;
};

class Website {
 public:
  virtual ~Website() = default;

  [[nodiscard]] virtual HttpResponse get(const HttpRequest& request) = 0;
  // Returns the events after `seen` as server-sent events, and advances `seen` to the last one.
  [[nodiscard]] virtual std::string events_after(std::uint64_t& seen) = 0;
};

}  // namespace clusterd
